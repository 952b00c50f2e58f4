"""Calls the owner for the supervisor of `work`. No signal handler could run while the main thread waited for it."""

import threading
from collections.abc import Callable

from ._wakeup import Wakeup


class Inquirer:
    """One thread, which starts with the first inquiry."""

    def __init__(self) -> None:
        self._wakeup = Wakeup()
        self._inquiry: Callable[[], None] | None = None
        self._has_thread = False
        self._is_closed = False

    @property
    def is_idle(self) -> bool:
        return self._inquiry is None

    def submit(self, inquiry: Callable[[], None]) -> None:
        """It must be idle. Drops the inquiry if no thread can start, because the supervisor asks again."""
        if not self._has_thread:
            try:
                threading.Thread(target=self._run, name="klog-supervisor", daemon=True).start()
            except RuntimeError:
                return
            self._has_thread = True
        self._inquiry = inquiry
        self._wakeup.wake()

    def _run(self) -> None:
        while not self._is_closed:
            self._wakeup.wait()
            if inquiry := self._inquiry:
                inquiry()
                self._inquiry = None

    def close(self) -> None:
        self._is_closed = True
        self._wakeup.wake()
