"""`drain`, with and without asyncio."""

import asyncio
import threading
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest
from support import BLOCK, LARGE_BLOCK, full_queue, values

import klog
from klog import aio

Drain = Callable[..., int]


def drain_in_asyncio(jobs: klog.Topic, group: str, handler: Callable[[Any], object], **options: Any) -> int:
    async def handle(job: aio.Message) -> None:
        if asyncio.iscoroutine(answer := handler(job)):
            await answer

    return asyncio.run(aio.Topic(aio.Store(jobs.store), jobs.name).drain(group, handle, **options))


@pytest.fixture(params=[klog.Topic.drain, drain_in_asyncio])
def drain(request: pytest.FixtureRequest) -> Drain:
    return partial(request.param, delays=[3600])


def test_it_runs_the_due_jobs_and_their_sends_on_this_thread(jobs: klog.Topic, drain: Drain) -> None:
    seen = []

    def handle(job: klog.Message) -> None:
        assert threading.current_thread() is threading.main_thread()
        seen.append(job.value)
        if job.value == b"first":
            jobs.send("sent")
        elif job.value == b"sent":
            jobs.send_later("later", delay=3600)
            jobs.send_later("due", delay=0)

    jobs.send("first")
    assert [drain(jobs, "g", handle) for _ in range(2)] == [3, 0]
    assert seen == [b"first", b"sent", b"due"]


@pytest.mark.parametrize("failure", [ValueError, pytest.fail.Exception, klog.TimedOutError])
def test_the_first_failure_costs_an_attempt_and_is_raised(
    jobs: klog.Topic, drain: Drain, failure: type[BaseException]
) -> None:
    def handle(job: klog.Message) -> None:
        if job.value == b"bad":
            raise failure(f"attempt {job.attempt}")

    jobs.send_many(["bad", "good"])
    with pytest.raises(failure, match="attempt 1"):
        drain(jobs, "g", handle, attempts=2)
    assert drain(jobs, "g", handle, attempts=2) == 1
    assert jobs.retry_jobs("g", id="0:0") == 1
    with pytest.raises(failure, match="attempt 2"):
        drain(jobs, "g", handle, attempts=2)
    assert values(jobs.dead_letters("g")) == [b"bad"]


def test_a_handler_may_answer_itself(jobs: klog.Topic, drain: Drain) -> None:
    jobs.send_many(["reject", "retry", "ack"])
    assert drain(jobs, "g", lambda job: getattr(job, job.value.decode())()) == 3
    assert values(jobs.dead_letters("g")) == [b"reject"]


def test_a_handler_has_its_share_of_a_full_queue_and_loses_no_attempt(jobs: klog.Topic, drain: Drain) -> None:
    full = full_queue(jobs.store)
    jobs.send("small")
    assert drain(jobs, "g", lambda _: full.send(BLOCK, timeout=0)) == 1
    jobs.send("large")
    with pytest.raises(klog.FullError):
        drain(jobs, "g", lambda _: full.send(LARGE_BLOCK, timeout=0), attempts=1)
    assert [job.attempts for job in jobs.list_jobs("g").jobs] == [0]


def test_an_async_handler_and_ctrl_c_leave_the_job_as_it_was(jobs: klog.Topic) -> None:
    def interrupt(job: klog.Message) -> None:
        raise KeyboardInterrupt

    jobs.send("job")
    with pytest.raises(TypeError, match=r"klog\.aio"):
        jobs.drain("g", lambda _: asyncio.sleep(0))
    with pytest.raises(KeyboardInterrupt):
        jobs.drain("g", interrupt)
    assert [job.attempts for job in jobs.list_jobs("g").jobs] == [0]
