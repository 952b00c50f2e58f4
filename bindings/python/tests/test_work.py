import sys
import threading
import time
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

import pytest
from support import LARGE_BLOCK, full_queue, until, values, waiters

import klog


def test_workers_run_in_parallel_and_keep_each_key_in_order(jobs):
    jobs.send_many(klog.Record(str(n), key=str(n % 4)) for n in range(100))
    together, seen = threading.Barrier(4, timeout=30), defaultdict(list)

    def handle(job):
        together.wait()
        seen[int(job.key)].append(int(job.value))

    jobs.work("mail", handle, workers=6, attempts=1, stop_at_end=True)
    assert seen == {key: list(range(key, 100, 4)) for key in range(4)}


def test_failures_become_dead_letters_that_can_be_put_back(store, jobs, caplog):
    jobs.send_many(["raise", "retry", "reject", "postpone", "full", "ack", "update"])
    queue, attempts = full_queue(store), defaultdict(list)

    def handle(job):
        attempts[job.value.decode()].append(job.attempt)
        match job.value.decode(), len(attempts[job.value.decode()]):
            case "raise", _:
                raise OSError("no route")
            case "retry" | "reject" | "ack" as answer, 1:
                getattr(job, answer)()
            case "postpone", 1:
                job.postpone(0.01)
            case "full", 1:
                queue.send(LARGE_BLOCK, timeout=0)
            case "update", _:
                store.update(lambda tx: tx.ack(job))

    jobs.work("mail", handle, attempts=3, delays=[0, 0.01], stop_at_end=True)
    assert list(attempts.values()) == [[1, 2, 3], [1, 2], [1], [1, 1], [1, 1], [1], [1]]
    dead = {letter.value: letter for letter in jobs.dead_letters("mail").subscribe(stop_at_end=True)}
    assert dead.keys() == {b"raise", b"reject"} and dead[b"raise"].header("klog.error") == b"OSError: no route"
    assert caplog.text.count("Traceback") == 1
    assert store.status().topics["jobs"].groups["mail"].dead == jobs.requeue("mail") == 2
    jobs.work("mail", lambda job: dead.pop(job.value), stop_at_end=True)
    assert not dead


def test_stopping_finishes_the_running_job_and_starts_no_other(jobs):
    jobs.send_many([klog.Record("a", key="k"), klog.Record("b", key="k")])
    stop = threading.Event()
    jobs.work("mail", lambda job: stop.set(), stop=stop)
    assert values(jobs, group="mail") == [b"b"]


def test_a_handler_that_exits_costs_an_attempt_and_one_that_does_not_run_none(jobs):
    async def asynchronous(job):
        pass

    jobs.send("a")
    for handler, raised in (asynchronous, TypeError), (sys.exit, SystemExit):
        with pytest.raises(raised):
            jobs.work("mail", handler, workers=2, delays=[0.2])
    assert jobs.subscribe("mail", work=True).receive().attempt == 2


def test_a_job_returns_after_its_time_limit(jobs):
    jobs.send("a")
    with jobs.subscribe("mail", work=True, time_limit=0.02, delays=[0]) as subscription:
        late = subscription.receive()
        assert subscription.receive().attempt == 2
        with pytest.raises(klog.NotHeldError):
            late.ack()


def test_a_handler_that_returns_a_future_leaves_its_job(jobs, pool):
    jobs.send("a")
    with pytest.raises(TypeError, match="Future"):
        jobs.work("mail", lambda job: pool.submit(int, job.value), stop_at_end=True)
    assert values(jobs, group="mail") == [b"a"]


def test_stopping_ends_the_wait_of_a_handler_for_space(store, jobs, pool):
    jobs.send("a")
    queue, stop = full_queue(store), threading.Event()
    work = pool.submit(jobs.work, "mail", lambda job: queue.send(LARGE_BLOCK), stop=stop)
    until(lambda: waiters(store))
    stop.set()
    work.result(60)
    assert jobs.subscribe("mail", work=True).receive().attempt == 1


@pytest.mark.parametrize("count", [8, 80])
def test_a_job_wakes_few_of_many_idle_workers(jobs, count):
    done = threading.Semaphore(0)

    def work():
        with suppress(klog.ClosedError):
            for job in subscription:
                job.ack()
                done.release()

    def wake_ups():
        texts = (Path(f"/proc/self/task/{thread.native_id}/status").read_text() for thread in threads)
        return sum(int(text.split("\nvoluntary_ctxt_switches:")[1].split()[0]) for text in texts)

    def settled():
        before = wake_ups()
        time.sleep(0.05)
        return wake_ups() == before

    with jobs.subscribe("mail", work=True) as subscription:
        threads = [threading.Thread(target=work) for _ in range(count)]
        for thread in threads:
            thread.start()
        until(settled)
        before = wake_ups()
        for _ in range(10):
            jobs.send("job")
            assert done.acquire(timeout=30)
            until(settled)
        per_job = (wake_ups() - before) / 10
    for thread in threads:
        thread.join()
    assert per_job <= 30
