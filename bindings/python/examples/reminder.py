"""Reminds a customer an hour after an unpaid order, and tests that without waiting. Usage: reminder.py DIR"""

import sys
from datetime import datetime, timedelta, timezone

import klog


def place_order(store: klog.Store, order: str) -> None:
    def place(tx: klog.Transaction) -> None:
        tx.send(orders, "open", key=order)
        tx.send_later(mails, f"please pay {order}", delay=timedelta(hours=1), id=order)

    store.update(place)


with klog.open(sys.argv[1]) as store:
    orders = store.topic("orders", klog.TABLE)
    mails = store.topic("mails", klog.QUEUE)
    mails.send_later("welcome", delay=timedelta(minutes=10))
    mails.send_later("daily summary", id="summary", cron="0 7 * * MON-FRI", zone="Europe/Berlin")

    place_order(store, "order-1")
    place_order(store, "order-2")
    print("paid in time:", mails.cancel_send("order-2"))

    [reminder] = mails.list_jobs(id="order-1").jobs
    assert reminder.due and reminder.due > datetime.now(timezone.utc) + timedelta(minutes=59)
    mails.retry_jobs(id="order-1")
    mails.work("mailer", lambda mail: print(mail.value), stop_at_end=True)
    print("paid in time:", mails.cancel_send("order-1"))
