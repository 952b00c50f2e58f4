import subprocess
import sys
import textwrap
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from support import BINDING

import klog


@pytest.fixture
def path(tmp_path):
    return tmp_path / "data"


@pytest.fixture
def pool():
    with ThreadPoolExecutor(16) as executor:
        yield executor


@pytest.fixture
def spawn(path):
    """Starts a script that has the variable `path`."""
    with ExitStack() as stack:

        def start(script):
            code = f"import klog, os, signal, sys, threading\npath = {str(path)!r}\n{textwrap.dedent(script)}"
            pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
            child = subprocess.Popen([sys.executable, "-uc", code], text=True, cwd=BINDING / "tests", **pipes)
            stack.enter_context(child)
            stack.callback(child.kill)
            return child

        yield start


@pytest.fixture(params=["owner", "client"])
def store(request, path, spawn, pool):
    """It closes before the pool is joined, which ends any wait."""
    if request.param == "client":
        assert spawn("store = klog.open(path); print('open'); input()").stdout.readline() == "open\n"
    with klog.open(path) as opened:
        yield opened


@pytest.fixture
def jobs(store):
    return store.topic("jobs", klog.QUEUE)


def pytest_terminal_summary(terminalreporter):
    """Prints the line that tests/run/parts counts."""
    passed, *failed = (len(terminalreporter.stats.get(name, ())) for name in ("passed", "failed", "error"))
    terminalreporter.write_line(f"test result: done. {passed} passed; {sum(failed)} failed")
