"""What a program pays for before it has any work."""

import subprocess
import sys

import pytest


def output_of(program: str, *arguments: object) -> str:
    command = [sys.executable, "-c", program, *map(str, arguments)]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=60).stdout.strip()


def test_a_program_without_asyncio_does_not_import_it(tmp_path: object) -> None:
    program = """
import sys
before = set(sys.modules)
import klog
with klog.open(sys.argv[1]) as store:
    jobs = store.topic("jobs", klog.QUEUE)
    jobs.send("a")
    jobs.work("mail", lambda job: 1 / 0, attempts=1, stop_at_end=True)
slow = {"asyncio", "multiprocessing", "socket", "ssl", "subprocess"}
print(sorted(slow & (set(sys.modules) - before)))
"""
    assert output_of(program, tmp_path) == "[]"


def test_a_cancellation_is_known_if_asyncio_is_imported_later(tmp_path: object) -> None:
    program = """
import sys, klog
import asyncio
def cancelled(job):
    raise asyncio.CancelledError
with klog.open(sys.argv[1]) as store:
    jobs = store.topic("jobs", klog.QUEUE)
    jobs.send("a")
    jobs.work("mail", cancelled, attempts=1, stop_at_end=True)
print("returned")
"""
    assert output_of(program, tmp_path) == "returned"


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
def test_an_idle_process_has_five_threads(tmp_path: object) -> None:
    program = """
import os, sys, time
import klog
with klog.open(sys.argv[1]) as store:
    store.topic("jobs", klog.QUEUE).send("a")
    time.sleep(0.1)
    print(len(os.listdir("/proc/self/task")))
"""
    assert output_of(program, tmp_path) == "5"
