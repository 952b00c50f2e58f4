"""Applies each transfer of a history to a table of balances exactly once. Usage: accounts.py DIR"""

import sys
from functools import partial

import klog

with klog.open(sys.argv[1]) as store:
    transfers = store.topic("transfers", klog.HISTORY)
    balances = store.topic("balances", klog.TABLE)
    transfers.send("bank alice 100", key="bank")
    transfers.send("alice bob 30", key="alice")

    def book(transfer: klog.Message, tx: klog.Transaction) -> None:
        payer, payee, amount = (transfer.value or b"").split()
        for account, change in (payer, -int(amount)), (payee, int(amount)):
            balance = int(tx.get(balances, account) or 0)
            tx.send(balances, str(balance + change), key=account)
        tx.ack(transfer)

    for transfer in transfers.subscribe("ledger", stop_at_end=True):
        store.update(partial(book, transfer))

    for row in balances.scan():
        if row.key != b"bank":
            print((row.key or b"").decode(), "has", int(row.value or 0))
    for event in transfers.read_key("alice"):
        print("alice:", (event.value or b"").decode())
