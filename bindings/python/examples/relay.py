"""Relays an outbox table in the application's SQL database to a queue, each row once. Usage: relay.py DIR"""

import sqlite3
import sys
import uuid
from datetime import timedelta

import klog

database = sqlite3.connect(":memory:")
database.execute("CREATE TABLE orders (customer TEXT, item TEXT)")
database.execute("CREATE TABLE outbox (number INTEGER PRIMARY KEY, id TEXT UNIQUE, key TEXT, value TEXT)")


def place_order(customer: str, item: str) -> None:
    with database:
        database.execute("INSERT INTO orders VALUES (?, ?)", (customer, item))
        event = str(uuid.uuid4()), customer, f"{customer} ordered {item}"
        database.execute("INSERT INTO outbox (id, key, value) VALUES (?, ?, ?)", event)


with klog.open(sys.argv[1]) as store:
    events = store.topic("events", klog.QUEUE)
    relayed = store.topic("relayed", klog.TABLE, max_age=timedelta(days=30))

    def send_rows() -> list[str]:
        rows = database.execute("SELECT id, key, value FROM outbox ORDER BY number LIMIT 100").fetchall()

        def send_new(tx: klog.Transaction) -> None:
            for row_id, key, value in rows:
                if tx.get(relayed, row_id) is None:
                    tx.send(events, value, key=key)
                    tx.send(relayed, "sent", key=row_id)

        store.update(send_new)
        return [row_id for row_id, _, _ in rows]

    def relay() -> None:
        while ids := send_rows():
            with database:
                database.executemany("DELETE FROM outbox WHERE id = ?", [(row_id,) for row_id in ids])

    place_order("alice", "tea")
    send_rows()  # As if the relay had crashed before it deleted the row.
    place_order("alice", "a cup")
    relay()

    for event in events.subscribe("mail", stop_at_end=True):
        print((event.value or b"").decode())
        event.ack()
