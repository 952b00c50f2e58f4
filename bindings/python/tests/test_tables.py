"""The cases that all bindings share, from tests/data/store-*.txt."""

import asyncio
import threading
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from support import LARGE_BLOCK, ROOT, drain, full_queue, until, waiters

import klog
from klog import aio

ERRORS: dict[type[BaseException], str] = {
    klog.InvalidError: "invalid",
    klog.ClosedError: "closed",
    klog.FullError: "full",
    klog.TimedOutError: "timed-out",
    klog.EndError: "end",
    asyncio.CancelledError: "cancelled",
}


def rows() -> Iterator[tuple[str, str]]:
    for table in "arguments", "waits", "shutdown":
        for line in (ROOT / f"tests/data/store-{table}.txt").read_text().splitlines():
            if line and not line.startswith("#"):
                name, result, *differences = line.split()
                yield name, dict(other.split("=") for other in differences).get("python", result)


class Cases:
    """A case that returns a str returns its result."""

    def __init__(self, store: klog.Store) -> None:
        self.store = store
        self.jobs = store.topic("jobs", klog.QUEUE)

    def run(self, name: str) -> str:
        try:
            result = (self.arguments() | self.waits() | self.shutdown())[name]()
        except tuple(ERRORS) as error:
            return ERRORS[type(error)]
        return result if isinstance(result, str) else "ok"

    def arguments(self) -> dict[str, Callable[[], object]]:
        jobs = self.jobs
        later = partial(jobs.send_later, "v", id="a")
        worker = partial(jobs.subscribe, "g", work=True)
        declare = partial(self.store.topic, "jobs", klog.QUEUE)
        return {
            "negative-delay": lambda: later(delay=-5),
            "past-time": lambda: later(at=datetime.now() - timedelta(seconds=5)),
            "negative-interval": lambda: later(every=-5),
            "zero-interval": lambda: later(every=0),
            "empty-id": lambda: later(delay=3600, id=""),
            "negative-postponement": lambda: self.with_record(work=True).receive().postpone(-5),
            "negative-retry-delay": lambda: worker(delays=[-5]),
            "no-retry-delays": lambda: worker(delays=[]),
            "negative-time-limit": lambda: worker(time_limit=-5),
            "zero-time-limit": lambda: worker(time_limit=0),
            "zero-attempts": lambda: worker(attempts=0),
            "empty-group": lambda: jobs.subscribe(""),
            "zero-partitions": lambda: declare(partitions=0),
            "negative-max-age": lambda: declare(max_age=-5),
            "zero-workers": lambda: jobs.work("g", print, workers=0),
            "zero-batch": lambda: jobs.subscribe("g").receive_many(0),
            "zero-page": lambda: jobs.list_jobs(limit=0),
            "nul-in-id": lambda: later(delay=3600, id="a\0x"),
            "nul-in-cron": lambda: later(cron="0 7 * * *\0x"),
            "nul-in-zone": lambda: later(cron="0 7 * * *", zone="UTC\0x"),
            "nul-in-cancelled-id": lambda: jobs.cancel_send("a\0x"),
            "nul-in-filter-id": lambda: jobs.discard_jobs(id="a\0x"),
            "nul-in-filter-group": lambda: (jobs.subscribe("g"), jobs.list_jobs("g\0x")),
            "nul-in-page": lambda: jobs.list_jobs(after=f"{self.second_page()}\0x"),
            "nul-in-topic": lambda: self.store.topic("jobs\0x", klog.QUEUE),
            "nul-in-group": lambda: declare(groups=["g\0x"]),
            "nul-in-config": lambda: declare(config={"max.message.bytes": "1000\0x"}),
        }

    def waits(self) -> dict[str, Callable[[], object]]:
        jobs, tasks = self.jobs, aio.Store(self.store)

        async def receive() -> None:
            await (await aio.Topic(tasks, "jobs").subscribe("g")).receive()

        def send_woken() -> None:
            full = full_queue(self.store)
            self.during(lambda: full.send(LARGE_BLOCK), lambda: drain(full))

        def time_limit_during_send() -> str:
            targets = [full_queue(self.store)]

            def send_once(job: klog.Message) -> None:
                if targets:
                    targets.pop().send(LARGE_BLOCK)
                    job.reject("the send was stored")

            return self.work(threading.Event(), send_once, time_limit=1, stop_at_end=True)

        return {
            "receive-timeout": lambda: jobs.subscribe("g").receive(0.02),
            "receive-negative-timeout": lambda: jobs.subscribe("g").receive(-5),
            "receive-at-end": lambda: jobs.subscribe("g", stop_at_end=True).receive(),
            "receive-cancelled": lambda: self.cancel(receive()),
            "receive-zero-timeout": lambda: self.with_record().receive(0),
            "receive-woken": lambda: self.during(jobs.subscribe("g").receive, lambda: jobs.send("v")),
            "send-timeout": lambda: full_queue(self.store).send(LARGE_BLOCK, timeout=0.02),
            "send-cancelled": lambda: self.cancel(aio.Topic(tasks, full_queue(self.store).name).send(LARGE_BLOCK)),
            "send-woken": send_woken,
            "time-limit-during-send": time_limit_during_send,
        }

    def shutdown(self) -> dict[str, Callable[[], object]]:
        store, jobs, stop = self.store, self.jobs, threading.Event()

        def after(first: Callable[[], object], call: Callable[[], object]) -> None:
            first()
            call()

        def unsubscribe_during_receive() -> None:
            subscription = jobs.subscribe("g")
            self.during(subscription.receive, subscription.close)

        def ack_after_unsubscribe() -> None:
            subscription = self.with_record()
            after(subscription.close, subscription.receive().ack)

        def fail() -> None:
            raise OSError("no route")

        def stop_before_work() -> str:
            stop.set()
            return self.work(stop, lambda job: None)

        def stop_during_send() -> object:
            full = full_queue(store)
            return self.during(lambda: self.work(stop, lambda job: full.send(LARGE_BLOCK)), stop.set)

        return {
            "close-twice": lambda: after(store.close, store.close),
            "send-after-close": lambda: after(store.close, lambda: jobs.send("v")),
            "close-during-receive": lambda: self.during(jobs.subscribe("g").receive, store.close),
            "close-during-send": lambda: self.during(partial(full_queue(store).send, LARGE_BLOCK), store.close),
            "close-during-work": lambda: self.during(lambda: jobs.work("g", print), store.close),
            "unsubscribe-during-receive": unsubscribe_during_receive,
            "ack-after-unsubscribe": ack_after_unsubscribe,
            "stop-before-work": stop_before_work,
            "stop-then-return": lambda: self.work(stop, lambda job: stop.set()),
            "stop-then-fail": lambda: self.work(stop, lambda job: after(stop.set, fail)),
            "stop-then-reject": lambda: self.work(stop, lambda job: after(stop.set, job.reject)),
            "stop-during-send": stop_during_send,
        }

    def with_record(self, work: bool = False) -> klog.Subscription:
        self.jobs.send("v")
        return self.jobs.subscribe("g", work=work)

    def second_page(self) -> str | None:
        for name in "a", "b":
            self.jobs.send_later("v", delay=3600, id=name)
        return self.jobs.list_jobs(limit=1).next

    def during(self, call: Callable[[], object], action: Callable[[], object]) -> object:
        """Runs `action` once `call` waits."""
        with ThreadPoolExecutor(1) as pool:
            waiting = pool.submit(call)
            until(lambda: waiters(self.store) or waiting.done())
            action()
            return waiting.result()

    def cancel(self, call: Coroutine[Any, Any, object]) -> None:
        async def run() -> None:
            task = asyncio.create_task(call)
            await asyncio.to_thread(until, lambda: waiters(self.store) or task.done())
            task.cancel()
            await task

        asyncio.run(run())

    def work(self, stop: threading.Event, handler: Callable[[klog.Message], object], **options: Any) -> str:
        self.with_record(work=True).close()
        self.jobs.work("g", handler, attempts=1, stop=stop, **options)
        left = self.jobs.list_jobs("g").jobs
        return left[0].state.replace("delayed", "waiting") if left else "finished"


@pytest.mark.parametrize(("name", "expected"), list(rows()))
def test_each_case_has_the_result_in_its_table(path: Path, name: str, expected: str) -> None:
    with klog.open(path) as store:
        assert Cases(store).run(name) == expected
