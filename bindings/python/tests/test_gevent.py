"""A wait blocks only its greenlet. test_gevent_gunicorn.py has every order of the steps."""

import subprocess
import sys
from pathlib import Path

import pytest
from support import BINDING


def output_of(directory: Path, *arguments: str | Path) -> str:
    ended = subprocess.run([sys.executable, *arguments], cwd=directory, capture_output=True, text=True, timeout=100)
    assert (ended.returncode, ended.stderr) == (0, "")
    return ended.stdout


@pytest.mark.parametrize("order", ["import-open-fork-patch", "patch-import-open-fork", "import-open-patch"])
def test_greenlets_wake_each_other(tmp_path: Path, order: str) -> None:
    assert output_of(tmp_path, BINDING / "tests/gevent_app.py", order) == "checked\n"


def test_a_wait_yields_although_threads_are_not_patched(tmp_path: Path) -> None:
    program = """
import gevent.monkey, klog
gevent.monkey.patch_all(thread=False)
table = klog.open("data").topic("table", klog.TABLE)
gevent.spawn(table.send, "v", key="k")
print(table.wait_for_key("k").value)
"""
    assert output_of(tmp_path, "-c", program) == "b'v'\n"


def test_overlapping_calls_leave_no_cancelled_token_behind(tmp_path: Path) -> None:
    program = """
import gevent.monkey, klog
gevent.monkey.patch_all()
store = klog.open("data")
tokens = [klog._calls.Token() for _ in range(2)]
gevent.joinall([gevent.spawn(token.run, gevent.sleep) for token in tokens])
tokens[0].cancel()
print(store.topic("jobs", klog.QUEUE).send("job").offset)
"""
    assert output_of(tmp_path, "-c", program) == "0\n"


def test_a_backlog_lets_other_greenlets_run(tmp_path: Path) -> None:
    program = """
import gevent.monkey, klog, threading
gevent.monkey.patch_all()
jobs, stop = klog.open("data").topic("jobs", klog.QUEUE), threading.Event()
def handle(job):
    gevent.spawn_later(0.01, stop.set)
    jobs.send("next")
jobs.send("first")
jobs.work("g", handle, workers=2, stop=stop)
"""
    assert output_of(tmp_path, "-c", program) == ""


def test_a_timeout_of_gevent_costs_only_an_attempt(tmp_path: Path) -> None:
    program = """
import gevent.monkey, klog, logging
gevent.monkey.patch_all()
logging.disable()
jobs = klog.open("data").topic("jobs", klog.QUEUE)
def handle(job):
    print(job.attempt)
    with gevent.Timeout(0.01):
        gevent.sleep(60)
jobs.send("slow")
jobs.work("g", handle, attempts=2, delays=[0], stop_at_end=True)
"""
    assert output_of(tmp_path, "-c", program) == "1\n2\n"


def test_a_store_that_the_thread_pool_has_opened_wakes_its_waiters(tmp_path: Path) -> None:
    program = """
import gevent.monkey, klog
gevent.monkey.patch_all()
with gevent.get_hub().threadpool.apply(klog.open, ["data"]) as store:
    table = store.topic("table", klog.TABLE)
    gevent.spawn_later(0.3, table.send, "v", key="k")
    print(table.wait_for_key("k").value)
"""
    assert output_of(tmp_path, "-c", program) == "b'v'\n"
