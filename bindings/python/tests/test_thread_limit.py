"""`work` starts few threads, and outlasts a moment in which none can start, as at a container's limit of processes."""

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextvars import Context
from pathlib import Path

import pytest
from support import until

import klog
from klog import _running, _work, aio


class Limit:
    def __init__(self) -> None:
        self.refuses: Callable[[str], bool] = lambda _: False
        self.started: list[str] = []
        self.refused: list[str] = []


@pytest.fixture
def limit(monkeypatch: pytest.MonkeyPatch) -> Limit:
    limit, start = Limit(), threading.Thread.start

    def start_within_limit(thread: threading.Thread) -> None:
        if limit.refuses(thread.name):
            limit.refused.append(thread.name)
            raise RuntimeError("can't start new thread")
        limit.started.append(thread.name)
        start(thread)

    monkeypatch.setattr(threading.Thread, "start", start_within_limit)
    for module, name in (_running, "CHECK_SECONDS"), (_work, "CHECK_SECONDS"), (_work, "HUNG_AFTER_SECONDS"):
        monkeypatch.setattr(module, name, 0.01)
    return limit


@pytest.fixture
def queue(path: Path) -> Iterator[klog.Topic]:
    with klog.open(path) as store:
        yield store.topic("jobs", klog.QUEUE)


def test_one_thread_makes_all_checks_of_a_slow_job(
    queue: klog.Topic, limit: Limit, monkeypatch: pytest.MonkeyPatch
) -> None:
    checkers: list[threading.Thread] = []
    monkeypatch.setattr(_work, "check_all", lambda _: checkers.append(threading.current_thread()))
    queue.send("slow")
    queue.work("g", lambda _: until(lambda: len(checkers) >= 3), stop_at_end=True)
    assert limit.started.count("klog-supervisor") == 1
    until(lambda: not checkers[0].is_alive())


@pytest.mark.parametrize("name", ["klog-supervisor", "klog-worker-1"])
def test_a_hung_handler_is_replaced_once_threads_start_again(queue: klog.Topic, limit: Limit, name: str) -> None:
    finished = threading.Event()

    def handle(job: klog.Message) -> None:
        if job.value == b"next":
            finished.set()
        else:
            # Without the handler's context, this counts as an operator's call.
            Context().run(queue.discard_jobs, "g", id="0:0")
            finished.wait(60)

    limit.refuses = lambda thread: thread == name and not limit.refused
    queue.send_many(["hung", "next"])
    queue.work("g", handle, stop_at_end=True)
    assert finished.is_set() and limit.refused == [name]


def test_asyncio_works_with_the_threads_that_it_has(queue: klog.Topic, limit: Limit) -> None:
    async def run() -> None:
        jobs = aio.Topic(aio.Store(queue.store), queue.name)
        # This starts the first thread for subscriptions.
        async with jobs.subscribe():
            limit.refuses = lambda _: True
            await jobs.work("g", lambda _: asyncio.sleep(0), workers=8, stop_at_end=True)
        limit.refuses = lambda _: False

    queue.send_many(["job"] * 20)
    asyncio.run(run())
    assert limit.refused and queue.list_jobs("g").jobs == []
