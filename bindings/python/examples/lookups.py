"""Looks up keys in a table and a history, and waits for a change. Usage: lookups.py DIR"""

import sys
import threading

import klog

with klog.open(sys.argv[1]) as store:
    users = store.topic("users", klog.TABLE)
    users.send("Alice", key="uk/alice")
    users.send("Bob", key="uk/bob")
    users.send("Carol", key="us/carol")
    print(users.get("uk/bob"))  # b'Bob'
    print([user.value for user in users.scan(prefix="uk/")])  # [b'Alice', b'Bob']

    orders = store.topic("orders", klog.HISTORY)
    for event in "placed", "paid", "sent":
        orders.send(event, key="order-7")
    recent = orders.read_key("order-7", limit=2, reverse=True)  # sent, paid
    older = orders.read_key("order-7", limit=2, reverse=True, before=recent[-1].offset)  # placed
    print([event.value for event in recent], [event.value for event in older])

    settings = store.topic("settings", klog.TABLE)
    settings.send("slow", key="mode")
    changer = threading.Thread(target=settings.send, args=["fast"], kwargs={"key": "mode"})
    setting = settings.wait_for_key("mode")
    changer.start()  # Another thread or process changes the value.
    changed = settings.wait_for_key("mode", after=setting.offset, timeout=60)
    changer.join()
    print(setting.value, changed.value)
