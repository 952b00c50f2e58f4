"""The store's recipes in docs/using/store-recipes.md, with failures, crashes, repeats and several processes."""

import itertools
import runpy
import subprocess
import sys
import time
from contextlib import suppress
from functools import partial

import pytest
from support import BINDING

import klog

EXAMPLES = BINDING / "examples"
run_next = runpy.run_path(EXAMPLES / "priorities.py")["run_next"]
wait_for_permit = runpy.run_path(EXAMPLES / "rate_limit.py")["wait_for_permit"]
Albums = runpy.run_path(EXAMPLES / "fan_in.py")["Albums"]


def run(name, path):
    return subprocess.check_output([sys.executable, EXAMPLES / f"{name}.py", path], text=True).splitlines()


def run_until_killed(path, program):
    """Runs a program that has the open store, and ends itself with `kill()`."""
    start = "import os, sys, klog\nstore = klog.open(sys.argv[1])\nkill = lambda *_: os.kill(os.getpid(), 9)\n"
    assert subprocess.run([sys.executable, "-B", "-c", start + program, path], cwd=EXAMPLES).returncode == -9


def test_an_urgent_job_passes_a_backlog_and_a_failed_one_holds_up_none(path):
    with klog.open(path) as store:
        urgent, bulk = store.topic("urgent", klog.QUEUE), store.topic("bulk", klog.QUEUE)
        bulk.send_many(["b1", "b2", "b3"])
        queues = [topic.subscribe("mail", work=True, delays=[3600]) for topic in (urgent, bulk)]
        started = []

        def handle(job):
            started.append(job.value)
            if job.value == b"b1":
                urgent.send_many(["fails", "u1"])
            elif job.value == b"b2":
                bulk.discard_jobs("mail", state="running")
            elif job.value == b"fails":
                raise OSError("no route")

        while run_next(queues, handle):
            pass
        assert started == [b"b1", b"fails", b"u1", b"b2", b"b3"]
        assert [job.state for job in urgent.list_jobs("mail").jobs] == ["delayed"]
        assert bulk.list_jobs("mail").jobs == []


def test_an_urgent_job_keeps_its_priority_after_a_crash(path):
    with klog.open(path) as store:
        store.topic("bulk", klog.QUEUE).send("old")
        store.topic("urgent", klog.QUEUE).send("interrupted")
    program = "from priorities import run_next\nrun_next([store.topic('urgent').subscribe('mail', work=True)], kill)"
    run_until_killed(path, program)
    assert run("priorities", path) == ["b'interrupted'", "b'password reset'", "b'old'", "b'newsletter'"]


def test_a_job_of_a_full_store_can_send_a_job_to_its_own_queue(path):
    with klog.open(path, max_bytes=4 << 20) as store:
        bulk = store.topic("bulk", klog.QUEUE)
        with suppress(klog.FullError):
            while True:
                bulk.send(bytes(20_000), timeout=0)
        sent = []
        run_next([bulk.subscribe("mail", work=True)], lambda job: sent.append(bulk.send(bytes(20_000), timeout=0)))
        assert sent


def test_a_job_whose_output_does_not_fit_loses_no_attempt(path):
    with klog.open(path) as store:
        bulk, output = store.topic("bulk", klog.QUEUE), store.topic("output", klog.QUEUE, max_bytes=1 << 20)
        bulk.send("job")
        with suppress(klog.FullError):
            while True:
                output.send(bytes(20_000), timeout=0)
        run_next([bulk.subscribe("mail", work=True, attempts=1)], lambda job: output.send(bytes(500_000), timeout=0))
        assert [job.state for job in bulk.list_jobs("mail").jobs] == ["delayed"]


