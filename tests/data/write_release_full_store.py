"""Writes the full store that is archived for each release. Usage: write_release_full_store.py DIR [crashed]

With "crashed" the owner ends without closing the store.
"""

import os
import sys
import time
from datetime import timedelta
from pathlib import Path

import klog

MANIFEST = "09223372036854775807.timeindex.deleted"


def fill(topic: klog.Topic, record_bytes: int) -> int:
    """Sends numbered records until the store refuses one, and returns their count."""
    count = 0
    try:
        while True:
            topic.send(str(count).ljust(record_bytes), timeout=0)
            count += 1
    except klog.FullError:
        return count


def write_unique_timers(store: klog.Store) -> None:
    """Leaves two timers for a key whose job is still to start, and one for another key."""
    digests = store.topic("digests", klog.QUEUE, groups=["mail"])
    assert digests.send_unique("waiting", key="ada")
    digests.send_later("dropped", key="ada", delay=timedelta(hours=1), unique=True)
    digests.send_later("stored", key="bob", delay=timedelta(hours=1), unique=True)
    digests.send_later("every", key="ada", every=timedelta(hours=2), id="every", unique=True)


def await_manifest(log: Path) -> None:
    """Waits until background work has created a log's manifest. A full store has no space for a new one."""
    deadline = time.monotonic() + 60
    while not (log / MANIFEST).exists():
        assert time.monotonic() < deadline, f"{log} has no manifest"
        time.sleep(0.1)


def main(directory: str, is_crashed: bool) -> None:
    store = klog.open(directory, max_bytes=4 << 20)
    store.topic("drafts", klog.HISTORY).send("deleted")
    store.delete_topic("drafts")
    write_unique_timers(store)

    jobs = store.topic("jobs", klog.QUEUE, groups=["audit"])
    worker = jobs.subscribe("mail", work=True)
    jobs.send("letter")
    worker.receive(5).reject("no such address")
    orders, parcels = store.topic("orders", klog.QUEUE), store.topic("parcels", klog.QUEUE, groups=["ship"])
    orders.send("order".ljust(300_000))
    packer = orders.subscribe("pack", work=True)
    order = packer.receive(5)
    await_manifest(Path(directory, "jobs-0"))
    print(fill(jobs, 50_000), "jobs")

    def move(tx: klog.Transaction) -> None:
        tx.send(parcels, "parcel".ljust(295_000))
        tx.ack(order)

    # This fits only because it frees its job, so the group "pack" gets a note that it has moved a job to "parcels".
    store.update(move)
    # The group "audit" still needs these jobs, so their letters free nothing. Those that do not fit stay dead in place.
    for _ in range(20):
        worker.receive(5).reject("outage")
    if not is_crashed:
        store.close()
    sys.stdout.flush()
    os._exit(0)


main(sys.argv[1], sys.argv[2:] == ["crashed"])
