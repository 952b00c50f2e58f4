"""Keeps the newest 2 MiB of readings in a ring, and reports the gaps. Usage: retention.py DIR"""

import sys
from contextlib import suppress

import klog

with klog.open(sys.argv[1], defer_sync=True) as store:
    ring = store.topic("readings", klog.RING, max_bytes=2 << 20, groups=["uploader"])
    for _ in range(1000):  # The uploader is offline, and the ring overflows.
        ring.send(bytes(4096), key="sensor-1")

    seen = 0
    with ring.subscribe("uploader", stop_at_end=True) as readings, suppress(klog.EndError):
        while True:
            batch = readings.receive_many(100)
            for reading in batch:
                if reading.missed:
                    print("gap of", reading.missed, "readings before offset", reading.offset, file=sys.stderr)
                seen += reading.missed + 1
            klog.Message.ack_many(batch)
    print(seen, "readings uploaded or reported as missed")
