"""The loop of `_drain` for asyncio."""

import asyncio
from collections.abc import Awaitable, Callable

from ._drain import acknowledge, fail, next_due
from ._records import marking_writes
from ._subscription import M, Receiver
from ._tasks import call, close, resolve


async def _run_round(receiver: Receiver[M], handler: Callable[[M], object]) -> int:
    count = 0
    while job := await call(next_due, receiver):
        try:
            with marking_writes(job):
                result = await resolve(handler(job))
        except (KeyboardInterrupt, GeneratorExit, asyncio.CancelledError):
            raise
        except BaseException as failure:
            await call(fail, job, failure)
            raise
        await call(acknowledge, job, result)
        count += 1
    return count


async def run(subscribe: Callable[[], Awaitable[Receiver[M]]], handler: Callable[[M], object]) -> int:
    total = 0
    while True:
        receiver = await subscribe()
        try:
            count = await _run_round(receiver, handler)
        finally:
            await close(receiver.close)
        if count == 0:
            return total
        total += count
