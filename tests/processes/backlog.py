"""Passes many times the size limit through a queue in which 1,000 scattered jobs wait for a day, with kills and backups.

Usage: backlog.py MEGABYTES. KLOG_SEED repeats the order of the victims. A sender, two workers and a group in order are processes.
"""

from __future__ import annotations

import logging
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path

import klog

LIMIT = 16 << 20
JOB_BYTES = 20_000
BATCH = 5
WAITING = 1000
DAY = 86_400
ROLES = ["send", "work", "work", "read"]


def number(value: bytes | None) -> int:
    return int(value or 0)


def send(store: klog.Store, total: int) -> None:
    jobs, sums = store.topic("jobs"), store.topic("sums")

    def send_next(tx: klog.Transaction) -> int:
        sent = number(tx.get(sums, "sent"))
        for n in range(sent, min(total, sent + BATCH)):
            tx.send(jobs, f"wait {n}" if n % (total // WAITING) == 0 else os.urandom(JOB_BYTES // 2).hex())
        tx.send(sums, str(min(total, sent + BATCH)), key="sent")
        return sent

    while store.update(send_next, timeout=60) < total:
        pass


def finish(store: klog.Store, job: klog.Message, tx: klog.Transaction) -> None:
    sums = klog.Topic(store, "sums")
    tx.send(sums, str(number(tx.get(sums, "done")) + 1), key="done")
    tx.ack(job)


def is_waiting(record: klog.StoredRecord) -> bool:
    return (record.value or b"").startswith(b"wait")


def handle(store: klog.Store, job: klog.Message) -> None:
    if job.missed:
        os._exit(3)
    if is_waiting(job):
        job.postpone(DAY)
    else:
        store.update(partial(finish, store, job))


def play(role: str, path: str, total: int) -> None:
    with klog.open(path) as store:
        if role == "send":
            send(store, total)
        elif role == "work":
            store.topic("jobs").work("work", partial(handle, store), attempts=1000, delays=[0])
        else:
            for message in store.topic("jobs").subscribe("read"):
                assert message.missed == 0
                message.ack()


def check_restored(path: Path) -> int:
    """Finishes the work of a copy. Returns how many jobs wait."""
    with klog.open(path) as store:
        jobs, sums = store.topic("jobs"), store.topic("sums")
        with jobs.subscribe("work", work=True, attempts=1000, delays=[0]) as worker:
            while (group := store.status().topics["jobs"].groups["work"]).waiting:
                try:
                    job = worker.receive(0.1)
                except klog.TimedOutError:
                    continue
                assert job.missed == 0, f"a job before offset {job.offset} has no record"
                handle(store, job)
        present = sum(map(is_waiting, jobs.subscribe(stop_at_end=True)))
        sent, done = number(sums.get("sent")), number(sums.get("done"))
        assert (done + group.delayed, present, group.dead) == (sent, group.delayed, 0), (sent, done, present, group)
        return present


def main() -> None:
    total = int(sys.argv[1]) * 1_000_000 // JOB_BYTES // WAITING * WAITING + WAITING
    seed = int(os.environ.get("KLOG_SEED", "1"))
    print(f"KLOG_SEED={seed}", flush=True)
    random.seed(seed)
    with tempfile.TemporaryDirectory() as name:
        data, backup, restored = (Path(name, part) for part in ("data", "backup", "restored"))
        with klog.open(data, max_bytes=LIMIT) as store:
            store.topic("jobs", klog.QUEUE, groups=["work", "read"])
            store.topic("sums", klog.TABLE)

        def start(role: str) -> subprocess.Popen[bytes]:
            return subprocess.Popen([sys.executable, __file__, role, data, str(total)])

        members = [start(role) for role in ROLES]
        rounds = 0
        try:
            while members[0].poll() is None:
                time.sleep(random.uniform(0.5, 1.5))
                with klog.open(data) as store:
                    store.backup(backup)
                    assert store.status().bytes <= LIMIT
                shutil.copytree(backup, restored)
                check_restored(restored)
                shutil.rmtree(restored)
                assert not any(member.poll() for member in members), "a process has failed"
                victim = random.randrange(len(ROLES))
                members[victim].kill()
                members[victim].wait()
                members[victim] = start(ROLES[victim])
                rounds += 1
            assert members[0].returncode == 0, "a send has failed"
        finally:
            for member in members:
                member.kill()
                member.wait()
        assert check_restored(data) == WAITING
        print(f"{total} jobs of {JOB_BYTES} bytes, {WAITING} waiting, {rounds} kills and restored backups")


logging.getLogger("klog").addFilter(lambda record: "process died" not in record.getMessage())
if len(sys.argv) > 2:
    play(sys.argv[1], sys.argv[2], int(sys.argv[3]))
else:
    main()
