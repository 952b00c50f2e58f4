"""Long calls, which get a thread so that they delay no signal handler and no executor: open, backup and verify."""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Generic, TypeVar

from ._arguments import Duration
from ._calls import Token

T = TypeVar("T")


class Background(Generic[T]):
    """Runs `function` with the timeout."""

    def __init__(self, function: Callable[[Duration | None], T], timeout: Duration | None) -> None:
        self._token = Token()
        self.future: Future[T] = Future()
        self.future.set_running_or_notify_cancel()
        threading.Thread(target=self._run, args=[function, timeout], name="klog-call", daemon=True).start()

    def _run(self, function: Callable[[Duration | None], T], timeout: Duration | None) -> None:
        try:
            self.future.set_result(self._token.run(function, timeout))
        except BaseException as failure:
            self.future.set_exception(failure)

    def cancel(self) -> None:
        """Has no effect after the call has ended."""
        self._token.cancel()

    def result(self) -> T:
        try:
            return self.future.result()
        finally:
            self.cancel()
