"""Submits a job once, however often it is requested, and waits for its result. Usage: result.py DIR"""

import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import klog

with klog.open(sys.argv[1]) as store, ThreadPoolExecutor() as pool:
    jobs = store.topic("jobs", klog.QUEUE)
    seen = store.topic("seen", klog.TABLE, max_age=3600)
    results = store.topic("results", klog.TABLE, max_age=3600)

    def submit(request: str, number: int, tx: klog.Transaction) -> None:
        if tx.get(seen, request) is None:
            tx.send(seen, "", key=request)
            tx.send(jobs, str(number), key=request)

    def double(job: klog.Message) -> None:
        if job.attempt == 1:
            raise OSError("try again")
        results.send(str(2 * int(job.value or 0)), key=job.key)

    for _ in range(2):
        store.update(partial(submit, "order-7", 21))
    pool.submit(jobs.work, "math", double, delays=[0.1], stop_at_end=True)
    print(results.wait_for_key("order-7", timeout=10).value)
