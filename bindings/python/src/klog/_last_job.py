"""An exception that leaves a worker's receive loop costs the job an attempt, so that the job cannot end every run."""

from contextlib import suppress

from . import _arguments
from ._calls import request
from ._errors import Cancelled, EndError, Error, FullError, TimedOutError
from ._native import ffi, lib
from ._outcomes import causes, describe, is_task_cancellation

_ANSWER_SECONDS = 8
_FREE = KeyboardInterrupt, GeneratorExit, Cancelled, EndError, FullError, TimedOutError


def _is_free(failure: BaseException) -> bool:
    """Whether it is an orderly stop, or a wait that is not the job's fault."""
    return isinstance(failure, _FREE) or is_task_cancellation(failure)


class LastJob:
    """How a loop has ended since its last job. This counts only at the close, as the program may still answer."""

    _delivery: bytes | None = None
    _reason: str | None = None

    def note_received(self, delivery: bytes) -> None:
        self._reason = None
        self._delivery = delivery

    def note_exit(self, failure: object) -> None:
        """Takes the exception with which a block ends, or None."""
        if isinstance(failure, BaseException) and not any(map(_is_free, causes(failure))):
            self._reason = describe(failure)

    def settle(self, store: object) -> None:
        """Must precede the close of the subscription or its store."""
        delivery, self._delivery = self._delivery, None
        if delivery is None or self._reason is None:
            return
        token = ffi.from_buffer("klog_delivery *", delivery)
        reason = _arguments.text(self._reason, "reason")
        # After a failure the close refunds the attempt.
        with suppress(Error):
            request(lib.klog_store_nack, store, token, lib.KLOG_NACK_ABANDON, 0, *reason, timeout=_ANSWER_SECONDS)


def raised(exit_arguments: tuple[object, ...]) -> object:
    """The exception among the arguments of `__exit__`, or None."""
    return exit_arguments[1] if len(exit_arguments) > 1 else None
