"""Writes the store with a lowered limit that is archived for each release. Usage: write_release_lowered_store.py DIR [crashed]

Its backlog exceeds the new limit, so `klog.store` has `grace.bytes`. With "crashed" the owner ends without closing the store.
"""

import os
import sys

import klog


def main(directory: str, is_crashed: bool) -> None:
    with klog.open(directory, max_bytes=16 << 20) as store:
        store.topic("results", klog.HISTORY)
        jobs = store.topic("jobs", klog.QUEUE, groups=["mail"])
        for number in range(50):
            jobs.send(f"{number:<100000}")

    store = klog.open(directory, max_bytes=4 << 20)
    if not is_crashed:
        store.close()
    os._exit(0)


main(sys.argv[1], sys.argv[2:] == ["crashed"])
