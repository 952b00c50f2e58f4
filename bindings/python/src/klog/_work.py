"""The loop around a handler."""

import threading
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import closing
from contextvars import copy_context
from queue import Empty, SimpleQueue
from typing import Generic, Protocol

from . import _arguments
from ._background import Background
from ._calls import Token
from ._errors import Cancelled, EndError
from ._events import SPACE, work_is_stopping
from ._outcomes import HUNG_AFTER_SECONDS, Outcome, Outcomes
from ._records import Message
from ._subscription import M, Receiver

_STOP_POLL_SECONDS = 0.05


class Flag(Protocol):
    """An Event of threading, multiprocessing or asyncio."""

    def is_set(self) -> bool: ...


def check_arguments(handler: object, workers: int) -> None:
    if not callable(handler):
        raise TypeError(f"handler must be callable, not {type(handler).__name__}")
    if not _arguments.positive(workers, "workers"):
        raise TypeError("workers must be int, not None")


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


def _handle(handler: Callable[[Message], object], job: Message) -> Outcome:
    try:
        return Outcome(result=handler(job))
    except BaseException as failure:
        return Outcome(failure=failure)


class _Runner:
    """A thread that runs the handler for one worker, which can thus leave it at a time limit."""

    def __init__(self, handler: Callable[[Message], object]) -> None:
        self._handler = handler
        self._jobs: SimpleQueue[tuple[Message, Future[Outcome]] | None] = SimpleQueue()
        name = threading.current_thread().name + "-handler"
        threading.Thread(target=copy_context().run, args=[self._run], name=name, daemon=True).start()

    def _run(self) -> None:
        for job, outcome in iter(self._jobs.get, None):
            outcome.set_result(_handle(self._handler, job))

    def submit(self, job: Message) -> Future[Outcome]:
        outcome: Future[Outcome] = Future()
        self._jobs.put((job, outcome))
        return outcome

    def close(self) -> None:
        """Lets the thread end after its job."""
        self._jobs.put(None)


def _work(
    next_job: Callable[[], Message | None],
    handler: Callable[[Message], object],
    outcomes: Outcomes,
    time_limit: float | None,
) -> None:
    if time_limit is None:
        while job := next_job():
            outcomes.answer(job, _handle(handler, job))
        return
    runner = _Runner(handler)
    try:
        while job := next_job():
            running = runner.submit(job)
            if wait([running], min(time_limit + HUNG_AFTER_SECONDS, threading.TIMEOUT_MAX)).done:
                outcomes.answer(job, running.result())
            else:
                runner.close()
                outcomes.abandon(job, running.done)
                runner = _Runner(handler)
    finally:
        runner.close()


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
    outcomes = Outcomes(workers, jobs.is_stopping)
    failures: list[BaseException] = []
    ended: SimpleQueue[None] = SimpleQueue()

    def next_job() -> Message | None:
        return receiver.handle.events.wait(receiver.topic.name, jobs.claim, -1, line=jobs)

    def work() -> None:
        work_is_stopping.set(jobs.is_stopping)
        try:
            _work(next_job, handler, outcomes, receiver.time_limit)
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
