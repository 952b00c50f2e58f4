"""The loop around a handler."""

import threading
from collections.abc import Callable
from concurrent.futures import wait
from contextlib import closing, suppress
from itertools import count
from typing import Generic, Protocol

from . import _arguments
from ._background import Background
from ._calls import Token
from ._clock import monotonic
from ._errors import Cancelled, EndError, TimedOutError
from ._events import SPACE, work_is_stopping
from ._gevent import let_greenlets_run, threads_are_greenlets
from ._inquirer import Inquirer
from ._outcomes import HUNG_AFTER_SECONDS, Outcome, Outcomes
from ._records import Message, enter_handler, leave_handler
from ._running import CHECK_SECONDS, RunningJob, check_all, running_job, spare_attempts
from ._subscription import M, Receiver
from ._wakeup import Wakeup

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
    enter_handler(job)
    try:
        return Outcome(result=handler(job))
    except BaseException as failure:
        return Outcome(failure=failure)
    finally:
        leave_handler(job)


class _Worker:
    """A thread that receives jobs and runs the handler."""

    def __init__(self, name: str, work: "Callable[[_Worker], None]") -> None:
        self.thread = threading.Thread(target=work, args=[self], name=name, daemon=True)
        self.running: RunningJob | None = None
        self.is_replaced = False
        self.has_ended = False


class _Crew:
    """The workers of one call. The calling thread only supervises them, so that Ctrl-C interrupts no handler."""

    def __init__(
        self, receiver: Receiver[Message], handler: Callable[[Message], object], size: int, stop: Flag | None
    ) -> None:
        self._receiver = receiver
        self._handler = handler
        self._size = size
        self._jobs = Jobs(receiver, stop)
        self._outcomes = Outcomes(size, self._jobs.is_stopping)
        # Waiting on the caller's event could deadlock with a signal handler that sets it, so it is polled.
        self._poll_seconds = CHECK_SECONDS if stop is None and receiver.time_limit is None else _STOP_POLL_SECONDS
        self._workers: list[_Worker] = []
        self._numbers = count()
        self._failures: list[BaseException] = []
        self._ended = Wakeup()
        self._checked = monotonic()
        self._inquirer = Inquirer()
        # The replaced workers whose successors have not started.
        self._vacancies = 0

    def close(self) -> None:
        self._inquirer.close()

    def run(self) -> None:
        try:
            for _ in range(self._size):
                self._start_worker()
            while not (self._jobs.is_stopping() or any(worker.has_ended for worker in self._workers)):
                self._supervise()
        finally:
            self._jobs.stop()
            while not all(worker.has_ended or worker.is_replaced for worker in self._workers):
                self._supervise()
        for worker in self._workers:
            if worker.has_ended:
                worker.thread.join()
        if self._failures:
            raise self._failures[0]

    def _start_worker(self) -> None:
        worker = _Worker(f"klog-worker-{next(self._numbers)}", self._work)
        try:
            worker.thread.start()
        finally:
            # Ctrl-C can interrupt the wait for a thread that has started.
            if worker.thread.ident is not None:
                self._workers.append(worker)

    def _work(self, worker: _Worker) -> None:
        jobs, receiver = self._jobs, self._receiver
        work_is_stopping.set(jobs.is_stopping)
        is_greenlet = threads_are_greenlets()
        job: Message | None = None
        try:
            while job := job or receiver.handle.events.wait(receiver.topic.name, jobs.claim, -1, line=jobs):
                running = worker.running = RunningJob(job, receiver.time_limit)
                running_job.set(running)
                outcome = _handle(self._handler, job)
                worker.running = None
                if not running.settle():
                    return
                ack_and_claim = None if is_greenlet or jobs.is_stopping() else receiver.ack_and_claim
                job = self._outcomes.answer(job, outcome, ack_and_claim)
                if is_greenlet:
                    # It holds no job here, so the others use up no time limit.
                    let_greenlets_run()
        except BaseException as failure:
            self._failures.append(failure)
        worker.has_ended = True
        self._ended.wake()

    def _supervise(self) -> None:
        self._ended.wait(self._poll_seconds)
        if self._inquirer.is_idle:
            self._start_inquiry()
        for worker in self._workers.copy():
            job = worker.running
            # The stop must not wait for an owner that hangs.
            if job and job.is_overdue() and self._jobs.is_stopping():
                job.lose()
            if job and job.lost_at is not None and monotonic() - job.lost_at >= HUNG_AFTER_SECONDS:
                self._replace(worker, job)
        # If no thread can start, the next round tries again.
        with suppress(RuntimeError):
            while self._vacancies and not self._jobs.is_stopping():
                self._start_worker()
                self._vacancies -= 1

    def _start_inquiry(self) -> None:
        running = [job for worker in self._workers if (job := worker.running)]
        to_spare = running if self._receiver.time_limit is not None and self._jobs.is_stopping() else []
        is_due = monotonic() - self._checked >= CHECK_SECONDS
        doubtful = [job for job in running if job.is_doubtful() and (is_due or job.is_overdue())]
        if is_due:
            self._checked = monotonic()

        def inquire() -> None:
            spare_attempts(to_spare)
            check_all(doubtful)

        if to_spare or doubtful:
            self._inquirer.submit(inquire)

    def _replace(self, worker: _Worker, running: RunningJob) -> None:
        worker.is_replaced = running.settle()
        if not worker.is_replaced:
            return
        self._workers.remove(worker)
        try:
            self._outcomes.abandon(running, lambda: not worker.thread.is_alive())
        except TimedOutError as failure:
            self._failures.append(failure)
            self._jobs.stop()
        self._vacancies += 1


def run(
    subscribe: Callable[[_arguments.Duration | None], Receiver[Message]],
    handler: Callable[[Message], object],
    workers: int,
    stop: Flag | None,
) -> None:
    """`subscribe` takes a timeout."""
    receiver = subscribe(None) if stop is None else _result_unless_stopped(Background(subscribe, None), stop)
    if receiver:
        with closing(receiver), closing(_Crew(receiver, handler, workers, stop)) as crew:
            crew.run()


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
