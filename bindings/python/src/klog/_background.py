"""Long calls, which run on a thread so that Ctrl-C and asyncio can cancel them: open, backup and verify."""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, Generic, TypeVar

from ._arguments import Duration, timeout_ms
from ._errors import check
from ._native import ffi, lib

T = TypeVar("T")


class Background(Generic[T]):
    """Runs `function` with a klog_call."""

    def __init__(self, function: Callable[[Any], T], timeout: Duration | None) -> None:
        self._call = ffi.new("klog_call *", [timeout_ms(timeout)])
        check(lib.klog_cancel_create, ffi.addressof(self._call, "cancel"))
        self.future: Future[T] = Future()
        self.future.set_running_or_notify_cancel()
        threading.Thread(target=self._run, args=[function], name="klog-call", daemon=True).start()

    def _run(self, function: Callable[[Any], T]) -> None:
        try:
            self.future.set_result(function(self._call))
        except BaseException as failure:
            self.future.set_exception(failure)
        finally:
            lib.klog_cancel_close(self._call.cancel)

    def cancel(self) -> None:
        """Has no effect after the call has ended."""
        lib.klog_cancel_fire(self._call.cancel)

    def result(self) -> T:
        try:
            return self.future.result()
        finally:
            self.cancel()
