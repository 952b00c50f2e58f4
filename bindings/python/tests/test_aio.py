import asyncio
import functools
import inspect
import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from support import BLOCK, LARGE_BLOCK, drain, full_queue, values, waiters

import klog
from klog import aio


def in_loop(test):
    return functools.wraps(test)(lambda **fixtures: asyncio.run(test(**fixtures)))


def test_it_has_the_methods_and_parameters_of_the_blocking_form():
    def shape(item):
        if inspect.isfunction(item):
            return [(p.name, p.kind, p.default) for p in inspect.signature(item).parameters.values()]
        return {name: shape(method) for name, method in inspect.getmembers(item, inspect.isfunction) if name[0] != "_"}

    for name in aio.__all__:
        assert shape(getattr(aio, name)) == shape(getattr(klog, name))


@in_loop
async def test_updates_answers_and_upkeep(path, tmp_path):
    async with aio.open(path) as store:
        jobs, table = await store.topic("jobs", klog.QUEUE), await store.topic("sums", klog.TABLE)
        await jobs.send_many([*map(str, range(20)), "bad"])

        async def add(job, tx):
            total, _ = await asyncio.gather(tx.get(table, "sum"), tx.get(table, "other"))
            tx.send(table, str(int(total or 0) + int(job.value)), key="sum")
            tx.ack(job)

        await jobs.work(
            "g", lambda job: store.update(functools.partial(add, job)), workers=4, attempts=1, stop_at_end=True
        )
        assert await table.get("sum") == (await table.get_record("sum")).value == b"190"
        assert await jobs.requeue("g") == 1
        async with jobs.subscribe("g", work=True, delays=[0]) as subscription:
            await (await subscription.receive()).postpone(0)
            await (await subscription.receive()).retry()
            job = await subscription.receive()
            assert job.attempt == 2
            await job.reject()
        assert [m.value async for m in await jobs.dead_letters("g").subscribe(stop_at_end=True)][-1] == b"bad"
        await jobs.delete_group("g")
        await store.delete_topic("jobs")
        await store.verify()
        await store.backup(tmp_path / "copy")
        assert "sums" in await store.metrics()
    async with await aio.open(tmp_path / "copy") as copy:
        assert (await copy.status()).topics["sums"].kind == klog.TABLE


@in_loop
async def test_waits_hold_no_thread_and_end_at_a_timeout_a_cancellation_or_a_close(store, jobs):
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
    queue, wrapped = full_queue(store), aio.Store(store)
    full, topic = await wrapped.topic("full"), await wrapped.topic("jobs")
    tail = await full.subscribe(start="latest")
    cancelled, sent = (asyncio.create_task(full.send(BLOCK, key=key)) for key in "ab")
    readers = [asyncio.create_task((await topic.subscribe()).receive()) for _ in range(50)]
    await topic.send("a")
    assert [message.value for message in await asyncio.gather(*readers)] == [b"a"] * 50
    cancelled.cancel()
    with pytest.raises(klog.FullError):
        await full.send(BLOCK, timeout=0.01)
    drain(queue)
    await sent
    assert (await tail.receive()).key == b"b"
    with pytest.raises(klog.TimedOutError):
        await tail.receive(0.01)
    assert waiters(store) == 0
    with pytest.raises(klog.ClosedError):
        await asyncio.gather(tail.receive(), wrapped.close())


@in_loop
async def test_a_cancelled_write_takes_no_effect_after_a_later_one(store):
    config = {"compression.type": "gzip", "compression.gzip.level": 9}
    table = await aio.Store(store).topic("slow", klog.TABLE, config=config)
    slow_to_compress = bytes(random.Random(1).choices(b"ab", k=100_000))
    with suppress(asyncio.TimeoutError):
        await asyncio.wait_for(table.send(slow_to_compress, key="k"), 0.02)
    await table.send("new", key="k")
    await asyncio.get_running_loop().shutdown_default_executor()
    assert store.topic("slow").get("k") == b"new"


@in_loop
async def test_cancelled_receives_lose_no_record(store, jobs):
    jobs.send_many(map(str, range(200)))
    draw, offsets, cancelled = random.Random(1).randrange, [], 0
    async with (await aio.Store(store).topic("jobs")).subscribe("mail") as subscription:
        while 199 not in offsets:
            task = asyncio.create_task(subscription.receive())
            for _ in range(draw(1, 5)):
                await asyncio.sleep(0)
            cancelled += task.cancel()
            message = task.result() if task.done() else await subscription.receive(30)
            offsets.append(message.offset)
        await message.ack()
    assert offsets == list(range(200)) and cancelled > 10
    assert values(jobs, group="mail") == []


@pytest.mark.parametrize(("cancellations", "left"), [(0, []), (1, []), (2, [b"a"])])
@in_loop
async def test_work_finishes_its_job_unless_it_is_cancelled_twice(store, jobs, cancellations, left):
    running, proceed, stop = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def handle(job):
        running.set()
        await proceed.wait()

    jobs.send("a")
    task = asyncio.create_task((await aio.Store(store).topic("jobs")).work("mail", handle, workers=3, stop=stop))
    await running.wait()
    for _ in range(cancellations):
        task.cancel()
        await asyncio.sleep(0)
    stop.set()
    proceed.set()
    await asyncio.wait([task])
    assert task.cancelled() == (cancellations > 0) and values(jobs, group="mail") == left


@in_loop
async def test_stopping_ends_the_wait_of_a_handler_for_space(store, jobs):
    jobs.send("a")
    wrapped, stop = aio.Store(store), asyncio.Event()
    full, topic = await wrapped.topic(full_queue(store).name), await wrapped.topic("jobs")

    async def handle(job):
        stop.set()
        await full.send(LARGE_BLOCK)

    await topic.work("mail", handle, stop=stop)
    assert jobs.subscribe("mail", work=True).receive().attempt == 1


@in_loop
async def test_a_handler_that_returns_a_task_leaves_its_job(store, jobs):
    async def handle(job):
        return asyncio.create_task(asyncio.Event().wait())

    jobs.send("a")
    with pytest.raises(TypeError, match="Task"):
        await (await aio.Store(store).topic("jobs")).work("mail", handle, stop_at_end=True)
    assert values(jobs, group="mail") == [b"a"]
