"""The threads on which asyncio makes the tries of its waits for keys.

There may be thousands of waits. With threads of their own, neither a burst of them nor a hanging owner delays other
calls.
"""

from collections.abc import Callable
from typing import TypeVar

from ._clock import monotonic
from ._errors import TimedOutError
from ._pool import Pool

T = TypeVar("T")

# How long the library waits for the owner's reply, even beyond a timeout.
REPLY_SECONDS = 2


class KeyWaitThreads:
    def __init__(self) -> None:
        self.executor = Pool(2, "klog-key-waits")
        # When the first try began since the last one that the owner answered.
        self._silent_since: float | None = None

    def run(self, attempt: Callable[[int], T], limit_ms: int) -> T:
        started = monotonic()
        self._silent_since = self._silent_since or started
        is_answered = True
        try:
            return attempt(limit_ms)
        except TimedOutError:
            # A wait's last try reports its timeout at once.
            is_answered = monotonic() - started < REPLY_SECONDS / 2
            raise
        finally:
            if is_answered:
                self._silent_since = None

    def is_owner_silent(self) -> bool:
        """Tells a hanging owner from a long line of tries, which still moves."""
        since = self._silent_since
        return since is not None and monotonic() - since >= REPLY_SECONDS
