import asyncio
from contextlib import suppress

import pytest
from support import until, waiters

import klog
from klog import aio


def lag(topic):
    return topic.store.status().topics[topic.name].groups["g"].lag


@pytest.fixture
def readings(store):
    topic = store.topic("readings", klog.QUEUE, partitions=4)
    topic.send_many(klog.Record("v", key=str(n)) for n in range(40))
    return topic


@pytest.mark.parametrize("work", [False, True])
def test_ack_many_acknowledges_on_all_partitions(readings, work):
    with readings.subscribe("g", work=work) as subscription:
        messages = []
        while len(messages) < 40:
            batch = subscription.receive_many(15)
            assert 1 <= len(batch) <= 15
            messages += batch
        assert len({message.partition for message in messages}) == 4
        klog.Message.ack_many([])
        assert lag(readings) == 40
        klog.Message.ack_many(iter(messages))
    assert lag(readings) == 0


def test_a_batch_starts_with_the_records_that_were_read_ahead(jobs):
    jobs.send_many(["v"] * 300)
    reader = jobs.subscribe(stop_at_end=True)
    messages = [reader.receive(), *reader.receive_many(2), next(reader)]
    with pytest.raises(klog.EndError):
        while True:
            messages += reader.receive_many(2**70)
    assert [message.offset for message in messages] == list(range(300))


def test_a_topic_with_a_maximum_age_delivers_batches_and_buffers_nothing(store):
    ring = store.topic("ring", klog.RING, max_bytes=2 << 20, max_age=3600)
    ring.send_many(["v"] * 20)
    reader = ring.subscribe()
    assert len(reader.receive_many(10)) == 10
    assert not reader._receiver.ready


def test_it_waits_only_for_the_first_record(store, jobs, pool):
    subscription = jobs.subscribe("g")
    with pytest.raises(klog.TimedOutError):
        subscription.receive_many(10, 0.01)
    waiting = pool.submit(subscription.receive_many, 10)
    until(lambda: waiters(store))
    jobs.send("v")
    assert len(waiting.result()) == 1


def test_an_exception_costs_the_only_job_of_a_batch_an_attempt(jobs):
    jobs.send("poison")
    for attempt in 1, 2:
        with suppress(ZeroDivisionError), jobs.subscribe("g", work=True, delays=[0]) as worker:
            assert [job.attempt for job in worker.receive_many(10)] == [attempt]
            raise ZeroDivisionError


def test_invalid_arguments(jobs):
    subscription = jobs.subscribe("g")
    with pytest.raises(klog.InvalidError):
        subscription.receive_many(0)
    with pytest.raises(TypeError):
        klog.Message.ack_many(["v"])


def test_asyncio(store, readings):
    async def run(store):
        topic = await store.topic("readings")
        async with topic.subscribe("g") as subscription:
            messages = []
            while len(messages) < 40:
                messages += await subscription.receive_many(15)
            await aio.Message.ack_many(messages)
            assert lag(readings) == 0
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(subscription.receive_many(15), 0.05)
            await topic.send("next")
            assert [message.value for message in await subscription.receive_many(15)] == [b"next"]

    asyncio.run(run(aio.Store(store)))
