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
