"""Waiting for records and space.

Calls do not wait in the library, where neither Ctrl-C nor asyncio could end them. They raise WouldBlock, and are
repeated after an event. One thread for each store takes the events, logs the warnings and wakes the waiters.
"""

import io
import logging
import math
import os
import select
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from queue import Empty, SimpleQueue
from typing import TypeVar

from . import _text
from ._errors import Error, TimedOutError, WouldBlock, check
from ._native import ffi, lib

T = TypeVar("T")

# The subject of a wait is a topic's name, or this.
SPACE = ""

logger = logging.getLogger("klog")


def left_ms(timeout_ms: int, started: float) -> int:
    """Returns the rest of a timeout that began at a monotonic time."""
    return -1 if timeout_ms < 0 else max(0, timeout_ms - int((time.monotonic() - started) * 1000))


def tries(timeout_ms: int) -> Iterator[tuple[int, float]]:
    """Yields the timeout for each try of a call, and the longest wait after it in seconds.

    A try gets the whole timeout, which also limits the wait for another process's answer. After the deadline it gets 0,
    so that the library reports what the call was waiting for.
    """
    deadline = math.inf if timeout_ms < 0 else time.monotonic() + timeout_ms / 1000
    while True:
        left = deadline - time.monotonic()
        yield (timeout_ms, min(left, 3600)) if left > 0 else (0, 0)


class Events:
    """Takes no lock, because a signal handler or a finalizer may close the store at any point."""

    def __init__(self, store: int) -> None:
        self._store = store
        self._waiters: dict[Callable[[], object], str] = {}
        descriptor = ffi.new("int32_t *")
        check(lib.klog_store_fd, [store], descriptor)
        # The store closes its own descriptor, possibly while the thread polls.
        self._ready = io.FileIO(os.dup(descriptor[0]))
        self._stopped, self._stop = map(io.FileIO, os.pipe(), "rw")
        self.dispatch()
        threading.Thread(target=self._run, name="klog-events", daemon=True).start()

    def _run(self) -> None:
        # After an error, each waiter learns the cause from its own call.
        with self._ready, self._stopped, suppress(Error):
            poll = select.poll()
            poll.register(self._ready, select.POLLIN)
            poll.register(self._stopped, select.POLLIN)
            while poll.poll():
                self.dispatch()
        self.wake()

    def dispatch(self) -> None:
        """Handles the pending events."""
        with suppress(TimedOutError):
            while True:
                for line in _text.lines(_text.fetch(lib.klog_store_events, [self._store], 0)):
                    match line:
                        case ["warning", message, *_]:
                            logger.warning("%s", message)
                        case ["records", topic, *_]:
                            self.wake(topic)
                        case ["space", *_]:
                            self.wake(SPACE)

    def wake(self, subject: str | None = None) -> None:
        for waiter, awaited in self._waiters.copy().items():
            if subject in (None, awaited):
                waiter()

    @contextmanager
    def watch(self, subject: str, waiter: Callable[[], object]) -> Iterator[None]:
        """Enter this before the call: its event may come before it returns."""
        try:
            self._waiters[waiter] = subject
            yield
        finally:
            self._waiters.pop(waiter, None)

    def wait(self, subject: str, attempt: Callable[[int], T], timeout_ms: int) -> T:
        """Repeats `attempt` until it does not raise WouldBlock."""
        try:
            return attempt(timeout_ms)
        except WouldBlock:
            woken: SimpleQueue[None] = SimpleQueue()
        schedule = tries(timeout_ms)
        with self.watch(subject, lambda: woken.put(None) if woken.empty() else None):
            while True:
                limit, pause = next(schedule)
                with suppress(WouldBlock):
                    return attempt(limit)
                with suppress(Empty):
                    woken.get(timeout=pause)

    def stop(self) -> None:
        """Ends the thread and the waits, after the store has closed."""
        self._stop.close()
        self.wake()

    def abandon(self) -> None:
        """Releases the descriptors in a forked child, which has neither the thread nor the waiters."""
        self._waiters.clear()
        for file in self._ready, self._stopped, self._stop:
            file.close()
