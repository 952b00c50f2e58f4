"""Waiting for records and space.

Calls do not wait in the library, where neither Ctrl-C nor asyncio could end them. They raise WouldBlock, and are
repeated after an event. One thread for each store takes the events and wakes the waiters. Another logs the warnings,
because a logging handler may itself wait for the store.

The waiters of one subscription form a line. An event wakes only the first, and each wakes the next when it leaves.
"""

import io
import logging
import math
import os
import select
import threading
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from queue import Empty, SimpleQueue
from typing import NamedTuple, TypeVar

from . import _text
from ._clock import monotonic
from ._errors import Error, TimedOutError, WouldBlock, check
from ._native import ffi, lib

T = TypeVar("T")

# The subject of a wait is a topic's name, the id of a wait for a key, or SPACE.
Subject = str | int
SPACE = ""

# Further warnings are dropped while this many wait for the logger.
_WARNINGS_MAX = 1000

logger = logging.getLogger("klog")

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
        self._warnings: SimpleQueue[str | None] = SimpleQueue()
        # The queues of the threads that log a warning themselves, with the text by which each knows it.
        self._claims: dict[SimpleQueue[str], str] = {}
        self._has_logging_thread = False
        self.flush()
        descriptor = ffi.new("int32_t *")
        check(lib.klog_store_fd, [store], descriptor)
        # The store closes its own descriptor, possibly while the thread polls.
        self._ready = io.FileIO(os.dup(descriptor[0]))
        self._stopped, self._stop = map(io.FileIO, os.pipe(), "rw")
        threading.Thread(target=self._run, name="klog-events", daemon=True).start()

    def _run(self) -> None:
        # After an error, each waiter learns the cause from its own call.
        with self._ready, self._stopped, suppress(Error):
            poll = select.poll()
            poll.register(self._ready, select.POLLIN)
            poll.register(self._stopped, select.POLLIN)
            while poll.poll():
                self._dispatch(self._queue_warning)
        self.wake()

    def _log_warnings(self) -> None:
        while (message := self._warnings.get()) is not None:
            try:
                logger.warning("%s", message)
            except Exception:
                traceback.print_exc()

    def flush(self) -> None:
        """Logs the pending warnings on this thread. Call it before `stop`."""
        pending: list[str | None] = []
        with suppress(Empty):
            while True:
                pending.append(self._warnings.get_nowait())
        self._dispatch(pending.append)
        for message in pending:
            logger.warning("%s", message)

    def _queue_warning(self, message: str) -> None:
        if self._warnings.qsize() < _WARNINGS_MAX:
            self._warnings.put(message)
        if not self._has_logging_thread:
            # If no thread can start, the next warning tries again, and the close logs what is left.
            with suppress(RuntimeError):
                threading.Thread(target=self._log_warnings, name="klog-warnings", daemon=True).start()
                self._has_logging_thread = True

    def _dispatch(self, warn: Callable[[str], None]) -> None:
        with suppress(TimedOutError):
            while True:
                for line in _text.lines(_text.fetch(lib.klog_store_events, [self._store], 0)):
                    match line:
                        case ["warning", message, *_] if not self._hand_over(message):
                            warn(message)
                        case ["records", topic, *_]:
                            self.wake(topic)
                        case ["key", wait_id, *_] if waiter := self._key_waiters.get(int(wait_id)):
                            waiter()
                        case ["space", *_]:
                            self.wake(SPACE)

    @contextmanager
    def claim_warning(self, text: str) -> Iterator[SimpleQueue[str]]:
        """Yields a queue that gets the next warning with this text, instead of the logger."""
        claimed: SimpleQueue[str] = SimpleQueue()
        try:
            self._claims[claimed] = text
            yield claimed
        finally:
            self._claims.pop(claimed, None)

    def _hand_over(self, message: str) -> bool:
        for claimed, text in self._claims.copy().items():
            if text in message and self._claims.pop(claimed, None) is not None:
                claimed.put(message)
                return True
        return False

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
            woken: SimpleQueue[None] = SimpleQueue()
        schedule = tries(subject, timeout_ms)
        # A signal handler may keep the main thread from waking the next in line.
        shared = None if threading.current_thread() is threading.main_thread() else line
        with self.watch(subject, lambda: woken.put(None) if woken.empty() else None, shared):
            while True:
                limit, pause = next(schedule)
                with suppress(WouldBlock):
                    return attempt(limit)
                with suppress(Empty):
                    woken.get(timeout=pause)

    def stop(self) -> None:
        """Ends the threads and the waits, after the store has closed."""
        self._stop.close()
        self._warnings.put(None)
        self.wake()

    def abandon(self) -> None:
        """Releases the descriptors in a forked child, which has neither the thread nor the waiters."""
        self._waiters.clear()
        self._key_waiters.clear()
        self._warnings = SimpleQueue()
        for file in self._ready, self._stopped, self._stop:
            file.close()
