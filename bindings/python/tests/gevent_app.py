"""An application that imports klog, opens a store, is patched by gevent and forks, in a given order."""

import importlib
import itertools
import logging
import os
import sys
import threading
from collections.abc import Callable, Iterable
from typing import Any

import gevent
from gevent import monkey

ORDERS = [
    "-".join(steps)
    for steps in itertools.permutations(["import", "open", "patch", "fork"])
    if steps.index("import") < steps.index("open")
]

store: Any = None


def take_steps(steps: str) -> None:
    global store
    for step in steps.split("-"):
        if step == "import":
            importlib.import_module("klog")
        elif step == "open":
            store = sys.modules["klog"].open("data")
        elif step == "patch":
            monkey.patch_all()
        elif step == "fork" and (child := os.fork()):
            sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
        if monkey.is_module_patched("threading"):
            # Lets the greenlets reach their waits.
            gevent.sleep(0.001)


def check_waits() -> None:
    """Only another greenlet can end each of these waits."""
    from support import BLOCK, drain, full_queue, until, waiters

    import klog

    results, jobs = store.topic("results", klog.TABLE), store.topic("jobs", klog.QUEUE)
    warnings: list[logging.LogRecord] = []
    logging.getLogger("klog").addFilter(warnings.append)

    def handle(job: klog.Message) -> None:
        if job.attempt < 3:
            raise OSError("again")
        results.send("done", key="k")

    stop = threading.Event()
    work = gevent.spawn(jobs.work, "g", handle, workers=2, delays=[0], stop=stop)
    result = gevent.spawn(results.wait_for_key, "k")
    record = gevent.spawn(results.subscribe().receive)
    until(lambda: waiters(store) == 3)
    jobs.send("job")
    assert result.get().value == record.get().value == b"done"
    until(lambda: len(warnings) >= 2)
    stop.set()
    work.get()

    full = full_queue(store)
    sender = gevent.spawn(full.send, BLOCK)
    until(lambda: waiters(store) == 1)
    drain(full)
    assert sender.get().offset > 0


def application(environ: object, start_response: Callable[..., object]) -> Iterable[bytes]:
    check_waits()
    start_response("200 OK", [])
    return [b"checked"]


if __name__ == "__main__":
    take_steps(sys.argv[1])
    check_waits()
    store.close()
    print("checked")
