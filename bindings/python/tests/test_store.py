import gc
import os
import re
import sys
import threading
import time
from datetime import datetime, timedelta, timezone
from types import MappingProxyType

import pytest
from support import BINDING, BLOCK, drain, full_queue, until, values, waiters

import klog


def test_records_keep_every_field_after_the_close(store, jobs):
    headers = [("a", b"1"), ("a", None), ("", b""), ("é", b"\0\xff")]
    assert jobs.send("é", key=bytearray(b"k"), headers=headers, timestamp_ms=0) == klog.Position(0, 0)
    second = klog.Record(None, key=b"", headers=MappingProxyType({"b": "2"}))
    assert jobs.send_many([second, b"", memoryview(b"abcd")[::2]]) == [(0, 1), (0, 2), (0, 3)]
    assert jobs.send_many([]) == []
    jobs.send_many([jobs.subscribe().receive()])
    records = list(jobs.subscribe(stop_at_end=True))
    store.close()
    first = b"k", "é".encode(), headers
    expected = [first, (b"", None, [("b", b"2")]), (None, b"", []), (None, b"ac", []), first]
    assert [(r.key, r.value, r.headers) for r in records] == expected
    assert records[0].timestamp_ms == records[4].timestamp_ms == 0 < records[1].timestamp_ms
    assert repr(records[3]) == "<Message jobs-0@3 key=None value=b'ac'>"


def test_a_group_resumes_after_its_acknowledgement(jobs):
    jobs.send_many(["a", "b", "c"])
    for message in jobs.subscribe("mail"):
        if message.value == b"b":
            break
        message.ack()
    assert values(jobs, group="mail") == [b"b", b"c"]


def test_a_reader_starts_where_it_asks(jobs):
    jobs.send_many(klog.Record(str(n), timestamp_ms=1000 + n) for n in range(300))
    assert values(jobs) == [b"%d" % n for n in range(300)]
    assert values(jobs, start=299) == values(jobs, start=datetime.fromtimestamp(1.299, timezone.utc)) == [b"299"]
    with pytest.raises(klog.EndError):
        jobs.subscribe(start="latest", stop_at_end=True).receive()


def test_a_receive_waits_for_a_record_and_a_member_for_its_turn(store, jobs, pool):
    with jobs.subscribe("mail") as first, jobs.subscribe("mail") as second:
        with pytest.raises(TimeoutError):
            first.receive(timedelta(milliseconds=20))
        active, standby = pool.submit(first.receive), pool.submit(second.receive)
        until(lambda: waiters(store) == 2)
        jobs.send("a")
        assert active.result().value == b"a"
        first.close()
        assert standby.result().value == b"a"


def test_writes_wait_for_space(store, pool):
    queue = full_queue(store)
    with pytest.raises(klog.FullError, match="slow"):
        queue.send(BLOCK, timeout=0.02)
    writes = (
        pool.submit(queue.send, BLOCK, key="a"),
        pool.submit(store.update, lambda tx: tx.send(queue, BLOCK, key="b")),
    )
    until(lambda: waiters(store) == 2)
    with queue.subscribe(start="latest") as reader:
        store.topic("full", max_bytes=klog.UNLIMITED)
        assert {reader.receive().key, reader.receive().key} == {b"a", b"b"}
    assert [write.exception() for write in writes] == [None, None]
    waiting = pool.submit(full_queue(store).send, BLOCK)
    until(lambda: waiters(store))
    drain(queue)
    assert waiting.result().offset > 0


def test_concurrent_updates_count_once(store, pool):
    table = store.topic("counts", klog.TABLE)

    def increment(tx):
        tx.send(table, str(int(tx.get(table, "n") or 0) + 1), key="n")
        return int(tx.get(table, "n"))

    assert sorted(pool.map(store.update, [increment] * 40)) == list(range(1, 41))
    assert (table.get("n"), table.get_record("n").offset) == (b"40", 39)
    table.send_many([klog.Record(None, key="n"), klog.Record("", key="")])
    assert (table.get("n"), table.get("")) == (None, b"")


def test_a_failed_update_stores_nothing_and_reruns_if_its_gets_are_outdated(store, jobs):
    table = store.topic("stock", klog.TABLE)

    def fail(tx):
        tx.send_many(jobs, ["lost"])
        if (seen := tx.get(table, "tea")) is None:
            table.send("1", key="tea")
        raise KeyError(seen)

    with pytest.raises(KeyError, match="b'1'"):
        store.update(fail)

    def outdate(tx):
        # Without the pause, the limit of 100 runs may come before the timeout.
        time.sleep(0.001)
        table.send(tx.get(table, "tea"), key="tea")

    with pytest.raises(klog.TimedOutError):
        store.update(outdate, timeout=0.02)
    assert values(jobs) == []


