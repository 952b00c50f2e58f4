"""klog's queue. It encodes jobs as JSON, because honker does."""

import json
import threading
from collections.abc import Callable
from typing import Any

import klog


class Queue:
    def __init__(self, mode: str) -> None:
        self._store = klog.open("store", defer_sync=mode == "deferred")
        self._topic = self._store.topic("jobs", klog.QUEUE)

    def send(self, job: object) -> None:
        self._topic.send(json.dumps(job))

    def send_batch(self, jobs: list[object]) -> None:
        self._topic.send_many([json.dumps(job) for job in jobs])

    def work(self, workers: int, handle: Callable[[Any], None], stop: threading.Event) -> None:
        self._topic.work("workers", lambda job: handle(json.loads(job.value or b"")), workers=workers, stop=stop)

    def unfinished(self) -> int:
        return self._store.status().topics["jobs"].groups["workers"].lag

    def close(self) -> None:
        self._store.close()
