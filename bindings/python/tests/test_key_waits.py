import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import until

import klog
from klog import aio
from klog._key_wait import KeyWait


def waits(store):
    [line] = [line for line in store.metrics().splitlines() if line.startswith("klog_store_key_waits ")]
    return int(line.split()[1])


@pytest.fixture
def table(store):
    return store.topic("table", klog.TABLE)


def test_a_wait_ends_with_a_value_beyond_its_offset(store, table):
    first = table.send("first", key="k")
    assert table.wait_for_key("k", timeout=0).value == b"first"
    for timeout in 0, 0.02:
        with pytest.raises(klog.TimedOutError, match="no new record"):
            table.wait_for_key("k", after=first.offset, timeout=timeout)
    until(lambda: waits(store) == 0)
    large = bytes(100_000)
    with ThreadPoolExecutor() as pool:
        wait = pool.submit(table.wait_for_key, "k", first.offset, 60)
        until(lambda: waits(store) == 1)
        table.send(None, key="k")
        table.send(large, key="k")
        assert wait.result().value == large


def test_misuse_and_the_close_end_a_wait(store, table):
    with pytest.raises(TypeError, match="the key"):
        table.wait_for_key(None)
    with pytest.raises(klog.InvalidError, match="-2"):
        table.wait_for_key("k", after=-2)
    with ThreadPoolExecutor() as pool:
        wait = pool.submit(table.wait_for_key, "k")
        until(lambda: waits(store) == 1)
        store.close()
        assert isinstance(wait.exception(), klog.ClosedError)


def test_ten_thousand_tasks_wait_without_threads_and_leave_nothing_when_cancelled(store):
    count = 10_000

    async def run(wrapped):
        table = await wrapped.topic("table", klog.TABLE)
        before = threading.active_count()
        tasks = [asyncio.create_task(table.wait_for_key(str(n))) for n in range(count)]
        await asyncio.to_thread(until, lambda: waits(store) == count)
        assert threading.active_count() < before + 70
        served, cancelled = tasks[:1000], tasks[1000:]
        await table.send_many(klog.Record(str(n), key=str(n)) for n in range(len(served)))
        assert [int(record.value) for record in await asyncio.gather(*served)] == list(range(len(served)))
        for task in cancelled:
            task.cancel()
        await asyncio.wait(cancelled)
        assert all(task.cancelled() for task in cancelled)
        with pytest.raises(klog.TimedOutError):
            await table.wait_for_key("0", after=served[0].result().offset, timeout=0.02)

    asyncio.run(run(aio.Store(store)))
    until(lambda: waits(store) == 0)
    assert not store._current.events._key_waiters


def test_asyncio_waits_that_queue_beyond_their_timeout_still_get_existing_records(store, table, monkeypatch):
    def slowly(wait, limit_ms, attempt=KeyWait.attempt):
        time.sleep(0.02)
        return attempt(wait, limit_ms)

    # The line then takes 3 seconds, which is more than a call waits for a reply.
    monkeypatch.setattr(KeyWait, "attempt", slowly)
    table.send("v", key="k")

    async def main():
        topic = aio.Topic(aio.Store(store), "table")
        return await asyncio.gather(*(topic.wait_for_key("k", timeout=0.001) for _ in range(300)))

    assert {record.value for record in asyncio.run(main())} == {b"v"}