def test_an_update_acknowledges_once(store, jobs):
    jobs.send("a")
    with jobs.subscribe("mail") as subscription:
        message = subscription.receive()
        store.update(lambda tx: tx.ack(message))
        with pytest.raises(klog.NotHeldError):
            store.update(lambda tx: tx.ack(message))


def test_status_metrics_and_deletion(store):
    names = [f"{n:0200}" for n in range(45)]
    options = {"max_bytes": 4 << 20, "max_age": 60, "config": {"compression.type": "zstd"}}
    orders = store.topic("orders", klog.QUEUE, partitions=2, groups=names, **options)
    orders.send(bytes(500_000))
    status = store.status().topics["orders"]
    assert (status.kind, status.partitions, status.records, status.error) == (klog.QUEUE, 2, 1, None)
    assert (status.max_bytes, status.max_age) == (4 << 20, timedelta(minutes=1)) and status.bytes < 400_000
    assert {name: group.lag for name, group in status.groups.items()} == dict.fromkeys(names, 1)
    assert store.metrics().endswith("# EOF\n")
    store.topic("orders", max_age=klog.UNLIMITED).delete_group(names[0])
    status = store.status().topics["orders"]
    assert (sorted(status.groups), status.max_age) == (names[1:], None)
    store.delete_topic("orders")
    with pytest.raises(klog.NotFoundError):
        store.topic("orders")


def test_a_backup_is_a_store(store, jobs, tmp_path):
    jobs.send("a")
    store.topic("old", klog.HISTORY).send("b")
    store.backup(tmp_path / "copy")
    store.delete_topic("old")
    store.backup(tmp_path / "copy", overwrite=True, prune=True)
    with klog.open(tmp_path / "copy", read_only=True) as copy:
        copy.verify()
        assert list(copy.status().topics) == ["jobs"] and values(copy.topic("jobs")) == [b"a"]
        with pytest.raises(klog.ReadOnlyError):
            copy.topic("jobs").send("b")


def test_corruption_raises_and_recovery_is_logged(path, caplog):
    with klog.open(path) as store:
        for letter in "abcd":
            store.topic("events", klog.HISTORY).send(letter * 5000)
    (segment,) = path.glob("events-0/*.log")
    segment.write_bytes(segment.read_bytes().replace(b"bbbb", b"bxbb", 1))
    with klog.open(path) as store:
        for call in store.verify, lambda: values(store.topic("events")):
            with pytest.raises(klog.CorruptError):
                call()
        assert [r.missed for r in store.topic("events").subscribe(stop_at_end=True, skip_corrupt=True)] == [0, 1, 0]
    caplog.clear()
    segment.write_bytes(segment.read_bytes()[:-10])
    with klog.open(path, salvage=True) as store:
        assert values(store.topic("events")) == [b"a" * 5000, b"c" * 5000]
    assert any(entry.name == "klog" and "events" in entry.message for entry in caplog.records)


def test_an_unreferenced_store_releases_its_threads_and_descriptors(path):
    def use():
        klog.open(path, exclusive=True).topic("jobs", klog.QUEUE).send("a")
        until(lambda: not any(thread.name.startswith("klog") for thread in threading.enumerate()))
        return len(os.listdir("/dev/fd"))

    assert use() >= use()


def test_calls_leak_no_objects(store):
    table = store.topic("table", klog.TABLE)

    def use():
        for _ in range(150):
            position = table.send(bytearray(b"value"), key="key", headers={"name": memoryview(b"value")})
            assert values(table, start=position.offset) == [table.get(bytearray(b"key"))]
        gc.collect()
        return sys.getallocatedblocks()

    # The interpreter's caches fill during the first two rounds.
    use()
    before = use()
    assert use() - before < 100


def test_every_function_of_the_store_is_wrapped():
    source = "".join(file.read_text() for file in [*BINDING.glob("src/klog/*.py"), BINDING / "native/records.c"])
    functions = {name for name in dir(klog._native.lib) if name.startswith("klog_") and not name.endswith("_packed")}
    called = {name.removesuffix("_packed") for name in re.findall(r"klog_\w+", source)}
    assert len(functions) > 25 and not functions - called
