import asyncio
from functools import partial

import pytest
from support import BLOCK, drain, full_queue, until, values, waiters

import klog
from klog import aio


@pytest.fixture
def jobs(store):
    return store.topic("jobs", klog.QUEUE, groups=["g"])


def test_a_waiting_job_absorbs_a_unique_send_and_a_running_one_does_not(jobs):
    assert jobs.send_unique("first", key="k", headers={"a": "b"}, timestamp_ms=5) is True
    assert jobs.send_unique("second", key="k") is False
    with jobs.subscribe("g", work=True) as worker:
        job = worker.receive()
        assert (job.value, dict(job.headers), job.timestamp_ms) == (b"first", {"a": b"b"}, 5)
        assert jobs.send_unique("third", key="k")
    assert values(jobs) == [b"first", b"third"]


def test_the_commit_decides_in_a_transaction(store, jobs):
    jobs.send("waiting", key="k")
    stored = store.update_with_positions(lambda tx: [tx.send_unique(jobs, "v", key=key) for key in ("k", "other")])
    assert [position.offset for position in stored] == [-1, 1]


@pytest.mark.parametrize("unique", [False, True])
def test_each_firing_of_a_unique_schedule_is_a_unique_send(store, jobs, unique):
    jobs.send_later("plain", key="a", every=3600, id="a", unique=unique)
    store.update(lambda tx: tx.send_later(jobs, "in a transaction", key="b", every=3600, id="b", unique=unique))
    for name in "abab":
        assert jobs.retry_jobs(id=name) == 1
    assert values(jobs) == [b"plain", b"in a transaction"] * (1 if unique else 2)


def test_a_unique_send_needs_a_queue_and_a_key(store, jobs):
    for topic, key, reason in (store.topic("table", klog.TABLE), "k", "only a queue"), (jobs, None, "no key"):
        for call in (
            partial(topic.send_unique, "v", key=key),
            partial(topic.send_later, "v", key=key, delay=1, unique=True),
            partial(store.update, partial(klog.Transaction.send_unique, topic=topic, value="v", key=key)),
        ):
            with pytest.raises(klog.InvalidError, match=reason):
                call()


def test_a_unique_send_waits_for_space_except_in_a_handler(store, jobs, pool):
    full = full_queue(store)
    with pytest.raises(klog.FullError, match="slow"):
        full.send_unique(BLOCK, key="k", timeout=0.02)
    stored = []
    jobs.send("feed")
    jobs.work("g", lambda _: stored.append(full.send_unique(BLOCK, key="h", timeout=0)), attempts=1, stop_at_end=True)
    assert stored == [True]
    sender = pool.submit(full.send_unique, BLOCK, key="k")
    until(lambda: waiters(store) == 1)
    drain(full)
    assert sender.result()


def test_tasks_make_unique_sends(store, jobs):
    full = full_queue(store)

    async def run(wrapped):
        queue, crowded = await wrapped.topic("jobs"), await wrapped.topic("full")
        assert [await queue.send_unique("v", key="k") for _ in range(2)] == [True, False]
        await queue.send_later("v", key="k", every=3600, id="a", unique=True)

        async def send(tx):
            tx.send_unique(queue, "v", key="k")
            await tx.send_later(queue, "v", key="k", every=3600, id="b", unique=True)

        await wrapped.update(send)
        assert [await queue.retry_jobs(id=name) for name in "ab"] == [1, 1]
        assert values(jobs) == [b"v"]

        cancelled, served = (asyncio.create_task(crowded.send_unique(BLOCK, key=key)) for key in ("cancelled", "k"))
        await asyncio.to_thread(until, lambda: waiters(store) == 2)
        cancelled.cancel()
        await asyncio.wait([cancelled])
        await asyncio.to_thread(drain, full)
        assert await served and cancelled.cancelled()

    asyncio.run(run(aio.Store(store)))
    assert b"cancelled" not in [record.key for record in full.subscribe(stop_at_end=True)]
