"""Logs a store's warnings. That takes a thread of its own, because a logging handler may itself wait for the store."""

import logging
import traceback
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from ._gevent import start_daemon
from ._wakeup import Wakeup

# Further warnings are dropped while this many wait for the logger.
_PENDING_MAX = 1000

_CONTROL_ESCAPES = {code: f"\\u{code:04x}" for code in (*range(0x20), *range(0x7F, 0xA0))}

logger = logging.getLogger("klog")


def log_warning(message: str, failure: BaseException | None = None) -> None:
    """Escapes control characters, so that a job's text can neither steer a terminal nor add a line to a log."""
    logger.warning("%s", message.translate(_CONTROL_ESCAPES), exc_info=failure)


class Claim:
    """A thread's wait for a warning that it logs itself."""

    def __init__(self) -> None:
        self.message: str | None = None
        self.arrival = Wakeup()


class Warnings:
    def __init__(self) -> None:
        self._pending: deque[str] = deque()
        # With the text by which each knows its warning.
        self._claims: dict[Claim, str] = {}
        # None until the thread starts.
        self._wakeup: Wakeup | None = None
        self._is_stopped = False

    def add(self, message: str) -> None:
        if len(self._pending) < _PENDING_MAX:
            self._pending.append(message)
        if self._wakeup:
            self._wakeup.wake()
            return
        wakeup = self._wakeup = Wakeup()
        try:
            start_daemon(lambda: self._log(wakeup), "klog-warnings")
        except RuntimeError:
            # If no thread can start, the next warning tries again, and the close logs what is left.
            self._wakeup = None

    def take_pending(self) -> Iterator[str]:
        with suppress(IndexError):
            while True:
                yield self._pending.popleft()

    def _log(self, wakeup: Wakeup) -> None:
        while True:
            is_last = self._is_stopped
            for message in self.take_pending():
                try:
                    log_warning(message)
                except Exception:
                    traceback.print_exc()
            if is_last:
                return
            wakeup.wait()

    @contextmanager
    def claim(self, text: str) -> Iterator[Claim]:
        """The claim gets the next warning with this text, instead of the logger."""
        claim = Claim()
        try:
            self._claims[claim] = text
            yield claim
        finally:
            self._claims.pop(claim, None)

    def hand_over(self, message: str) -> bool:
        """Returns whether a claim has taken the warning."""
        for claim, text in self._claims.copy().items():
            if text in message and self._claims.pop(claim, None) is not None:
                claim.message = message
                claim.arrival.wake()
                return True
        return False

    def stop(self) -> None:
        self._is_stopped = True
        if wakeup := self._wakeup:
            wakeup.wake()

    def abandon(self) -> None:
        """A forked child leaves the pending warnings to its parent."""
        self._pending.clear()
        self._wakeup = None
