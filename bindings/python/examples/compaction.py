"""Writes 20 MB of updates to a table in an 8 MiB store. Compaction keeps the latest. Usage: compaction.py DIR"""

import sys

import klog

with klog.open(sys.argv[1], max_bytes=8 << 20) as store:
    pages = store.topic("pages", klog.TABLE)
    for version in range(200):
        pages.send_many(klog.Record(f"version {version}".ljust(10_000), key=f"page-{n}") for n in range(10))
    pages.send(None, key="page-9")  # Deletes the key.
    for key in "page-0", "page-9":
        page = pages.get(key)
        print(key, "is", "deleted" if page is None else page.decode().strip())
