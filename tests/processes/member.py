"""The Python process of upgrade.py; check.py describes what it does and prints. Usage: member.py DIR NAME

It also copies the ledger in order, in a group, so that a subscription in order passes between the releases too.
"""

from __future__ import annotations

import itertools
import logging
import os
import sys
import threading

import klog

ACCOUNTS = 10
RECORD_BYTES = 4096

# A failed attempt after a kill is expected, and is counted.
logging.getLogger("klog").addFilter(lambda record: not (record.exc_info and record.exc_info[0] is klog.OutcomeUnknownError))
store = klog.open(sys.argv[1], max_bytes=8 << 20)
transfers = store.topic("transfers", klog.QUEUE, partitions=2)
balances = store.topic("balances", klog.TABLE)
ledger = store.topic("ledger", klog.HISTORY)
copy = store.topic("copy", klog.HISTORY)
stop = threading.Event()


def say(word: str, text: object) -> None:
    os.write(1, f"{word} {text}\n".encode())


def transfer(job: klog.Message) -> None:
    name = job.value.decode().strip()
    amount = int(name.split("-")[0])

    def apply(tx: klog.Transaction) -> None:
        for account, change in (amount % ACCOUNTS, -amount), (amount // 3 % ACCOUNTS, amount):
            tx.send(balances, str(int(tx.get(balances, str(account)) or 0) + change), key=str(account))
        tx.send(ledger, name)
        tx.ack(job)

    say("ran", name)
    try:
        store.update(apply)
    except klog.OutcomeUnknownError:
        say("unknown-transfer", name)
        raise


def work(stop_at_end: bool = False) -> None:
    transfers.work("bank", transfer, workers=2, attempts=100, delays=[0.01], stop=stop, stop_at_end=stop_at_end)


def copy_ledger(stop_at_end: bool = False) -> None:
    while not stop.is_set():
        try:
            with ledger.subscribe("copier", stop_at_end=stop_at_end) as entries:
                while not stop.is_set():
                    try:
                        entry = entries.receive(0.2)
                    except klog.TimedOutError:
                        continue
                    store.update(lambda tx: (tx.send(copy, entry.value), tx.ack(entry)))
        except klog.EndError:
            return
        except klog.OutcomeUnknownError:
            say("unknown-transfer", "copy")


def send() -> None:
    for number in itertools.count(1):
        if stop.wait(0.005):
            return
        name = f"{number}-{sys.argv[2]}"
        say("sending", name)
        try:
            transfers.send(name.ljust(RECORD_BYTES), key=str(number % ACCOUNTS))
        except klog.OutcomeUnknownError:
            say("unknown", name)
        else:
            say("sent", name)


def report() -> None:
    work(stop_at_end=True)
    copy_ledger(stop_at_end=True)
    for topic in ledger, copy:
        with topic.subscribe(stop_at_end=True) as entries:
            for entry in entries:
                say(topic.name, entry.value.decode())
    for account in range(ACCOUNTS):
        say("balance", int(balances.get(str(account)) or 0))
    store.verify()


def run() -> None:
    threading.excepthook = lambda failure: say("failed", repr(failure.exc_value))
    threads = [threading.Thread(target=task) for task in (work, copy_ledger, send)]
    for thread in threads:
        thread.start()
    sys.stdin.read()
    stop.set()
    for thread in threads:
        thread.join()


with store:
    if sys.argv[2] == "status":
        status = store.status()
        print("store", status.bytes, status.max_bytes, status.owner_pid)
    elif sys.argv[2] == "report":
        report()
    else:
        run()
