"""Prints a topic of a store, or of a broker's log directory, from an offset. Usage: fetch.py DIR TOPIC OFFSET"""

import sys

import klog

with klog.open(sys.argv[1], read_only=True) as store:
    print("topics:", *store.status().topics)
    for record in store.topic(sys.argv[2]).subscribe(start=int(sys.argv[3]), stop_at_end=True):
        print(record.offset, record.key, record.value)
