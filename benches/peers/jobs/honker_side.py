"""honker's queue. Its workers are tasks of one event loop."""

import asyncio
import threading
from collections.abc import Callable
from typing import Any

import honker  # type: ignore[import-not-found]

SYNCHRONOUS_FULL = 2


class Queue:
    def __init__(self, mode: str) -> None:
        self._db = honker.open("jobs.db")
        if mode == "synced":
            self._sync_each_commit()
        self._queue = self._db.queue("jobs")

    def _sync_each_commit(self) -> None:
        """honker has no such option, and lends its writer only in a transaction, where SQLite rejects the PRAGMA."""
        with self._db.transaction() as writer:
            writer.execute("ROLLBACK")
            writer.execute(f"PRAGMA synchronous = {SYNCHRONOUS_FULL}")
            writer.execute("BEGIN")
            assert writer.query("PRAGMA synchronous") == [{"synchronous": SYNCHRONOUS_FULL}]

    def send(self, job: object) -> None:
        self._queue.enqueue(job)

    def send_batch(self, jobs: list[object]) -> None:
        with self._db.transaction() as batch:
            for job in jobs:
                self._queue.enqueue(job, tx=batch)

    def work(self, workers: int, handle: Callable[[Any], None], stop: threading.Event) -> None:
        async def worker(name: str) -> None:
            async for job in self._queue.claim(name):
                handle(job.payload)
                job.ack()
                if workers > 1:
                    # A claim yields to the other tasks only if the queue is empty.
                    await asyncio.sleep(0)

        async def until_stopped() -> None:
            tasks = {asyncio.create_task(worker(str(number))) for number in range(workers)}
            while tasks:
                ended, tasks = await asyncio.wait(tasks, timeout=0.1)
                if stop.is_set():
                    # This repeats, because a claim that wakes at the same time can swallow a cancellation.
                    for task in tasks:
                        task.cancel()
                else:
                    for task in ended:
                        task.result()

        asyncio.run(until_stopped())

    def unfinished(self) -> int:
        return int(self._db.query("SELECT count(*) AS jobs FROM _honker_live")[0]["jobs"])

    def close(self) -> None:
        self._db.close()
