"""Runs jobs until SIGTERM, and then finishes the running ones. Usage: service.py DIR"""

import signal
import sys
import threading

import klog


def deliver(job: klog.Message) -> None:
    print("delivered", job.value, flush=True)


stop = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stop.set())
with klog.open(sys.argv[1], max_bytes=100 << 20) as store:
    jobs = store.topic("jobs", klog.QUEUE)
    jobs.work("mail", deliver, workers=8, time_limit=60, stop=stop)
