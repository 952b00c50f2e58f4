"""Starts up to 10 jobs a second, across all workers, processes and restarts. Usage: rate_limit.py DIR"""

import sys
import time

import klog


def wait_for_permit(limits: klog.Topic, name: str, interval: float) -> None:
    """Takes a permit, at least `interval` seconds after the previous one of that name."""

    def take(tx: klog.Transaction) -> float:
        last = float(tx.get(limits, name) or 0)
        now = time.time()
        if last <= now < last + interval:  # If the clock was set back, do not wait for it.
            return last + interval - now
        tx.send(limits, str(now), key=name)
        return 0

    while seconds := limits.store.update(take):
        time.sleep(seconds)


if __name__ == "__main__":
    with klog.open(sys.argv[1]) as store:
        jobs = store.topic("jobs", klog.QUEUE)
        limits = store.topic("limits", klog.TABLE)
        jobs.send_many(f"user-{n}@example.com" for n in range(5))

        def deliver(job: klog.Message) -> None:
            wait_for_permit(limits, "mail", interval=0.1)
            sys.stdout.write(f"delivered {job.value!r}\n")

        jobs.work("mail", deliver, workers=4, stop_at_end=True)
