"""Replaces the processes of a busy store one by one with those of another release, and back. Either release is the first owner.

Usage: upgrade.py OLD NEW ROUNDS OLD-VERSION. OLD and NEW are folders with the Python package. KLOG_SEED repeats the order of
the victims.
"""

from __future__ import annotations

import itertools
import os
import random
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path

from check import Run, check

PROCESSES = 3


def replace_in_turn(run: Run, first: str, other: str, rounds: int, kill: bool) -> Counter[str]:
    """Returns how often the victim was the owner, by release."""
    owners: Counter[str] = Counter()
    leaving, coming = first, other
    for _ in range(rounds):
        for victim in random.sample(run.members, PROCESSES):
            # Both instances run for a while, as in a rolling restart.
            run.members.append(run.start(coming))
            run.await_jobs(random.randint(20, 80), everyone=True)
            owners[leaving] += int(run.status().split()[3]) == victim.pid
            run.members.remove(victim)
            run.end(victim, kill)
        leaving, coming = coming, leaving
    return owners


# Each step runs on one release, in a store that is open as `store`, with the queue `jobs`.
ROLLBACK = [
    (
        "new",
        """
        jobs.send_many(["a", "b", "c"])
        jobs.work("g", lambda job: job.reject("down"), stop_at_end=True)
        assert jobs.discard_jobs("g", id="0:1") == 1
        reminders = store.topic("reminders", klog.QUEUE)
        reminders.send_later("later", delay=1)
        reminders.send_later("never", delay=1, id="n")
        assert reminders.cancel_send("n")
        """,
    ),
    (
        "old",
        """
        time.sleep(1)
        jobs.work("g", lambda job: sys.exit("a job has run again"), stop_at_end=True)
        store.verify()
        """,
    ),
    (
        "new",
        """
        assert sorted(job.value for job in jobs.list_jobs("g", state="dead").jobs) == [b"a", b"c"]
        done = []
        for topic in (jobs, store.topic("reminders")):
            topic.work("g", lambda job: done.append(job.value), stop_at_end=True)
        assert done == [b"later"], done
        """,
    ),
]


# klog 0.5.0 makes every firing, and keeps the mark of a unique schedule when it stores the schedule again.
UNIQUE_ROLLBACK = [
    (
        "new",
        """
        store.topic("jobs", klog.QUEUE, groups=["g"])
        assert jobs.send_unique("waiting", key="k")
        jobs.send_later("once", key="k", delay=3600, id="once", unique=True)
        jobs.send_later("tick", key="tick", every=3600, id="tick", unique=True)
        """,
    ),
    (
        "old",
        """
        assert [jobs.retry_jobs(id=name) for name in ("once", "tick", "tick")] == [1, 1, 1]
        done = []
        jobs.work("g", lambda job: done.append(job.value), stop_at_end=True)
        assert sorted(done) == [b"once", b"tick", b"tick", b"waiting"], done
        """,
    ),
    (
        "new",
        """
        assert [jobs.retry_jobs(id=name) for name in ("once", "tick", "tick")] == [0, 1, 1]
        done = []
        jobs.work("g", lambda job: done.append((job.value, dict(job.headers))), stop_at_end=True)
        assert done == [(b"tick", {})], done
        """,
    ),
]


def run_steps(sites: dict[str, str], steps: list[tuple[str, str]]) -> None:
    with tempfile.TemporaryDirectory() as directory:
        for release, step in steps:
            opening = f"import klog, sys, time\nwith klog.open({directory!r}) as store:\n        jobs = store.topic('jobs', klog.QUEUE)"
            subprocess.run(["env", f"PYTHONPATH={sites[release]}", sys.executable, "-c", opening + step], check=True)


def roll_back_and_forth(sites: dict[str, str], old_version: str) -> None:
    """An earlier release keeps the dead letters that this one has left. It keeps a due timer too, or fires it once."""
    run_steps(sites, ROLLBACK)
    print("timers and single dead letters have outlasted a rollback", flush=True)
    if old_version == "0.5.0":
        run_steps(sites, UNIQUE_ROLLBACK)
        print("unique sends for later have fired in a rollback, and are unique again after it", flush=True)


OLD_OWNER = """
import klog, sys
with klog.open(sys.argv[1]) as store:
    store.topic("events", klog.HISTORY).send("v", key="k")
    print(flush=True)
    sys.stdin.read()
"""
NEW_CALLS = """
import klog, sys
with klog.open(sys.argv[1]) as store:
    events = store.topic("events", klog.HISTORY)
    jobs = store.topic("jobs", klog.QUEUE)
    for call, what in [
        (lambda: list(events.scan(reverse=True)), "in reverse"),
        (lambda: events.read_key("k", reverse=True), "in reverse"),
        (lambda: events.wait_for_key("k"), "wait for a key"),
        (lambda: jobs.send_unique("v", key="k"), "make a unique send"),
        (lambda: jobs.send_later("v", key="k", delay=0, unique=True), "make a unique send"),
        (lambda: store.update(lambda tx: tx.send_unique(jobs, "v", key="k")), "make a unique send"),
        (lambda: store.update(lambda tx: tx.send_later(jobs, "v", key="k", delay=0, unique=True)), "make a unique send"),
    ]:
        try:
            sys.exit(f"an earlier release has returned {call()}")
        except klog.Error as refusal:
            assert refusal.status == "KLOG_ERR_UNSUPPORTED" and f"{what}; upgrade" in str(refusal), refusal
    assert events.get("k") == b"v"
    assert jobs.send("v").offset == 0
"""


def try_new_calls_under_an_old_owner(sites: dict[str, str]) -> None:
    """The calls fail with a clear message, and the handle stays usable."""
    with tempfile.TemporaryDirectory() as directory:
        old, new = (["env", f"PYTHONPATH={sites[release]}", sys.executable, "-c"] for release in ("old", "new"))
        with subprocess.Popen([*old, OLD_OWNER, directory], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as owner:
            assert owner.stdout and owner.stdout.readline()
            subprocess.run([*new, NEW_CALLS, directory], check=True)
    print("an owner of the earlier release has refused reverse reads, a wait for a key and unique sends", flush=True)


def main() -> None:
    member = str(Path(__file__).with_name("member.py"))
    sites = {"new": sys.argv[2], "old": sys.argv[1]}
    commands = {release: ["env", f"PYTHONPATH={site}", sys.executable, member] for release, site in sites.items()}
    seed = int(os.environ.get("KLOG_SEED", "1"))
    print(f"KLOG_SEED={seed}", flush=True)
    random.seed(seed)
    roll_back_and_forth(sites, sys.argv[4])
    if sys.argv[4] in ("0.4.0", "0.5.0"):
        try_new_calls_under_an_old_owner(sites)
    for (first, other), kill in itertools.product(itertools.permutations(sites), (False, True)):
        with tempfile.TemporaryDirectory() as directory:
            run = Run(directory, commands, [first] * PROCESSES)
            try:
                run.await_jobs(1, everyone=True)
                owners = replace_in_turn(run, first, other, int(sys.argv[3]), kill)
                run.report()
            finally:
                run.kill_all()
        check(run.lines, kill, has_receipts=sys.argv[4] != "0.4.0")
        assert run.lines["copy"] == run.lines["ledger"], "the group in order has lost or repeated a record"
        assert owners["old"] and owners["new"], f"a release never lost its owner: {owners}"
        print(f"{first} first, {'kills' if kill else 'clean exits'} of the owner {dict(owners)}: {run.counts()}", flush=True)


main()
