"""What the outcome of a handler does to its job, and what happens to a handler that hangs."""

import inspect
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import TypeVar

from . import _arguments
from ._errors import Cancelled, FullError, NotHeldError, error
from ._gevent import is_gevent_timeout
from ._native import lib
from ._records import StoredRecord
from ._running import RunningJob
from ._warnings import log_warning

_Job = TypeVar("_Job", bound=StoredRecord)

# How long after its time limit, or after its job was revoked, a handler counts as hung.
HUNG_AFTER_SECONDS = 1
# So many more handlers than there are workers may hang.
_EXTRA_HUNG_MAX = 16
# A chain of causes can be circular.
_CAUSES_MAX = 16
# The library's warning about a failure follows at once, unless it has exceeded its rate.
_WARNING_SECONDS = 0.5
# That warning has at least so many characters of the reason.
_REASON_PREFIX = 100


def require_finished(result: object) -> None:
    """Refuses the result of a function whose body has not run, or continues elsewhere."""
    if inspect.iscoroutine(result) or inspect.isgenerator(result):
        result.close()
    elif isinstance(result, Future) or inspect.isawaitable(result):
        raise TypeError(f"the function returned {result!r}, which may be unfinished; wait for its result")
    elif not inspect.isasyncgen(result):
        return
    raise TypeError(f"the function returned {result!r} instead of running; async functions need klog.aio")


def causes(failure: BaseException | None) -> Iterator[BaseException]:
    for _ in range(_CAUSES_MAX):
        if failure is None:
            return
        yield failure
        failure = failure.__cause__


def is_task_cancellation(failure: BaseException) -> bool:
    """Whether it is asyncio's CancelledError. asyncio is slow to import, so klog leaves that to the program."""
    return isinstance(failure, getattr(sys.modules.get("asyncio.exceptions"), "CancelledError", ()))


def _ends_work(failure: BaseException) -> bool:
    return not (isinstance(failure, Exception) or is_task_cancellation(failure) or is_gevent_timeout(failure))


def describe(failure: BaseException) -> str:
    """Never fails, because the job must be answered whatever its exception's `__str__` does."""
    try:
        return f"{type(failure).__name__}: {failure}"
    except Exception:
        return f"{type(failure).__name__}: <exception str() failed>"


def postpone_if_full(job: StoredRecord, failure: BaseException) -> bool:
    """A full store costs no attempt. Returns whether that has caused the failure."""
    refusal = next((cause for cause in causes(failure) if isinstance(cause, FullError)), None)
    if refusal is not None:
        job._await_space(describe(refusal))
    return refusal is not None


def _place(job: StoredRecord) -> str:
    return f"offset {job.offset} of {job._topic.name}-{job.partition}"


def _retry_with_traceback(job: StoredRecord, failure: BaseException) -> None:
    """Logs the library's warning about this failure together with the traceback, so that there is only one entry."""
    reason = _arguments.text(describe(failure), "reason")[0].decode()
    message = f"attempt {job.attempt} of the job at {_place(job)} failed: {reason}"
    try:
        with job._topic.store._handle().events.warnings.claim(f": {reason[:_REASON_PREFIX]}") as claim:
            job._nack(lib.KLOG_NACK_RETRY, reason, 0)
            claim.arrival.wait(_WARNING_SECONDS)
            message = claim.message or message
    except NotHeldError:
        message = f"the handler of the job at {_place(job)} failed after its attempt had ended: {reason}"
        raise
    finally:
        log_warning(message, failure)


class Outcome:
    """How one run of a handler has ended."""

    def __init__(self, result: object = None, failure: BaseException | None = None) -> None:
        self.result = result
        self.failure = failure


class Outcomes:
    """Answers the jobs of one call of `work`."""

    def __init__(self, workers: int, is_stopping: Callable[[], bool]) -> None:
        self._is_stopping = is_stopping
        self._hung_max = workers + _EXTRA_HUNG_MAX
        # Each returns whether its handler has ended.
        self._hung: set[Callable[[], bool]] = set()
        # These only keep the tasks of asyncio from being collected.
        self._revoked: set[Callable[[], bool]] = set()
        # The first failure of each class is logged with its traceback, which may wait for the library's warning.
        # Classes are known by name, because some libraries create theirs again for each client.
        self._traced: set[tuple[str, str]] = set()

    def answer(
        self, job: _Job, outcome: Outcome, ack_and_claim: Callable[[_Job], _Job | None] | None = None
    ) -> _Job | None:
        """Returns the next job if `ack_and_claim` has got one.

        Raises what must end the work, such as SystemExit, once it has cost the job an attempt.
        """
        failure = outcome.failure
        if isinstance(failure, KeyboardInterrupt):
            raise failure
        if outcome.result is not None:
            require_finished(outcome.result)
        try:
            if failure is not None:
                self._nack(job, failure)
            elif ack_and_claim:
                return ack_and_claim(job)
            else:
                job._ack()
        except NotHeldError:
            pass  # The handler has answered, or the job is no longer its own.
        if failure is not None and _ends_work(failure):
            raise failure
        return None

    def _nack(self, job: StoredRecord, failure: BaseException) -> None:
        if postpone_if_full(job, failure):
            return
        class_name = type(failure).__module__, type(failure).__qualname__
        if self._is_stopping() and any(isinstance(cause, Cancelled) for cause in causes(failure)):
            job._nack(lib.KLOG_NACK_POSTPONE, "", 0)
        # These follow from the end of the attempt, which the library reports if it counts.
        elif class_name in self._traced or isinstance(failure, NotHeldError) or is_task_cancellation(failure):
            job._nack(lib.KLOG_NACK_RETRY, describe(failure), 0)
        else:
            self._traced.add(class_name)
            _retry_with_traceback(job, failure)

    def abandon(self, running: RunningJob, has_ended: Callable[[], bool]) -> None:
        """Counts a handler as hung. Raises TimedOutError if too many are after their time limit."""
        hung = self._revoked if running.is_revoked else self._hung
        hung.add(has_ended)
        hung -= {other for other in hung.copy() if other()}
        if hung is self._hung and len(hung) >= self._hung_max:
            raise error(
                lib.KLOG_ERR_TIMED_OUT,
                f"the work ends, because {len(self._hung)} handlers have not returned after their time limit; "
                f"the last runs the job at {_place(running.job)}",
            )
