"""A job while its handler runs. It is *revoked* if an operator retries or discards it meanwhile."""

import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar

from ._calls import request
from ._clock import monotonic
from ._errors import Error
from ._native import ffi, lib
from ._records import StoredRecord

# How often the jobs that have run for this long are checked.
CHECK_SECONDS = 0.5


class RunningJob:
    def __init__(self, job: StoredRecord) -> None:
        self.job = job
        self.started = monotonic()
        self.revoked_at: float | None = None
        # One entry for each running change of jobs by the handler, and for one that has revoked this job.
        self._own_changes: list[None] = []
        self._is_settled = threading.Lock()

    def settle(self) -> bool:
        """Returns True to the first caller: the worker when the handler has returned, or whoever replaces it."""
        return self._is_settled.acquire(blocking=False)

    def is_doubtful(self) -> bool:
        return self.revoked_at is None and monotonic() - self.started >= CHECK_SECONDS

    def check(self) -> None:
        if self._is_revoked() and not self._own_changes:
            self.revoked_at = monotonic()

    def _is_revoked(self) -> bool:
        revoked, store = ffi.new("uint32_t *"), self.job._topic.store._handle().store
        request(lib.klog_store_is_revoked, store, self.job._token(), timeout=CHECK_SECONDS, out=(revoked,))
        return bool(revoked[0])


# Set only in a handler.
running_job: ContextVar[RunningJob | None] = ContextVar("running_job", default=None)


def check_all(jobs: Iterable[RunningJob]) -> None:
    """Notes which were revoked. It ends at an error, because without an owner no replacement would get a job."""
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
            if not running._is_revoked():
                running._own_changes.pop()
