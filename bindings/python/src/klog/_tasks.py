"""Waits and workers for asyncio. Each try of a call uses a thread; a wait for records or space uses none."""

import asyncio
import inspect
import threading
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from typing import Any, ParamSpec, TypeVar

from ._background import Background
from ._calls import Token
from ._errors import WouldBlock, error
from ._events import Events, Subject, tries, work_is_stopping
from ._handle import Handle
from ._key_wait import KeyWait
from ._key_wait_threads import REPLY_SECONDS, KeyWaitThreads
from ._native import lib
from ._outcomes import HUNG_AFTER_SECONDS, Outcome, Outcomes
from ._pool import Pool
from ._records import StoredRecord, enter_handler, leave_handler
from ._running import CHECK_SECONDS, OVERDUE_CHECK_SECONDS, RunningJob, check_all, running_job, spare_attempts
from ._subscription import M, Receiver
from ._work import Jobs

T = TypeVar("T")
P = ParamSpec("P")

# How long the library waits for the reply to a call with the timeout 0.
_SINGLE_TRY_SECONDS = 30


def executor_for(handle: Handle, timeout: object) -> Executor | None:
    """Chooses the threads for a call of a subscription. `None` is the loop's executor.

    Without a timeout, such a call waits for as long as the owner hangs, and must not hold up any other kind of call.
    """
    if timeout is not None or not handle.is_usable:
        return None
    executor = handle.executor or Pool(thread_name_prefix="klog-subscriptions")
    handle.executor = executor
    return executor


