"""The writes of handlers in a full store, with the cases of tests/data/store-writes.txt."""

import asyncio
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress
from contextvars import Context
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from support import LARGE_BLOCK, ROOT, full_queue, until, waiters

import klog
from klog import aio

VALUE = bytes(5_000)
LINES = (ROOT / "tests/data/store-writes.txt").read_text().splitlines()
ROWS = [line.split() for line in LINES if line and not line.startswith("#")]
PLACES = ["sender", "handler", "pool", "loop"]
EXPECTED = {place: {row[0]: row[column] for row in ROWS} for column, place in enumerate(PLACES, 1)}


@pytest.fixture
def filled(path: Path) -> Iterator[klog.Store]:
    with klog.open(path, max_bytes=4 << 20) as store:
        store.topic("jobs", klog.QUEUE, groups=["g"]).send("v")
        store.topic("out", klog.QUEUE, groups=["g"]).send_later("v", delay=3600, id="old")
        for _ in range(3):
            store.topic("backlog", klog.QUEUE, groups=["g"]).send(bytes(200_000))
        state, keys = store.topic("state", klog.TABLE), count()
        for size in 200_000, 20_000, 2_000:
            with suppress(klog.FullError):
                for key in keys:
                    state.send(bytes(size), key=str(key), timeout=0)
        yield store


def write(kind: str, jobs: Any, job: Any) -> Any:
    """With a topic of klog.aio, it returns an awaitable."""
    out, state = (type(jobs)(jobs.store, name) for name in ("out", "state"))

    def update(function: Callable[[Any], object]) -> Callable[[], object]:
        return lambda: jobs.store.update(function, timeout=0)

    writes: dict[str, Callable[[], object]] = {
        "send": lambda: out.send(VALUE, key=kind, timeout=0),
        "send-batch": lambda: out.send_many([klog.Record(VALUE, key=kind)] * 2, timeout=0),
        "send-unique": lambda: out.send_unique(VALUE, key=kind, timeout=0),
        "send-later": lambda: out.send_later(VALUE, key=kind, delay=3600, id=kind, timeout=0),
        "schedule": lambda: out.send_later(VALUE, key=kind, every=3600, id=kind, timeout=0),
        "put": lambda: state.send(VALUE, key=kind, timeout=0),
        "delete": lambda: state.send(None, key="0", timeout=0),
        "cancel-send": lambda: out.cancel_send("old", timeout=0),
        "tx-send": update(lambda tx: tx.send(out, VALUE, key=kind)),
        "tx-send-unique": update(lambda tx: tx.send_unique(out, VALUE, key=kind)),
        "tx-send-later": update(lambda tx: tx.send_later(out, VALUE, key=kind, delay=3600, id=kind)),
        "tx-put": update(lambda tx: tx.send(state, VALUE, key=kind)),
        "tx-send-ack": update(lambda tx: (tx.send(out, VALUE, key=kind), tx.ack(job))),
    }
    return writes[kind]()


@pytest.mark.parametrize("place", PLACES)
def test_each_write_has_the_result_in_its_table(filled: klog.Store, place: str) -> None:
    jobs, results = filled.topic("jobs"), {}

    def run(job: klog.Message) -> None:
        with job.handling():
            pass
        for kind in EXPECTED[place]:
            try:
                with job.handling() if place in ("pool", "loop") else nullcontext():
                    write(kind, jobs, job)
                results[kind] = "ok"
            except klog.FullError:
                results[kind] = "full"

    def run_in_pool(job: klog.Message) -> None:
        with ThreadPoolExecutor(1) as pool:
            pool.submit(run, job).result()

    if place in ("handler", "pool"):
        jobs.work("g", run if place == "handler" else run_in_pool, attempts=1, stop_at_end=True)
    else:
        with jobs.subscribe("g", work=True) as subscription:
            run(subscription.receive())
    assert results == EXPECTED[place]


@pytest.mark.parametrize("place", PLACES)
def test_each_write_of_a_task_has_that_result(filled: klog.Store, place: str) -> None:
    jobs, results = aio.Topic(aio.Store(filled), "jobs"), {}

    async def run(job: aio.Message) -> None:
        with job.handling():
            pass
        for kind in EXPECTED[place]:
            try:
                with job.handling() if place in ("pool", "loop") else nullcontext():
                    await write(kind, jobs, job)
                results[kind] = "ok"
            except klog.FullError:
                results[kind] = "full"

    async def run_in_unrelated_task(job: aio.Message) -> None:
        await Context().run(asyncio.create_task, run(job))

    async def main() -> None:
        if place in ("handler", "pool"):
            await jobs.work("g", run if place == "handler" else run_in_unrelated_task, attempts=1, stop_at_end=True)
        else:
            async with jobs.subscribe("g", work=True) as subscription:
                await run(await subscription.receive())

    asyncio.run(main())
    assert results == EXPECTED[place]


def test_a_time_limit_during_the_commit_of_a_task_costs_no_attempt(store: klog.Store) -> None:
    tasks, attempts = aio.Store(store), []
    full, jobs = full_queue(store), store.topic("jobs", klog.QUEUE)
    ends = full.end_offsets()
    jobs.send("v")

    async def send(tx: aio.Transaction) -> None:
        tx.send(aio.Topic(tasks, full.name), LARGE_BLOCK)

    async def handle(job: aio.Message) -> None:
        attempts.append(job.attempt)
        if len(attempts) == 1:
            await tasks.update(send)

    asyncio.run(aio.Topic(tasks, "jobs").work("g", handle, attempts=1, time_limit=1, stop_at_end=True))
    assert attempts == [1, 1]
    assert full.end_offsets() == ends
    assert not waiters(store)
    assert not jobs.list_jobs("g").jobs


def test_the_stop_ends_a_marked_wait_in_a_pool(store: klog.Store) -> None:
    full, jobs, stop = full_queue(store), store.topic("jobs", klog.QUEUE), threading.Event()
    jobs.send("v")

    def send(job: klog.Message) -> None:
        with job.handling():
            full.send(LARGE_BLOCK)

    def handle(job: klog.Message) -> None:
        with ThreadPoolExecutor(1) as pool:
            sending = pool.submit(send, job)
            until(lambda: waiters(store))
            stop.set()
            sending.result()

    jobs.work("g", handle, stop=stop)
    assert [job.attempts for job in jobs.list_jobs("g").jobs] == [0]
