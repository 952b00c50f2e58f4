"""Waiting for records and space.

Calls do not wait in the library, where neither Ctrl-C nor asyncio could end them. They raise WouldBlock, and are
repeated after an event. One thread for each store takes the events and wakes the waiters.

The waiters of one subscription form a line. An event wakes only the first, and each wakes the next when it leaves.
"""

import io
import math
import os
import select
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import NamedTuple, TypeVar

from . import _text
from ._clock import monotonic
from ._errors import Error, TimedOutError, WouldBlock, check
from ._gevent import start_daemon
from ._native import ffi, lib
from ._wakeup import Wakeup
from ._warnings import Warnings, log_warning

T = TypeVar("T")

# The subject of a wait is a topic's name, the id of a wait for a key, or SPACE.
Subject = str | int
SPACE = ""

# Set only in a handler. Returns whether its workers are stopping.
work_is_stopping: ContextVar[Callable[[], bool] | None] = ContextVar("work_is_stopping", default=None)
# The klog_delivery of the record whose output the writes are. Set in a handler, and by `Message.handling`.
handled_delivery: ContextVar[bytes | None] = ContextVar("handled_delivery", default=None)


def left_ms(timeout_ms: int, started: float) -> int:
    """Returns the rest of a timeout that began at a monotonic time: at least 1, as 0 gives the owner 30 seconds."""
    return timeout_ms if timeout_ms <= 0 else max(1, timeout_ms - int((monotonic() - started) * 1000))


def tries(subject: Subject, timeout_ms: int) -> Iterator[tuple[int, float]]:
    """Yields the timeout for each try of a call, and the longest wait after it in seconds.

    A try gets the rest of the timeout, which also limits the wait for another process's answer. After the deadline it
    gets 1, so that the library reports what the call was waiting for. A handler's wait for space also ends when its
    work stops.
    """
    started = monotonic()
    deadline = math.inf if timeout_ms < 0 else started + timeout_ms / 1000
    is_stopping = work_is_stopping.get() if subject == SPACE else None
    while True:
        left = 0 if is_stopping and is_stopping() else deadline - monotonic()
        yield (left_ms(timeout_ms, started), min(left, 3600)) if left > 0 else (1 if timeout_ms else 0, 0)


class _Wait(NamedTuple):
    subject: str
    line: object


class Events:
    """Takes no lock, because a signal handler or a finalizer may close the store at any point."""

    def __init__(self, store: int) -> None:
        self._store = store
        self._waiters: dict[Callable[[], object], _Wait] = {}
        # These are apart, so that no event searches through thousands of them.
        self._key_waiters: dict[int, Callable[[], object]] = {}
        self.warnings = Warnings()
        self.flush()
        descriptor = ffi.new("int32_t *")
        check(lib.klog_store_fd, [store], descriptor)
        # The store closes its own descriptor, possibly while the thread polls.
        self._ready = io.FileIO(os.dup(descriptor[0]))
        self._stopped, self._stop = map(io.FileIO, os.pipe(), "rw")
        self._greenlet = start_daemon(self._run, "klog-events")

    def _run(self) -> None:
        # After an error, each waiter learns the cause from its own call.
        with self._ready, self._stopped, suppress(Error):
            while self._poll():
                self._dispatch(self.warnings.add)
        self.wake()

    def _poll(self) -> bool:
        # After a late patch by gevent, the greenlets of this thread run only in the patched poll.
        poll = select.poll()
        poll.register(self._ready, select.POLLIN)
        poll.register(self._stopped, select.POLLIN)
        return bool(poll.poll())

    def flush(self) -> None:
        """Logs the pending warnings on this thread. Call it before `stop`."""
        pending = list(self.warnings.take_pending())
        self._dispatch(pending.append)
        for message in pending:
            log_warning(message)

    def _dispatch(self, warn: Callable[[str], None]) -> None:
        with suppress(TimedOutError):
            while True:
                for line in _text.lines(_text.fetch(lib.klog_store_events, [self._store], 0)):
                    match line:
                        case ["warning", message, *_] if not self.warnings.hand_over(message):
                            warn(message)
                        case ["records", topic, *_]:
                            self.wake(topic)
                        case ["key", wait_id, *_] if waiter := self._key_waiters.get(int(wait_id)):
                            waiter()
                        case ["space", *_]:
                            self.wake(SPACE)

    def wake(self, subject: str | None = None) -> None:
        woken: set[object] = set()
        for waiter, wait in self._waiters.copy().items():
            if subject is None or (subject == wait.subject and wait.line not in woken):
                woken.add(wait.line)
                waiter()
        if subject is None:
            for waiter in self._key_waiters.copy().values():
                waiter()

    @contextmanager
    def watch(self, subject: Subject, waiter: Callable[[], object], line: object = None) -> Iterator[None]:
        """Enter this before the call: its event may come before it returns. The calls of a `line` must be alike."""
        try:
            if isinstance(subject, int):
                self._key_waiters[subject] = waiter
            else:
                self._waiters[waiter] = _Wait(subject, waiter if line is None else line)
            yield
        finally:
            if isinstance(subject, int):
                self._key_waiters.pop(subject, None)
            self._waiters.pop(waiter, None)
            if line is not None:
                self._wake_first(line)

    def _wake_first(self, line: object) -> None:
        for waiter, wait in self._waiters.copy().items():
            if wait.line == line:
                waiter()
                return

    def wait(self, subject: Subject, attempt: Callable[[int], T], timeout_ms: int, line: object = None) -> T:
        """Repeats `attempt` until it does not raise WouldBlock."""
        try:
            return attempt(timeout_ms)
        except WouldBlock:
            wakeup = Wakeup()
        schedule = tries(subject, timeout_ms)
        # A signal handler may keep the main thread from waking the next in line.
        shared = None if threading.current_thread() is threading.main_thread() else line
        with self.watch(subject, wakeup.wake, shared):
            while True:
                limit, pause = next(schedule)
                with suppress(WouldBlock):
                    return attempt(limit)
                wakeup.wait(pause)

    def stop(self) -> None:
        """Ends the threads and the waits, after the store has closed."""
        self._stop.close()
        self.warnings.stop()
        self.wake()

    def abandon(self) -> None:
        """Releases the descriptors in a forked child, which has neither the thread nor the waiters."""
        self._waiters.clear()
        self._key_waiters.clear()
        self.warnings.abandon()
        self._stop.close()
        if self._greenlet is None:
            self._close_polled()
        else:
            # gevent aborts the process if a descriptor closes while a greenlet polls it.
            self._greenlet.rawlink(lambda _: self._close_polled())
            self._greenlet.kill(block=False)

    def _close_polled(self) -> None:
        self._ready.close()
        self._stopped.close()
