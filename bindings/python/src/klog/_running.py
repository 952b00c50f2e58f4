"""A job while its handler runs. It is *lost* once the owner has ended its time limit, or an operator has *revoked* it.

A job that has run for its time limit by this process's clock is only *overdue*. The owner may have stalled meanwhile.
"""

import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar

from ._calls import request_once
from ._clock import monotonic
from ._errors import Error, TimedOutError
from ._native import ffi, lib
from ._records import StoredRecord

# How often the jobs that have run for this long are checked.
CHECK_SECONDS = 0.5
# How often the overdue ones are.
OVERDUE_CHECK_SECONDS = 0.05


class RunningJob:
    def __init__(self, job: StoredRecord, time_limit: float | None) -> None:
        self.job = job
        self._started = monotonic()
        self._time_limit = time_limit
        self.lost_at: float | None = None
        self.is_revoked = False
        # One entry for each running change of jobs by the handler, and for one that has revoked this job.
        self._own_changes: list[None] = []
        self._is_settled = threading.Lock()

    def settle(self) -> bool:
        """Returns True to the first caller: the worker when the handler has returned, or whoever replaces it."""
        return self._is_settled.acquire(blocking=False)

    def is_overdue(self) -> bool:
        return self._time_limit is not None and monotonic() - self._started >= self._time_limit

    def is_doubtful(self) -> bool:
        return self.lost_at is None and (monotonic() - self._started >= CHECK_SECONDS or self.is_overdue())

    def check(self) -> None:
        if self.is_overdue():
            if self._has_ended():
                self.lose()
        elif self._ask(0) and not self._own_changes:
            self.is_revoked = True
            self.lose()

    def lose(self) -> None:
        self.lost_at = self.lost_at or monotonic()

    def _has_ended(self) -> bool:
        try:
            return self._ask(lib.KLOG_CALL_IN_HANDLER)
        except TimedOutError:
            raise
        except Error:
            return True  # The store is closed.

    def _ask(self, flags: int) -> bool:
        revoked, arguments = ffi.new("uint32_t *"), (self.job._topic.store._handle().store, self.job._token())
        while not request_once(lib.klog_store_is_revoked, arguments, int(CHECK_SECONDS * 1000), (revoked,), flags):
            pass
        return bool(revoked[0])


# Set only in a handler.
running_job: ContextVar[RunningJob | None] = ContextVar("running_job", default=None)


def check_all(jobs: Iterable[RunningJob]) -> None:
    """Notes which are lost. It ends at an error, because without an owner no replacement would get a job."""
    with suppress(Error):
        for running in jobs:
            running.check()


def spare_attempts(jobs: Iterable[RunningJob]) -> None:
    """Follows the stop of the work, after which a time limit must make no dead letter."""
    with suppress(Error):
        for running in jobs:
            running.job._nack(lib.KLOG_NACK_SPARE, "", 0, CHECK_SECONDS)


@contextmanager
def sparing_own_job() -> Iterator[None]:
    """Surrounds a retry or a discard. A handler that revokes its own job in this way continues."""
    running = running_job.get()
    if running is None:
        yield
        return
    running._own_changes.append(None)
    try:
        yield
    finally:
        with suppress(Error):
            if not running._ask(0):
                running._own_changes.pop()
