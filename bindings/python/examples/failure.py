"""Reports a job's result, or its last failure, to the waiting sender. Usage: failure.py DIR"""

import sys
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import klog

with klog.open(sys.argv[1]) as store, ThreadPoolExecutor() as pool:
    jobs = store.topic("jobs", klog.QUEUE)
    results = store.topic("results", klog.TABLE, max_age=3600)
    attempts = 3

    def double(job: klog.Message) -> None:
        try:
            result = str(2 * int(job.value or 0))
        except Exception as failure:
            if job.attempt >= attempts:
                results.send("", key=job.key, headers={"error": repr(failure)})
            raise
        results.send(result, key=job.key)

    def ask(number: str) -> None:
        key = uuid.uuid4().hex
        jobs.send(number, key=key)
        result = results.wait_for_key(key, timeout=60)
        print(result.header("error") or result.value)

    stop = threading.Event()
    work = pool.submit(jobs.work, "math", double, attempts=attempts, delays=[0.01], stop=stop)
    try:
        ask("many")
        ask("21")
    finally:
        stop.set()
    work.result()
