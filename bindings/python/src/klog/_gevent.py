"""What differs under gevent, which may patch the standard library before or after klog is imported or a store opened.

So no module may import a lock, a queue or `poll` by name: it would keep the version that blocks every greenlet.
"""

import importlib
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Protocol, cast


class Greenlet(Protocol):
    def kill(self, *, block: bool) -> None: ...

    def rawlink(self, callback: Callable[[object], object]) -> None: ...


class _Thread(threading.Thread):
    def _delete(self) -> None:
        # A patch changes the ids of running threads, and each would then print this error at its end.
        with suppress(KeyError):
            super()._delete()  # type: ignore[misc]


def _is_patched(module: str) -> bool:
    # Another thread may still be importing it.
    is_patched = getattr(sys.modules.get("gevent.monkey"), "is_module_patched", None)
    return bool(is_patched and is_patched(module))


def threads_are_greenlets() -> bool:
    return _is_patched("threading")


def let_greenlets_run() -> None:
    # With 0, gevent would look at its sockets and timers only once in 50 calls.
    sys.modules["gevent"].sleep(1e-6)


def is_gevent_timeout(failure: BaseException) -> bool:
    """It is an ordinary failure, although it is no Exception."""
    return isinstance(failure, getattr(sys.modules.get("gevent.timeout"), "Timeout", ()))


def new_lock() -> threading.Lock:
    """A wait for it lets other greenlets run, even after `patch_all(thread=False)`."""
    if _is_patched("queue"):
        return cast("threading.Lock", importlib.import_module("gevent.thread").allocate_lock())
    return threading.Lock()


def start_daemon(function: Callable[[], None], name: str) -> Greenlet | None:
    """Starts a thread, or returns the greenlet that takes its place. Unlike a thread, that survives a fork."""
    if not threads_are_greenlets():
        _Thread(target=function, name=name, daemon=True).start()
    elif sys.modules["gevent"].get_hub().main_hub:
        return cast(Greenlet, sys.modules["gevent"].spawn(function))
    else:
        # A thread of gevent's pool runs no greenlets between its tasks.
        sys.modules["gevent.monkey"].get_original("_thread", "start_new_thread")(_run_with_hub, (function,))
    return None


def _run_with_hub(function: Callable[[], None]) -> None:
    hub = sys.modules["gevent"].get_hub()
    try:
        function()
    finally:
        hub.destroy(destroy_loop=True)
