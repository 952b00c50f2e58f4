"""Writes the store that is archived for each release. Usage: write_release_store.py DIR [crashed]

With "crashed" the owner ends without closing the store. In both forms a worker that has died still holds two jobs.
"""

import os
import signal
import subprocess
import sys
from datetime import timedelta

import klog

POLICY = {"work": True, "attempts": 5, "delays": [0, timedelta(days=1)], "time_limit": timedelta(days=2)}


def hold(directory: str, count: int) -> None:
    """Receives jobs in a process of its own, and never answers them."""
    worker = klog.open(directory).topic("jobs").subscribe("mail", **POLICY)
    held = [worker.receive(0) for _ in range(count)]
    print(*(job.value.decode() for job in held), flush=True)
    signal.pause()


def start_holder(directory: str, expected: list[str]) -> subprocess.Popen[str]:
    command = [sys.executable, __file__, directory, "hold", str(len(expected))]
    holder = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    assert holder.stdout.readline().split() == expected
    return holder


def write_other_kinds(store: klog.Store) -> None:
    ring = store.topic("samples", klog.RING, max_bytes=65536)
    for number in range(100):
        ring.send(f"{number:<1000}")
    history = store.topic("events", klog.HISTORY, partitions=2, config={"compression.type": "zstd"})
    for number in range(6):
        history.send(f"event-{number}", key=f"order-{number % 3}", headers={"trace": "1f"})
    table = store.topic("balances", klog.TABLE, max_age=timedelta(days=36500))
    table.send_many([klog.Record("1", key="ada"), klog.Record("2", key="bob"), klog.Record("3", key="eve")])
    table.send(None, key="eve")


def write_jobs(store: klog.Store, directory: str) -> subprocess.Popen[str]:
    """Leaves a job in each state, and returns the process that holds the running ones."""
    jobs = store.topic("jobs", klog.QUEUE, groups=["audit", "unused"])
    worker = jobs.subscribe("mail", **POLICY)

    def receive(value: str, key: str | None = None) -> klog.Message:
        jobs.send(value, key=key)
        job = worker.receive(5)
        assert job.value == value.encode()
        return job

    receive("finished").ack()
    receive("delayed", key="ada").retry("first failure")
    worker.receive(5).retry("second failure")
    jobs.send("after-delayed", key="ada")
    receive("postponed").postpone(timedelta(hours=1))
    paid = receive("paid")

    def pay(tx: klog.Transaction) -> None:
        tx.send(store.topic("balances"), "10", key="ada")
        tx.ack(paid)

    store.update(pay)
    requeued = receive("requeued")
    dead = receive("dead")
    jobs.send_many([klog.Record("running", key="bob"), klog.Record("also-running")])
    holder = start_holder(directory, ["running", "also-running"])
    requeued.reject("no such user")
    assert jobs.requeue("mail") == 1
    dead.reject("no such address")
    jobs.send_many([klog.Record("after-running", key="bob"), klog.Record("waiting")])

    audit = jobs.subscribe("audit")
    [audit.receive(0) for _ in range(3)][-1].ack()
    return holder


def main(directory: str, is_crashed: bool) -> None:
    store = klog.open(directory, max_bytes=8 << 20)
    write_other_kinds(store)
    holder = write_jobs(store, directory)
    # A stopped process keeps its jobs, and does not become the next owner.
    holder.send_signal(signal.SIGSTOP)
    os.waitpid(holder.pid, os.WUNTRACED)
    if not is_crashed:
        store.close()
    holder.kill()
    holder.wait()
    os._exit(0)


if sys.argv[2:3] == ["hold"]:
    hold(sys.argv[1], int(sys.argv[3]))
else:
    main(sys.argv[1], sys.argv[2:] == ["crashed"])
