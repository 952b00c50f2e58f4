"""Writes the full store that is archived for each release. Usage: write_release_full_store.py DIR [crashed]

With "crashed" the owner ends without closing the store.
"""

import os
import sys
from datetime import timedelta

import klog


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


def main(directory: str, is_crashed: bool) -> None:
    store = klog.open(directory, max_bytes=4 << 20)
    store.topic("drafts", klog.HISTORY).send("deleted")
    store.delete_topic("drafts")
    write_unique_timers(store)

    jobs = store.topic("jobs", klog.QUEUE, groups=["audit"])
    worker = jobs.subscribe("mail", work=True)
    jobs.send("letter")
    worker.receive(5).reject("no such address")
    print(fill(jobs, 50_000), "jobs")
    # The group "audit" still needs these jobs, so their letters free nothing. Those that do not fit stay dead in place.
    for _ in range(20):
        worker.receive(5).reject("outage")
    if not is_crashed:
        store.close()
    sys.stdout.flush()
    os._exit(0)


main(sys.argv[1], sys.argv[2:] == ["crashed"])
