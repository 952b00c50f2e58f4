"""An exception that leaves a worker's receive loop costs the job an attempt, so that the job cannot end every run."""

import asyncio
from contextlib import suppress

from . import _arguments
from ._calls import request
from ._errors import Cancelled, EndError, Error, FullError, TimedOutError
from ._native import ffi, lib
from ._outcomes import causes, describe

_ANSWER_SECONDS = 8
# An orderly stop, or a wait that is not the job's fault.
_FREE = KeyboardInterrupt, GeneratorExit, asyncio.CancelledError, Cancelled, EndError, FullError, TimedOutError


class LastJob:
    """How a loop has ended since its last job. This counts only at the close, as the program may still answer."""

    _delivery: bytes | None = None
    _reason: str | None = None

    def note_received(self, delivery: bytes) -> None:
        self._reason = None
        self._delivery = delivery

    def note_exit(self, failure: object) -> None:
        """Takes the exception with which a block ends, or None."""
        if isinstance(failure, BaseException) and not any(isinstance(cause, _FREE) for cause in causes(failure)):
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
