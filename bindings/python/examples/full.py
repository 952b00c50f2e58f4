"""Fills a store, and empties it again. Usage: full.py DIR"""

import sys

import klog

with klog.open(sys.argv[1], max_bytes=4 << 20) as store:
    jobs = store.topic("jobs", klog.QUEUE)
    try:
        while True:
            jobs.send(bytes(10_000), timeout=0)  # Without a timeout, it would wait for space.
    except klog.FullError:
        print("full")
    jobs.work("mail", lambda job: None, stop_at_end=True)
    jobs.send(bytes(10_000), timeout=0)  # The finished jobs have freed their space.
    print("sent")
