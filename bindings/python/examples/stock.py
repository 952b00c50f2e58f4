"""Reads a queue in order, and updates a table exactly once for each record. Usage: stock.py DIR"""

import sys
from functools import partial

import klog

with klog.open(sys.argv[1], max_bytes=100 << 20) as store:
    orders = store.topic("orders", klog.QUEUE, groups=["mail", "warehouse"])
    stock = store.topic("stock", klog.TABLE)
    stock.send("10", key="tea")
    orders.send("tea", key="order-7")  # Returns once the record is on disk.

    for order in orders.subscribe("mail", stop_at_end=True):
        print(order.key, stock.get("tea"))  # b'order-7' b'10'
        order.ack()  # The group "mail" resumes after this record.

    def take(order: klog.Message, tx: klog.Transaction) -> None:
        item = order.value or b""
        tx.send(stock, str(int(tx.get(stock, item) or 0) - 1), key=item)
        tx.ack(order)

    for order in orders.subscribe("warehouse", stop_at_end=True):
        store.update(partial(take, order))
    print(stock.get("tea"))  # b'9'
