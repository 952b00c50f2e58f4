"""The signal with which one thread or greenlet wakes another."""

from contextlib import suppress

from ._gevent import new_lock


class Wakeup:
    """For one waiter. Any thread, signal handler or finalizer may wake it, also before it waits.

    It is a bare lock, because an Event is not reentrant, and gevent's queues do not work across threads.
    """

    def __init__(self) -> None:
        self._lock = new_lock()
        self._lock.acquire()

    def wake(self) -> None:
        with suppress(RuntimeError):  # It is woken already.
            self._lock.release()

    def wait(self, seconds: float = 3600) -> None:
        """There is always a limit, because gevent takes an endless wait for another thread to be a deadlock."""
        self._lock.acquire(timeout=seconds)
