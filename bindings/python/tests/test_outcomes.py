"""What `work` does with a handler that fails or hangs, on threads and in asyncio."""

import asyncio
import threading
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from support import BLOCK, LARGE_BLOCK, ROOT, full_queue, until, values

import klog
from klog import aio

LINES = (ROOT / "tests/data/handler-outcomes.txt").read_text().splitlines()
EXPECTED = dict(line.split() for line in LINES if not line.startswith("#"))


def end_as(name, job, store, full):
    match name:
        case "fail":
            raise OSError("no route")
        case "crash":
            raise RecursionError
        case "full":
            full.send(LARGE_BLOCK, timeout=0)
        case "wrapped-full" | "wrapped-failure":
            try:
                end_as("full", job, store, full) if name == "wrapped-full" else store.topic("absent")
            except klog.Error as error:
                raise RuntimeError("cannot save the order") from error
        case "stray-cancellation":
            raise asyncio.CancelledError
        case "retry" | "reject":
            return getattr(job, name)()
        case "postpone":
            return job.postpone(0)
        case "transaction":
            store.update(lambda tx: tx.ack(job))
        case _:
            assert name == "return"


def work(form, jobs, handler, **options):
    if form == "threads":
        return jobs.work("mail", handler, **options)
    return asyncio.run(aio.Topic(aio.Store(jobs.store), jobs.name).work("mail", handler, **options))


@pytest.mark.parametrize("form", ["threads", "asyncio"])
def test_each_outcome_has_the_effect_in_the_table(store, jobs, caplog, form):
    jobs.send_many(list(EXPECTED))
    full, runs = full_queue(store), defaultdict(str)

    def handle(job):
        name = job.value.decode()
        runs[name] += str(job.attempt)
        return end_as(name if len(runs[name]) == 1 else "return", job, store, full)

    work(form, jobs, handle, workers=4, attempts=2, delays=[0], stop_at_end=True)
    assert runs == EXPECTED
    until(lambda: "failed: OSError: no route" in caplog.text and "dead letter" in caplog.text)


@pytest.mark.parametrize("form", ["threads", "asyncio"])
def test_a_handler_may_use_space_that_a_full_queue_leaves(store, jobs, form):
    full, sent = full_queue(store), []

    async def send_in_task(job):
        sent.append(await aio.Topic(aio.Store(store), full.name).send(BLOCK, timeout=0))

    def send(job):
        sent.append(full.send(BLOCK, timeout=0))

    jobs.send("a")
    work(form, jobs, send if form == "threads" else send_in_task, stop_at_end=True)
    assert len(sent) == 1
    with pytest.raises(klog.FullError):
        full.send(BLOCK, timeout=0)


@pytest.mark.parametrize("form", ["threads", "asyncio"])
def test_a_wait_for_space_that_the_time_limit_ends_is_not_logged_as_a_failure(store, jobs, caplog, form):
    full, attempts = full_queue(store), []
    output = full if form == "threads" else aio.Topic(aio.Store(store), full.name)

    def handle(job):
        attempts.append(job.attempt)
        return output.send(LARGE_BLOCK) if len(attempts) == 1 else None

    jobs.send("a")
    work(form, jobs, handle, time_limit=0.5, stop_at_end=True)
    assert attempts == [1, 1]
    assert "failed" not in caplog.text


def test_a_job_that_a_full_table_refuses_is_reported_and_continues_with_a_higher_limit(store, jobs, caplog, pool):
    results = store.topic("results", klog.TABLE, max_bytes=256 << 10)
    with suppress(klog.FullError):
        for key in range(1000):
            results.send(BLOCK, key=str(key))
    jobs.send("a")
    runs = []

    def handle(job):
        runs.append(job.attempt)
        results.send(BLOCK, key="result")

    worked = pool.submit(jobs.work, "mail", handle, delays=[3600], stop_at_end=True)
    until(lambda: "cannot store its output" in caplog.text)
    assert "topic results" in store.status().topics["jobs"].groups["mail"].blocked_by
    store.topic("results", klog.TABLE, max_bytes=1 << 20)
    worked.result(60)
    assert runs == [1, 1]


def test_a_task_is_cancelled_at_its_time_limit(jobs, caplog):
    jobs.send("a")
    work("asyncio", jobs, lambda job: asyncio.Event().wait(), attempts=2, delays=[0], time_limit=0.02, stop_at_end=True)
    assert values(jobs.dead_letters("mail")) == [b"a"]
    until(lambda: caplog.text.count("the time limit passed") == 2)


@pytest.mark.parametrize("form", ["threads", "asyncio"])
def test_hung_handlers_are_replaced_up_to_a_bound(path, form):
    released, started = threading.Event(), []

    async def ignore_one_cancellation():
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        await asyncio.Event().wait()

    def hang(job):
        started.append(job)
        return released.wait() if form == "threads" else ignore_one_cancellation()

    with klog.open(path) as store:
        jobs = store.topic("jobs", klog.QUEUE)
        jobs.send_many(["v"] * 100)
        with pytest.raises(klog.TimedOutError, match=r"handlers have not returned.*offset \d+ of jobs-0"):
            work(form, jobs, hang, workers=16, attempts=1, time_limit=0.01)
    released.set()
    assert 32 <= len(started) < 48