async def call(function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    return await call_on(None, partial(function, *args, **kwargs))


async def call_on(executor: Executor | None, function: Callable[[], T]) -> T:
    """Like `run_in_executor`, but a cancellation ends the call first, so that it precedes the task's next one."""
    token = Token()
    # Taken by the thread or by the cancellation, whichever comes first.
    start = threading.Lock()

    def run() -> T:
        if not start.acquire(blocking=False):
            raise asyncio.CancelledError
        return token.run(function)

    loop = asyncio.get_running_loop()
    try:
        future = loop.run_in_executor(executor, copy_context().run, run)
    except RuntimeError:
        # The store has closed its executor, and the call reports that.
        future = loop.run_in_executor(None, copy_context().run, run)
    try:
        await asyncio.wait([future])
    except asyncio.CancelledError:
        token.cancel()
        has_started = not start.acquire(blocking=False)
        while has_started and not future.done():
            with suppress(asyncio.CancelledError):
                await asyncio.wait([future])
        # This also keeps asyncio from logging the exception of a call that has ended.
        future.cancel()
        raise
    except BaseException:
        token.cancel()
        raise
    return future.result()


async def close(function: Callable[[], None]) -> None:
    """Closing ends the calls that may occupy every thread of an executor. A cancellation does not stop it."""
    executor = ThreadPoolExecutor(1, "klog-close")
    try:
        closing = asyncio.get_running_loop().run_in_executor(executor, function)
    except RuntimeError:
        # No thread can start.
        return function()
    finally:
        executor.shutdown(wait=False)
    await asyncio.shield(closing)


async def wait(
    events: Events,
    subject: Subject,
    attempt: Callable[[int], T],
    timeout_ms: int,
    executor: Executor | None = None,
    line: object = None,
) -> T:
    """Like `Events.wait`."""
    loop, woken, schedule = asyncio.get_running_loop(), asyncio.Event(), tries(subject, timeout_ms)

    def wake() -> None:
        with suppress(RuntimeError):  # The loop is closed.
            loop.call_soon_threadsafe(woken.set)

    # A task of another loop could not rely on this one to run.
    with events.watch(subject, wake, None if line is None else (line, loop)):
        while True:
            limit, pause = next(schedule)
            woken.clear()
            with suppress(WouldBlock):
                return await call_on(executor, partial(attempt, limit))
            timer = loop.call_later(pause, woken.set)
            try:
                await woken.wait()
            finally:
                timer.cancel()


async def wait_for_key(handle: Handle, key_wait: KeyWait, timeout_ms: int) -> StoredRecord:
    """Like `wait`. If the owner hangs, a try that is queued behind others ends when a running one would."""
    threads = handle.key_wait_threads = handle.key_wait_threads or KeyWaitThreads()
    attempt = partial(threads.run, key_wait.attempt)
    waiting = wait(handle.events, key_wait.id, attempt, timeout_ms, threads.executor)
    if timeout_ms < 0:
        return await waiting
    task = asyncio.create_task(waiting)
    try:
        await asyncio.wait([task], timeout=timeout_ms / 1000 + REPLY_SECONDS if timeout_ms else _SINGLE_TRY_SECONDS)
        while not task.done() and not threads.is_owner_silent():
            await asyncio.wait([task], timeout=REPLY_SECONDS / 2)
    finally:
        if task.cancel():
            await asyncio.wait([task])
    if task.cancelled():
        raise error(lib.KLOG_ERR_TIMED_OUT, "the store's owner has not answered the wait for the key in time")
    return task.result()


async def result(call: Background[T]) -> T:
    try:
        return await asyncio.wrap_future(call.future)
    finally:
        call.cancel()


async def resolve(value: Awaitable[T] | T) -> T:
    return await value if inspect.isawaitable(value) else value


async def unless_stopped(coroutine: Coroutine[Any, Any, T], stop: asyncio.Event) -> T | None:
    task = asyncio.create_task(coroutine)
    stopped = asyncio.create_task(stop.wait())
    try:
        await asyncio.wait([task, stopped], return_when=asyncio.FIRST_COMPLETED)
    finally:
        stopped.cancel()
        if task.cancel():
            await asyncio.wait([task])
    return None if task.cancelled() else task.result()


async def _handle(handler: Callable[[M], object], job: M) -> Outcome:
    enter_handler(job)
    try:
        return Outcome(result=await resolve(handler(job)))
    except GeneratorExit:
        raise
    except BaseException as failure:
        return Outcome(failure=failure)
    finally:
        leave_handler(job)


async def _finish(
    running: asyncio.Task[Outcome],
    revoked: asyncio.Future[None],
    time_limit: float | None,
    await_loss: Callable[[], Coroutine[Any, Any, None]],
) -> Outcome | None:
    """Waits for a handler, and cancels it when its job is lost. Returns None if it hangs.

    The handler has a task of its own, so that a stray cancellation there cannot be mistaken for that of the work.
    """
    try:
        events: list[asyncio.Future[Any]] = [running, revoked]
        done, _ = await asyncio.wait(events, timeout=time_limit, return_when=asyncio.FIRST_COMPLETED)
        if not done:
            timed_out = asyncio.create_task(await_loss())
            try:
                await asyncio.wait([*events, timed_out], return_when=asyncio.FIRST_COMPLETED)
            finally:
                timed_out.cancel()
        if running.cancel():
            await asyncio.wait([running], timeout=HUNG_AFTER_SECONDS)
    except asyncio.CancelledError:
        running.cancel()
        await asyncio.wait([running], timeout=None if time_limit is None else HUNG_AFTER_SECONDS)
        raise
    if running.cancelled():
        return Outcome(failure=asyncio.CancelledError())
    return running.result() if running.done() else None


async def _watch(active: dict[RunningJob, asyncio.Future[None]], executor: Executor | None) -> None:
    """Completes the future of each job that is revoked."""
    while True:
        await asyncio.sleep(CHECK_SECONDS)
        if doubtful := [running for running in active if running.is_doubtful() and not running.is_overdue()]:
            await call_on(executor, partial(check_all, doubtful))
        for running in doubtful:
            if running.lost_at is not None and running in active and not active[running].done():
                active[running].set_result(None)


async def _await_loss(running: RunningJob, executor: Executor | None, jobs: Jobs[M]) -> None:
    """Asks about an overdue job until it is lost. The stop must not wait for an owner that hangs."""
    while running.lost_at is None and not jobs.is_stopping():
        await call_on(executor, partial(check_all, [running]))
        if running.lost_at is None:
            await asyncio.sleep(OVERDUE_CHECK_SECONDS)


async def run(receiver: Receiver[M], handler: Callable[[M], object], workers: int, stop: asyncio.Event) -> None:
    jobs = Jobs(receiver, stop)
    outcomes = Outcomes(workers, jobs.is_stopping)
    executor = executor_for(receiver.handle, None)
    active: dict[RunningJob, asyncio.Future[None]] = {}

    def answer_and_claim(job: M, outcome: Outcome) -> M | None:
        """Saves a trip to a thread, which takes longer than both calls. Unlike `ack_and_claim`, it can be cancelled."""
        outcomes.answer(job, outcome)
        with suppress(WouldBlock):
            return jobs.claim(-1)
        return None

    async def work() -> None:
        # A task that a handler starts inherits this, and may outlive the work.
        work_is_stopping.set(lambda: jobs.is_stopping() and not all(task.done() for task in tasks))
        events = receiver.handle.events
        ready: M | None = None
        while job := ready or await wait(events, receiver.topic.name, jobs.claim, -1, executor, jobs):
            ready = None
            running = RunningJob(job, receiver.time_limit)
            running_job.set(running)
            active[running] = asyncio.get_running_loop().create_future()
            task = asyncio.create_task(_handle(handler, job))
            await_loss = partial(_await_loss, running, executor, jobs)
            outcome = await _finish(task, active[running], receiver.time_limit, await_loss)
            is_revoked = active.pop(running).done()
            if outcome is None:
                outcomes.abandon(running, task.done)
            elif not (is_revoked and isinstance(outcome.failure, asyncio.CancelledError)):
                ready = await call_on(executor, partial(answer_and_claim, job, outcome))

    stopped = asyncio.create_task(stop.wait())
    watcher = asyncio.create_task(_watch(active, executor))
    tasks = [asyncio.create_task(work()) for _ in range(workers)]
    try:
        await asyncio.wait([stopped, *tasks], return_when=asyncio.FIRST_COMPLETED)
    finally:
        stopped.cancel()
        jobs.stop()
        to_spare = [] if receiver.time_limit is None else list(active)
        sparing = [call_on(executor, partial(spare_attempts, to_spare))] if to_spare else []
        try:
            # A second cancellation reaches the handlers.
            await asyncio.gather(*tasks, *sparing, return_exceptions=True)
        finally:
            watcher.cancel()
        await asyncio.wait([watcher])
    for task in tasks:
        task.result()