def test_one_worker_finishes_urgent_jobs_that_need_the_space_of_the_backlog(path):
    with klog.open(path, max_bytes=8 << 20) as store:
        urgent, bulk = store.topic("urgent", klog.QUEUE), store.topic("bulk", klog.QUEUE)
        urgent.send_many(["u"] * 100)
        with suppress(klog.FullError):
            while True:
                bulk.send(bytes(20_000), timeout=0)
        queues = [topic.subscribe("mail", work=True, attempts=1) for topic in (urgent, bulk)]
        sent, ran = [], []

        def handle(job):
            if job.value == b"u":
                sent.append(bulk.send(bytes(20_000), timeout=0))
            ran.append(job.value)

        deadline = time.monotonic() + 60
        while len(sent) < 100 and time.monotonic() < deadline:
            if not run_next(queues, handle):
                time.sleep(0.05)
        assert len(sent) == 100
        assert len(ran) > 100, "the urgent jobs needed no space of the backlog"


def test_priorities_hold_in_a_second_process(path):
    with klog.open(path):
        assert run("priorities", path) == ["b'password reset'", "b'newsletter'"]


def test_the_rate_limit_spans_workers_processes_and_restarts(path):
    command = [sys.executable, EXAMPLES / "rate_limit.py", path]
    processes = [subprocess.Popen(command, stdout=subprocess.PIPE, text=True) for _ in range(2)]
    delivered = [line for process in processes for line in process.communicate()[0].splitlines()]
    assert [process.returncode for process in processes] == [0, 0]
    assert len(delivered + run("rate_limit", path)) == 15
    with klog.open(path) as store:
        permits = [float(record.value) for record in store.topic("limits").subscribe(stop_at_end=True)]
    assert len(permits) == 15
    assert all(later >= earlier + 0.1 for earlier, later in itertools.pairwise(permits))


def test_the_rate_limit_does_not_wait_for_a_clock_that_was_set_back(path):
    with klog.open(path) as store:
        limits = store.topic("limits", klog.TABLE)
        limits.send(str(time.time() + 86400), key="mail")
        wait_for_permit(limits, "mail", 3600)
        assert float(limits.get("mail")) <= time.time()


def test_an_album_is_published_once_after_its_photos(path):
    *resized, published = run("fan_in", path)
    assert sorted(resized) == [f"resized b'{name}.jpg'" for name in "abc"]
    assert published == "published b'holiday'"
    assert run("fan_in", path) == []


@pytest.mark.parametrize("finished", [0, 1, 2, 3])
def test_an_album_is_published_once_after_a_crash(path, finished):
    # The last of the finished jobs is not acknowledged, so it runs again.
    program = f"""
from fan_in import Albums
albums = Albums(store)
store.update(lambda tx: albums.start(b"holiday", ["a.jpg", "b.jpg", "c.jpg"], tx))
jobs = albums.resize.subscribe("resizer", work=True)
for number in range(1, {finished} + 1):
    job = jobs.receive()
    store.update(lambda tx: albums.finish(job.key, tx))
    if number < {finished}:
        job.ack()
kill()
"""
    run_until_killed(path, program)
    *resized, published = run("fan_in", path)
    assert (len(resized), published) == (min(3, 4 - finished), "published b'holiday'")
    assert all(line.startswith("resized") for line in resized)


def test_an_album_waits_for_a_dead_job_and_an_empty_one_for_nothing(path):
    with klog.open(path) as store:
        albums = Albums(store)
        store.update(partial(albums.start, b"large", [str(n) for n in range(100)]))
        store.update(partial(albums.start, b"empty", []))

        def resize(broken, job):
            if job.value == broken:
                job.reject()
            else:
                store.update(partial(albums.finish, job.key))

        for broken, expected in (b"7", [b"empty"]), (None, [b"empty", b"large"]):
            albums.resize.work("resizer", partial(resize, broken), workers=8, stop_at_end=True)
            assert [job.value for job in albums.publish.subscribe(stop_at_end=True)] == expected
            albums.resize.requeue("resizer")
        assert albums.pending.count_keys() == 0