@pytest.mark.parametrize("form", ["threads", "asyncio"])
def test_a_discarded_job_frees_its_worker(jobs, form):
    jobs.send_many(["hangs", "next"])
    released, started = threading.Event(), []

    def handle(job):
        started.append(job.value)
        if job.value == b"hangs":
            return released.wait() if form == "threads" else asyncio.Event().wait()
        return None

    with ThreadPoolExecutor() as pool:
        worked = pool.submit(work, form, jobs, handle, workers=1, stop_at_end=True)
        try:
            until(lambda: started)
            assert jobs.discard_jobs("mail", state="running") == 1
            worked.result(60)
        finally:
            released.set()
    assert started == [b"hangs", b"next"]


def test_a_task_that_discards_its_own_job_is_not_cancelled(jobs):
    jobs.send("a")
    ended = []

    async def handle(job):
        await aio.Topic(aio.Store(jobs.store), jobs.name).discard_jobs("mail", state="running")
        await asyncio.sleep(1.5)  # Longer than a cancellation takes.
        ended.append(job.value)

    work("asyncio", jobs, handle, stop_at_end=True)
    assert ended == [b"a"]


@pytest.mark.parametrize("form", ["threads", "asyncio"])
@pytest.mark.parametrize(("ending", "dead"), [("fail", []), ("retry", []), ("reject", [b"a"])])
def test_after_the_stop_only_a_rejection_makes_a_dead_letter(store, jobs, form, ending, dead):
    jobs.send("a")
    stop = threading.Event() if form == "threads" else asyncio.Event()

    def handle(job):
        stop.set()
        return end_as(ending, job, store, None)

    work(form, jobs, handle, attempts=1, stop=stop)
    assert values(jobs.dead_letters("mail")) == dead
    assert len(jobs.list_jobs("mail").jobs) == 1


@pytest.mark.parametrize("form", ["threads", "asyncio"])
def test_the_stop_spares_a_last_attempt_that_has_a_time_limit(jobs, form):
    jobs.send("a")
    stop = threading.Event() if form == "threads" else asyncio.Event()

    def await_sparing():
        until(lambda: jobs.list_jobs("mail").jobs[0].attempts == 0)

    def handle(job):
        stop.set()
        return await_sparing() if form == "threads" else asyncio.to_thread(await_sparing)

    work(form, jobs, handle, attempts=1, time_limit=3600, stop=stop)
    assert not jobs.list_jobs("mail").jobs


@pytest.mark.parametrize("form", ["threads", "asyncio"])
def test_a_retried_job_frees_its_worker_although_another_runs_it(jobs, form):
    jobs.send("a")
    released, started = threading.Event(), []

    def handle(job):
        started.append(job)
        if len(started) == 1:
            return released.wait() if form == "threads" else asyncio.Event().wait()
        return None

    with ThreadPoolExecutor() as pool:
        worked = pool.submit(work, form, jobs, handle, workers=2, stop_at_end=True)
        try:
            until(lambda: started)
            assert jobs.retry_jobs("mail", state="running") == 1
            worked.result(60)
        finally:
            released.set()
    assert len(started) == 2


class UnprintableError(Exception):
    def __str__(self) -> str:
        raise AttributeError("reason")


@pytest.mark.parametrize("form", ["threads", "asyncio"])
def test_an_error_that_cannot_be_printed_costs_an_attempt(jobs, form):
    def handle(job):
        raise UnprintableError

    jobs.send("a")
    work(form, jobs, handle, attempts=2, delays=[0], stop_at_end=True)
    [dead] = jobs.list_jobs("mail", state="dead").jobs
    assert (dead.attempts, dead.error) == (2, "UnprintableError: <exception str() failed>")


def test_an_error_that_cannot_be_printed_leaves_a_receive_loop(jobs):
    jobs.send("a")
    with pytest.raises(UnprintableError), jobs.subscribe("mail", work=True, attempts=1) as worker:
        worker.receive()
        raise UnprintableError
    assert values(jobs.dead_letters("mail")) == [b"a"]


@pytest.mark.parametrize("form", ["threads", "asyncio"])
@pytest.mark.parametrize("reason", ["no route", "two\nlines\t\0\udc80" + "\u20ac" * 1000], ids=["plain", "odd"])
def test_a_failure_is_logged_once(store, jobs, caplog, form, reason):
    def handle(job):
        raise OSError(reason)

    caplog.set_level("DEBUG", "klog")
    jobs.send("a")
    work(form, jobs, handle, attempts=2, delays=[0], stop_at_end=True)
    until(lambda: "dead letter" in caplog.text)
    store.close()
    logged = [(record.message.split(" of ")[0], bool(record.exc_info)) for record in caplog.records]
    assert logged == [("group mail: attempt 1", True), ("group mail: attempt 2", False)]


def test_a_new_class_of_error_is_logged_beyond_the_rate_of_warnings(jobs, caplog):
    def handle(job):
        raise KeyError("rare") if job.value == b"last" else OSError("common")

    jobs.send_many(["a"] * 20 + ["last"])
    jobs.work("mail", handle, attempts=1, stop_at_end=True)
    assert [record.exc_info[0] for record in caplog.records if record.exc_info] == [OSError, KeyError]


@pytest.mark.parametrize("form", ["threads", "asyncio"])
def test_a_class_that_is_created_for_each_failure_has_one_traceback(jobs, caplog, form):
    def handle(job):
        class ClientError(Exception):
            pass

        raise ClientError

    jobs.send_many(["a"] * 20)
    work(form, jobs, handle, attempts=1, stop_at_end=True)
    assert sum(bool(record.exc_info) for record in caplog.records) == 1
