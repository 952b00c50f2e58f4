"""Runs jobs as asyncio tasks. Usage: tasks.py DIR"""

import asyncio
import sys

import klog.aio


async def deliver(job: klog.aio.Message) -> None:
    await asyncio.sleep(0.01)
    print("delivered", job.value)


async def main() -> None:
    async with klog.aio.open(sys.argv[1]) as store:
        jobs = await store.topic("jobs", klog.QUEUE)
        await jobs.send("alice@example.com")
        await jobs.work("mail", deliver, workers=100, stop_at_end=True)


asyncio.run(main())
