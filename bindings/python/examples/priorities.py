"""Runs urgent jobs before bulk ones, with one queue for each priority. Usage: priorities.py DIR"""

import sys
from collections.abc import Callable, Sequence
from contextlib import suppress

import klog


def run_next(queues: Sequence[klog.Subscription], handler: Callable[[klog.Message], object]) -> bool:
    """Runs one job of the first queue that has one due. Returns False if none has.

    The handler must send with timeout=0. While it waited for space, this worker could not run the jobs that free some.
    """
    for queue in queues:
        try:
            job = queue.receive(timeout=0)
        except klog.TimedOutError:
            continue
        with suppress(klog.NotHeldError):  # Someone else has retried or discarded the job.
            try:
                with job.handling():  # So that it can store its output in a full store.
                    handler(job)
            except klog.FullError:  # The job is not at fault, so this costs it no attempt.
                job.postpone(1)
                continue  # A job of a later queue may free space.
            except Exception as failure:
                job.retry(repr(failure))
            else:
                job.ack()
        return True
    return False


if __name__ == "__main__":
    with klog.open(sys.argv[1]) as store:
        urgent = store.topic("urgent", klog.QUEUE)
        bulk = store.topic("bulk", klog.QUEUE)
        bulk.send("newsletter")
        urgent.send("password reset")
        queues = [topic.subscribe("mail", work=True) for topic in (urgent, bulk)]
        while run_next(queues, lambda job: print(job.value)):
            pass
