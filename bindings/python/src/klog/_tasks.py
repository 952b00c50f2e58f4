"""Waits and workers for asyncio. Each try of a call uses a thread of the loop's executor; a wait uses none."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import ParamSpec, TypeVar

from ._background import Background
from ._calls import Token
from ._errors import WouldBlock
from ._events import Events, tries, work_is_stopping
from ._subscription import M, Receiver
from ._work import Jobs, answer, require_finished

T = TypeVar("T")
P = ParamSpec("P")


async def call(function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Like `asyncio.to_thread`, but a cancellation also frees the thread, for which `asyncio.run` waits."""
    token = Token()
    try:
        return await asyncio.to_thread(token.run, partial(function, *args, **kwargs))
    finally:
        token.cancel()


async def wait(events: Events, subject: str, attempt: Callable[[int], T], timeout_ms: int) -> T:
    """Like `Events.wait`."""
    loop, woken, schedule = asyncio.get_running_loop(), asyncio.Event(), tries(subject, timeout_ms)

    def wake() -> None:
        with suppress(RuntimeError):  # The loop is closed.
            loop.call_soon_threadsafe(woken.set)

    with events.watch(subject, wake):
        while True:
            limit, pause = next(schedule)
            woken.clear()
            with suppress(WouldBlock):
                return await call(attempt, limit)
            timer = loop.call_later(pause, woken.set)
            try:
                await woken.wait()
            finally:
                timer.cancel()


async def result(call: Background[T]) -> T:
    try:
        return await asyncio.wrap_future(call.future)
    finally:
        call.cancel()


async def resolve(value: Awaitable[T] | T) -> T:
    return await value if inspect.isawaitable(value) else value


async def run(receiver: Receiver[M], handler: Callable[[M], object], workers: int, stop: asyncio.Event) -> None:
    jobs = Jobs(receiver, stop)

    async def work() -> None:
        # A task that a handler starts inherits this, and may outlive the work.
        work_is_stopping.set(lambda: jobs.is_stopping() and not all(task.done() for task in tasks))
        while job := await wait(receiver.handle.events, receiver.topic.name, jobs.claim, -1):
            try:
                outcome = await resolve(handler(job))
            except Exception as failure:
                await call(answer, job, failure)
            else:
                require_finished(outcome)
                await call(answer, job, None)

    stopped = asyncio.create_task(stop.wait())
    tasks = [asyncio.create_task(work()) for _ in range(workers)]
    try:
        await asyncio.wait([stopped, *tasks], return_when=asyncio.FIRST_COMPLETED)
    finally:
        stopped.cancel()
        jobs.stop()
        # A second cancellation reaches the handlers.
        await asyncio.gather(*tasks, return_exceptions=True)
    for task in tasks:
        task.result()
