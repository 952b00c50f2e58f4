import asyncio
import os
from datetime import datetime, timedelta, timezone

import pytest

import klog
from klog import aio

HOUR = timedelta(hours=1)


def test_a_send_for_later_keeps_its_fields_and_its_time(jobs):
    due = datetime.now(timezone.utc) + timedelta(milliseconds=30)
    assert not jobs.send_later(bytearray(b"v"), key="k", headers=[("a", "b"), ("null", None)], at=due)
    with jobs.subscribe() as reader:
        job = reader.receive(60)
    assert (job.key, job.value, job.headers) == (b"k", b"v", [("a", b"b"), ("null", None)])
    assert job.timestamp_ms >= due.timestamp() * 1000


def test_an_id_replaces_and_cancels_also_in_a_transaction(store, jobs):
    assert not jobs.send_later("first", delay=HOUR, id="a")
    assert store.update(lambda tx: tx.send_later(jobs, "", delay=2 * HOUR, id="a"))
    [pending] = jobs.list_jobs().jobs
    assert (pending.id, pending.state, pending.key, pending.value) == ("a", "scheduled", None, b"")
    assert pending.due > datetime.now(timezone.utc) + HOUR
    assert store.update(lambda tx: tx.cancel_send(jobs, "a"))
    assert not jobs.cancel_send("a")


def test_schedules_are_checked_and_listed(jobs):
    jobs.send_later("x", id="daily", cron="0 7 1 1 *", zone="Europe/Berlin")
    jobs.send_later("x", id="often", every=600)
    page = jobs.list_jobs(limit=1)
    rest = jobs.list_jobs(after=page.next)
    assert {job.schedule for job in page.jobs + rest.jobs} == {"every 10m", "0 7 1 1 * Europe/Berlin"}
    assert rest.next is None
    with pytest.raises(klog.InvalidError, match="time zone"):
        jobs.send_later("x", id="a", cron="@daily", zone="Mars/Olympus")
    with pytest.raises(klog.InvalidError, match="NUL"):
        jobs.send_later("x", id="a\0b", delay=1)
    with pytest.raises(TypeError, match="exactly one"):
        jobs.send_later("x", delay=1, every=1)
    with pytest.raises(TypeError, match="value must be"):
        jobs.send_later(7, delay=1)
    with pytest.raises(klog.InvalidError, match="state is 'stuck'"):
        jobs.list_jobs(state="stuck")


def test_single_jobs_are_retried_and_discarded_and_their_group_is_paused_and_renamed(jobs):
    jobs.send_many([klog.Record("v", key=key) for key in "abc"])
    with jobs.subscribe("g", work=True) as worker:
        worker.receive(60).reject("bad\tinput")
        worker.receive(60)
        [running] = jobs.list_jobs("g", state="running").jobs
        assert running.holder_pid == os.getpid()
    [dead] = jobs.list_jobs("g", state="dead").jobs
    assert (dead.id, dead.key, dead.attempts, dead.error) == ("0:0", b"a", 1, "bad\tinput")
    assert jobs.retry_jobs("g", id=dead.id) == 1
    assert jobs.discard_jobs("g", key="b") == 1
    jobs.pause_group("g")
    jobs.rename_group("g", "h")
    with jobs.subscribe("h", work=True) as worker:
        with pytest.raises(klog.TimedOutError):
            worker.receive(0)
        jobs.resume_group("h")
        assert {worker.receive(60).key for _ in range(2)} == {b"a", b"c"}


def test_asyncio_has_the_same_calls(store):
    async def run():
        wrapped = aio.Store(store)
        jobs = await wrapped.topic("jobs", klog.QUEUE, groups=["g"])
        assert not await jobs.send_later("x", delay=HOUR, id="a")
        assert not await wrapped.update(lambda tx: tx.send_later(jobs, "y", delay=HOUR, id="b"))
        assert await wrapped.update(lambda tx: tx.cancel_send(jobs, "a"))
        assert await jobs.retry_jobs(id="b") == 1
        assert not await jobs.cancel_send("b")
        await jobs.pause_group("g")
        await jobs.rename_group("g", "h")
        await jobs.resume_group("h")
        assert [job.value for job in (await jobs.list_jobs("h")).jobs] == [b"y"]
        assert await jobs.discard_jobs("h", id="0:0") == 1

    asyncio.run(run())
