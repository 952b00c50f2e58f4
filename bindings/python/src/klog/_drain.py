"""Runs the jobs that are due on the caller's thread or task, for tests.

A round subscribes, which makes the scheduled sends that are due, and receives until no job can start. Its handlers may
have scheduled more, so only a round without a job is the last.
"""

from collections.abc import Callable, Sequence
from contextlib import closing, suppress

from ._arguments import Duration
from ._errors import EndError, Error, NotHeldError, TimedOutError
from ._native import lib
from ._outcomes import describe, postpone_if_full, require_finished
from ._records import Message, StoredRecord
from ._subscription import M, Options, Receiver


def options(attempts: int | None, delays: Sequence[Duration] | None) -> Options:
    return Options(
        "earliest", stop_at_end=True, skip_corrupt=False, work=True, attempts=attempts, delays=delays, time_limit=None
    )


def next_due(receiver: Receiver[M]) -> M | None:
    try:
        return receiver.take(0)
    except (EndError, TimedOutError):
        return None


def acknowledge(job: StoredRecord, result: object) -> None:
    require_finished(result)
    # The handler may have answered.
    with suppress(NotHeldError):
        job._ack()


def fail(job: StoredRecord, failure: BaseException) -> None:
    """Raises nothing that would hide the handler's failure."""
    with suppress(Error):
        if not postpone_if_full(job, failure):
            job._nack(lib.KLOG_NACK_RETRY, describe(failure), 0)


def _run_round(receiver: Receiver[Message], handler: Callable[[Message], object]) -> int:
    count = 0
    while job := next_due(receiver):
        try:
            with job.handling():
                result = handler(job)
        except KeyboardInterrupt:
            raise
        except BaseException as failure:
            fail(job, failure)
            raise
        acknowledge(job, result)
        count += 1
    return count


def run(subscribe: Callable[[], Receiver[Message]], handler: Callable[[Message], object]) -> int:
    total = 0
    while True:
        with closing(subscribe()) as receiver:
            count = _run_round(receiver, handler)
        if count == 0:
            return total
        total += count
