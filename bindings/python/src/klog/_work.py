"""The loop around a handler."""

import inspect
import threading
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import closing
from queue import Empty, SimpleQueue
from typing import Generic, Protocol

from . import _arguments
from ._background import Background
from ._calls import Token
from ._errors import Cancelled, EndError, FullError, NotHeldError
from ._events import SPACE, logger, work_is_stopping
from ._native import lib
from ._records import Message, StoredRecord
from ._subscription import M, Receiver

_FULL_DELAY_SECONDS = 0.1
_STOP_POLL_SECONDS = 0.05


class Flag(Protocol):
    """An Event of threading, multiprocessing or asyncio."""

    def is_set(self) -> bool: ...


def check_arguments(handler: object, workers: int) -> None:
    if not callable(handler):
        raise TypeError(f"handler must be callable, not {type(handler).__name__}")
    if not _arguments.positive(workers, "workers"):
        raise TypeError("workers must be int, not None")


def require_finished(result: object) -> None:
    """Refuses the result of a function whose body has not run, or continues elsewhere."""
    if inspect.iscoroutine(result) or inspect.isgenerator(result):
        result.close()
    elif isinstance(result, Future) or inspect.isawaitable(result):
        raise TypeError(f"the function returned {result!r}, which may be unfinished; wait for its result")
    elif not inspect.isasyncgen(result):
        return
    raise TypeError(f"the function returned {result!r} instead of running; async functions need klog.aio")


def answer(job: StoredRecord, failure: BaseException | None) -> None:
    """Reports how the handler ended."""
    try:
        if failure is None:
            job._ack()
        elif isinstance(failure, FullError):
            job._nack(lib.KLOG_NACK_POSTPONE, "", _FULL_DELAY_SECONDS)
        else:
            place = job._topic.name, job.partition, job.offset
            logger.warning("%s-%d, offset %d: attempt %d failed", *place, job.attempt, exc_info=failure)
            job._nack(lib.KLOG_NACK_RETRY, f"{type(failure).__name__}: {failure}", 0)
    except NotHeldError:
        pass  # The handler has answered, or its time limit has passed.


class Jobs(Generic[M]):
    """The records for the workers of one call."""

    def __init__(self, receiver: Receiver[M], stop: Flag | None) -> None:
        self._receiver = receiver
        self._stop = stop
        self._is_stopped = False
        self._claims = Token()

    def is_stopping(self) -> bool:
        return self._is_stopped or (self._stop is not None and self._stop.is_set())

    def claim(self, timeout_ms: int) -> M | None:
        """Returns None when the worker should end."""
        try:
            return None if self.is_stopping() else self._claims.run(self._receiver.claim, timeout_ms)
        except (EndError, Cancelled):
            return None

    def stop(self) -> None:
        self._is_stopped = True
        self._claims.cancel()
        self._receiver.handle.events.wake(self._receiver.topic.name)
        self._receiver.handle.events.wake(SPACE)


def _handle(handler: Callable[[Message], object], job: Message) -> None:
    try:
        result = handler(job)
    except Exception as failure:
        answer(job, failure)
    else:
        if result is not None:
            require_finished(result)
        answer(job, None)


def run(
    subscribe: Callable[[_arguments.Duration | None], Receiver[Message]],
    handler: Callable[[Message], object],
    workers: int,
    stop: Flag | None,
) -> None:
    """`subscribe` takes a timeout."""
    receiver = subscribe(None) if stop is None else _result_unless_stopped(Background(subscribe, None), stop)
    if receiver:
        with closing(receiver):
            _supervise(receiver, handler, workers, stop)


def _result_unless_stopped(call: Background[Receiver[Message]], stop: Flag) -> Receiver[Message] | None:
    try:
        while not wait([call.future], _STOP_POLL_SECONDS).done:
            if stop.is_set():
                call.cancel()
        return call.result()
    except Cancelled:
        return None
    finally:
        call.cancel()


def _supervise(
    receiver: Receiver[Message], handler: Callable[[Message], object], workers: int, stop: Flag | None
) -> None:
    """The calling thread only supervises, so that Ctrl-C interrupts no handler."""
    jobs = Jobs(receiver, stop)
    failures: list[BaseException] = []
    ended: SimpleQueue[None] = SimpleQueue()

    def work() -> None:
        work_is_stopping.set(jobs.is_stopping)
        try:
            while job := receiver.handle.events.wait(receiver.topic.name, jobs.claim, -1):
                _handle(handler, job)
        except BaseException as failure:
            failures.append(failure)
        ended.put(None)

    threads = [threading.Thread(target=work, name=f"klog-worker-{n}", daemon=True) for n in range(workers)]
    try:
        for thread in threads:
            thread.start()
        # Waiting on the caller's event could deadlock with a signal handler that sets it.
        while not jobs.is_stopping():
            try:
                ended.get(timeout=None if stop is None else _STOP_POLL_SECONDS)
            except Empty:
                continue
            break
    finally:
        jobs.stop()
        for thread in threads:
            if thread.is_alive():
                thread.join()
    if failures:
        raise failures[0]
