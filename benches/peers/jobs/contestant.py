"""Executes the commands of process.py with klog or honker."""

import json
import random
import sys
import threading
import time
from collections.abc import Callable
from importlib import import_module
from typing import Any, Protocol

Job = dict[str, Any]
BATCH = 100
# With this, a job has about 200 bytes as JSON.
PADDING = "." * 140


class Queue(Protocol):
    """The class of this name in each `*_side` module. Its constructor takes the mode."""

    def send(self, job: Job) -> None: ...
    def send_batch(self, jobs: list[Job]) -> None: ...
    def work(self, workers: int, handle: Callable[[Job], None], stop: threading.Event) -> None: ...
    def unfinished(self) -> int: ...
    def close(self) -> None: ...


def new_job(number: int) -> Job:
    return {"number": number, "sent": time.time_ns(), "padding": PADDING}


class Workers:
    """Runs the workers of a queue, and records the jobs that they handle."""

    def __init__(self, queue: Queue, workers: int, count: int) -> None:
        self._queue, self._count = queue, count
        # The number, the time of the send and the time of the handler, in the order of the handlers.
        self._handled: list[tuple[int, int, int]] = []
        self._all_handled, self._stop = threading.Event(), threading.Event()
        self._thread = threading.Thread(target=queue.work, args=(workers, self._handle, self._stop), daemon=True)
        self._thread.start()

    def _handle(self, job: Job) -> None:
        self._handled.append((job["number"], job["sent"], time.time_ns()))
        if len(self._handled) >= self._count:
            self._all_handled.set()

    def finish(self) -> float:
        self._all_handled.wait()
        while self._queue.unfinished():
            time.sleep(0.001)
        seconds = (time.time_ns() - self._handled[0][2]) / 1e9
        if sorted(number for number, _, _ in self._handled) != list(range(self._count)):
            raise SystemExit("the jobs were not handled exactly once each")
        return seconds

    def delays(self) -> list[float]:
        return [(handled - sent) / 1e9 for _, sent, handled in sorted(self._handled)]

    def stop(self) -> None:
        self._stop.set()
        self._thread.join()


def main() -> None:
    queue: Queue
    workers = None
    for line in sys.stdin:
        reply, start = None, time.perf_counter()
        match line.split():
            case ["open", product, mode, _]:
                side = import_module(f"{product}_side")
                # The import has its own row.
                start = time.perf_counter()
                queue = side.Queue(mode)
            case ["fill", count]:
                for first in range(0, int(count), BATCH):
                    queue.send_batch([new_job(number) for number in range(first, min(first + BATCH, int(count)))])
            case ["send" | "trickle" as command, count]:
                for number in range(int(count)):
                    if command == "trickle":
                        time.sleep(random.uniform(0.002, 0.006))
                    queue.send(new_job(number))
            case ["work", threads, count]:
                workers = Workers(queue, int(threads), int(count))
            case ["finish"] if workers:
                reply = [workers.finish()]
            case ["delays"] if workers:
                reply = workers.delays()
            case ["close"]:
                if workers:
                    workers.stop()
                queue.close()
            case _:
                raise SystemExit(f"invalid command: {line}")
        print(json.dumps(reply or [time.perf_counter() - start]), flush=True)


if __name__ == "__main__":
    main()
