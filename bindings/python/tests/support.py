import time
from collections.abc import Callable
from pathlib import Path

import klog

BINDING = Path(__file__).resolve().parent.parent
ROOT = BINDING.parent.parent
BLOCK = bytes(20_000)
# More than a full queue leaves to a handler.
LARGE_BLOCK = BLOCK * 4


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.005)


def waiters(store: klog.Store) -> int:
    return len(store._current.events._waiters)


def values(topic: klog.Topic, **options) -> list[bytes | None]:
    return [record.value for record in topic.subscribe(stop_at_end=True, **options)]


def full_queue(store: klog.Store) -> klog.Topic:
    """Returns a queue that takes no further BLOCK until it is drained."""
    queue = store.topic("full", klog.QUEUE, max_bytes=1 << 20, groups=["slow"])
    try:
        for _ in range(1000):
            queue.send(BLOCK, timeout=0)
    except klog.FullError:
        return queue
    raise AssertionError("the queue has no limit")


def drain(queue: klog.Topic) -> None:
    for message in queue.subscribe("slow", stop_at_end=True):
        message.ack()
