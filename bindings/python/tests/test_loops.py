"""What the end of a receive loop does to its job, and what a loop's read-ahead may return."""

import asyncio
import subprocess
import sys
import time
from contextlib import closing, suppress

import pytest

import klog
from klog import aio

WORK = {"work": True, "delays": [0], "attempts": 2}


def bare_loop(jobs, failure):
    for _ in jobs.subscribe("mail", **WORK):
        raise failure


def named_loop(jobs, failure):
    worker = jobs.subscribe("mail", **WORK)
    try:
        for _ in worker:
            raise failure
    finally:
        worker.close()


def subscription_block(jobs, failure):
    with jobs.subscribe("mail", **WORK) as worker:
        worker.receive()
        raise failure


def closing_block(jobs, failure):
    with closing(jobs.subscribe("mail", **WORK)) as worker:
        worker.receive()
        raise failure


def store_block(jobs, failure):
    with klog.open(jobs.store.path) as store:
        worker = store.topic(jobs.name).subscribe("mail", **WORK)
        worker.receive()
        raise failure


def in_asyncio(use):
    def run(jobs, failure):
        coroutine = use(aio.Topic(aio.Store(jobs.store), jobs.name).subscribe("mail", **WORK), failure)
        asyncio.run(coroutine)

    return run


@in_asyncio
async def async_loop(opening, failure):
    worker = await opening
    try:
        async for _ in worker:
            raise failure
    finally:
        await worker.close()


@in_asyncio
async def async_block(opening, failure):
    async with opening as worker:
        await worker.receive()
        raise failure


def next_attempt(jobs):
    with jobs.subscribe("mail", **WORK) as worker:
        return worker.receive(timeout=60).attempt


@pytest.mark.parametrize(
    "run", [bare_loop, named_loop, subscription_block, closing_block, store_block, async_loop, async_block]
)
def test_only_a_failure_costs_an_attempt(jobs, run):
    jobs.send("poison")
    for failure, attempt in (KeyboardInterrupt, 1), (asyncio.CancelledError, 1), (SystemExit, 2):
        with pytest.raises(failure):
            run(jobs, failure)
        assert next_attempt(jobs) == attempt
    with pytest.raises(ValueError, match="invalid"):
        run(jobs, ValueError("invalid"))
    (letter,) = jobs.dead_letters("mail").subscribe(stop_at_end=True)
    assert letter.header("klog.error") == b"ValueError: invalid"


def test_a_break_is_free_and_a_program_that_catches_the_exception_can_answer(jobs):
    jobs.send("a")
    for _ in jobs.subscribe("mail", **WORK):
        break
    with jobs.subscribe("mail", **WORK) as worker:
        with suppress(ValueError):
            for job in worker:
                raise ValueError(job.value)
        assert job.attempt == 1
        job.postpone(0)
    assert next_attempt(jobs) == 1


@pytest.mark.parametrize("time_limit", [None, 3600])
@pytest.mark.parametrize("is_healthy_done", [False, True])
def test_an_exception_costs_no_other_job_an_attempt(jobs, is_healthy_done, time_limit):
    jobs.send_many(["poison", "healthy"])
    with suppress(ValueError), jobs.subscribe("mail", time_limit=time_limit, **WORK) as worker:
        poison, healthy = worker.receive(), worker.receive()
        if is_healthy_done:
            healthy.ack()
        int(poison.value)
    attempts = [2] if is_healthy_done else [1, 1]
    with jobs.subscribe("mail", **WORK) as worker:
        assert [worker.receive(timeout=60).attempt for _ in attempts] == attempts


def test_an_exception_that_ends_the_program_costs_an_attempt(jobs):
    jobs.send("poison")
    code = f"""if True:
        import klog
        worker = klog.open({str(jobs.store.path)!r}).topic({jobs.name!r}).subscribe("mail", **{WORK})
        int(worker.receive().value)
    """
    ended = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert "ValueError" in ended.stderr
    assert next_attempt(jobs) == 2


def test_a_reader_returns_no_record_that_has_expired_since_its_last_receive(store):
    events = store.topic("events", klog.HISTORY, max_age=3600)
    expires = time.time() + 1
    events.send("first")
    events.send("old", timestamp_ms=int((expires - 3600) * 1000))
    events.send("last")
    reader = events.subscribe()
    assert reader.receive().value == b"first"
    time.sleep(max(0, expires + 0.01 - time.time()))
    last = reader.receive()
    assert (last.value, last.missed) == (b"last", 1)
