"""Sends mail on eight workers. A job that keeps failing becomes a dead letter. Usage: jobs.py DIR"""

import sys

import klog

sent: list[bytes] = []


def deliver(job: klog.Message) -> None:
    if not job.value or b"@" not in job.value:
        raise ValueError("invalid address")
    sent.append(job.value)


with klog.open(sys.argv[1], max_bytes=100 << 20) as store:
    jobs = store.topic("jobs", klog.QUEUE)
    for address in "alice@example.com", "nobody", "bob@example.com":
        jobs.send(address)
    # Without stop_at_end, work runs until Ctrl-C.
    jobs.work("mail", deliver, workers=8, attempts=3, delays=[0.01], stop_at_end=True)
    print("sent", len(sent), "mails")

    for letter in jobs.dead_letters("mail").subscribe(stop_at_end=True):
        print("dead letter:", (letter.value or b"").decode())
