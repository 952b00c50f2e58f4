"""Appends orders to a history, alone and in a batch. Usage: append.py DIR"""

import sys

import klog

with klog.open(sys.argv[1]) as store:
    orders = store.topic("orders", klog.HISTORY)
    position = orders.send("paid", key="order-0", headers={"source": "checkout"})
    print("stored one order at offset", position.offset)
    positions = orders.send_many(klog.Record("new", key=f"order-{n}") for n in range(1, 5))
    print("stored", len(positions), "more with one sync")
