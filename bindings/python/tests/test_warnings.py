import logging
import threading

import pytest
from support import until, waiters

import klog
from klog import _text


@pytest.mark.parametrize("blocks", [True, False])
def test_a_logger_that_blocks_or_fails_delays_no_wait(store, jobs, pool, monkeypatch, blocks):
    logged, finished, lines = threading.Event(), threading.Event(), _text.lines

    def log(record):
        logged.set()
        if not blocks:
            raise OSError("no route")
        finished.wait(60)

    # The library warns of a full store only after 10 seconds.
    warnings = iter([["warning", "full"]])
    monkeypatch.setattr(_text, "lines", lambda text: [*warnings, *lines(text)])
    monkeypatch.setattr(logging.getLogger("klog"), "filters", [log])
    received = pool.submit(jobs.subscribe().receive)
    until(lambda: waiters(store))
    jobs.send("a")
    assert received.result(30).value == b"a" and logged.wait(30)
    finished.set()


def test_the_logging_thread_starts_with_the_first_warning(tmp_path, caplog):
    before = set(threading.enumerate())

    def started():
        return [thread.name for thread in set(threading.enumerate()) - before].count("klog-warnings")

    with klog.open(tmp_path) as store:
        assert started() == 0
        for message in "first", "second":
            store._handle().events.warnings.add(message)
        until(lambda: caplog.messages == ["first", "second"])
        assert started() == 1
    until(lambda: started() == 0)
