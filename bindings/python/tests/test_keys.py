import asyncio

import pytest

import klog
from klog import _keys, aio

MANY = 2 * _keys._PAGE_RECORDS + 5
LARGE = bytes(2 * _keys._PAGE_BYTES)


def keys(records):
    return [record.key for record in records]


def values(records):
    return [record.value for record in records]


@pytest.fixture(autouse=True)
def without_spare_buffers():
    """A buffer that an earlier test has enlarged would hide the retry for LARGE."""
    _keys._spare_buffers.clear()


@pytest.fixture
def table(store):
    return store.topic("table", klog.TABLE, partitions=3)


@pytest.fixture
def history(store):
    return store.topic("history", klog.HISTORY, partitions=3)


@pytest.fixture
def pages(monkeypatch):
    """Has an entry for each call of the library."""
    calls = []
    request_once = _keys.request_once

    def counted(*args, **options):
        calls.append(args)
        return request_once(*args, **options)

    monkeypatch.setattr(_keys, "request_once", counted)
    return calls


@pytest.mark.parametrize(
    ("selected", "expected"),
    [
        ({}, [b"", b"\0", b"a", b"a\0", b"a\0b", b"b", b"\xff"]),
        ({"prefix": b"a\0"}, [b"a\0", b"a\0b"]),
        ({"start": "a", "end": bytearray(b"b")}, [b"a", b"a\0", b"a\0b"]),
        ({"prefix": "a", "after": "a"}, [b"a\0", b"a\0b"]),
        ({"after": "", "end": "a"}, [b"\0"]),
        ({"end": ""}, []),
    ],
)
def test_a_range_selects_keys_in_byte_order(table, selected, expected):
    table.send_many(klog.Record("v", key=key) for key in [b"\xff", "b", "a\0b", "a\0", "a", "\0", "", "deleted"])
    table.send(None, key="deleted")
    assert keys(table.scan(**selected)) == expected
    assert keys(table.scan(**selected, limit=2)) == expected[:2]
    assert table.count_keys(**selected) == len(expected)


def test_a_scan_returns_whole_records_that_cannot_be_acknowledged(store, table):
    table.send("old", key="k")
    at = table.send("", key="k", headers=[("a", "b"), ("null", None)], timestamp_ms=5)
    [record] = table.scan()
    assert (record.value, record.timestamp_ms, record.headers) == (b"", 5, [("a", b"b"), ("null", None)])
    assert (record.partition, record.offset) == at
    with pytest.raises(klog.InvalidError, match="cannot be acknowledged"):
        klog.Message.ack_many([record])
    with pytest.raises(klog.InvalidError, match="cannot be acknowledged"):
        store.update(lambda tx: tx.ack(record))


def test_a_scan_reads_only_the_pages_that_it_needs(table, pages):
    expected = [b"%05d" % n for n in range(MANY)]
    table.send_many(klog.Record("v", key=key) for key in expected)
    scan = table.scan()
    assert not pages
    assert next(scan).key == expected[0]
    assert len(pages) == 1
    assert keys(scan) == expected[1:]
    assert keys(table.scan(limit=MANY - 1)) == expected[:-1]
    pages.clear()
    assert keys(table.scan(prefix="000")) == expected[:100]
    assert len(pages) == 1


def test_a_record_may_be_larger_than_the_buffer(store, history):
    expected = [b"small", LARGE, LARGE + b"more", b"last"]
    for n, value in enumerate(expected):
        history.send(value, key=f"row-{n}")
        history.send(value, key="entity")
    assert values(history.scan(prefix="row")) == values(history.read_key("entity")) == expected
    assert values(store.update(lambda tx: tx.read_key(history, "entity"))) == expected


@pytest.mark.parametrize("key", [b"", b"a\0"])
def test_read_key_returns_the_records_of_one_key_in_order(store, history, key):
    expected = [*(b"%d" % n for n in range(MANY)), None]
    history.send_many(klog.Record(value, key=each) for value in expected for each in (key, key + b"\0"))
    events = history.read_key(key)
    assert values(events) == expected
    assert values(history.read_key(key, events[3].offset, MANY - 4)) == expected[3:-2]
    assert values(store.update(lambda tx: tx.read_key(history, key, events[3].offset + 1))) == expected[4:]
    assert history.read_key("absent") == []


def test_reverse_reads_page_and_resume(store, history):
    numbers = [b"%05d" % n for n in range(MANY)]
    history.send_many(klog.Record(number, key=key) for number in numbers for key in ("k", number))
    descending = numbers[::-1]
    assert keys(history.scan(reverse=True)) == [b"k", *descending]
    assert keys(history.scan(prefix="000", after="00050", limit=2, reverse=True)) == [b"00049", b"00048"]
    events = history.read_key("k", reverse=True)
    assert values(events) == descending
    assert values(history.read_key("k", limit=2, reverse=True, before=events[2].offset)) == descending[3:5]
    assert history.read_key("k", reverse=True, before=0) == []
    for invalid in {"before": 5}, {"reverse": True, "start": 5}, {"reverse": True, "before": -1}:
        with pytest.raises(klog.InvalidError, match="before"):
            history.read_key("k", **invalid)

    async def run(store):
        topic = await store.topic("history", klog.HISTORY)
        assert [record.key async for record in topic.scan(after="k", reverse=True)] == descending
        assert values(await topic.read_key("k", reverse=True, before=events[0].offset)) == descending[1:]

        async def read(tx):
            return await tx.read_key(topic, "k", limit=2, reverse=True, before=events[0].offset)

        assert values(await store.update(read)) == descending[1:3]

    asyncio.run(run(aio.Store(store)))


def test_a_transaction_runs_again_if_a_key_that_it_read_has_changed(store, history):
    seen = []

    def append(tx):
        tx.send(history, "own", key="k")
        seen.append(values(tx.read_key(history, "k")))
        if len(seen) < 3:
            history.send("other", key="k")

    store.update(append)
    assert seen == [[], [b"other"], [b"other", b"other"]]
    assert values(history.read_key("k")) == [b"other", b"other", b"own"]


def test_positions_are_in_the_order_of_the_sends(store, table, history):
    sends = [(history if n % 3 else table, str(n)) for n in range(100)]

    def send(tx):
        for topic, key in sends:
            tx.send(topic, "v", key=key)
        tx.send_later(history, "v", key="later", delay=3600)

    positions = store.update_with_positions(send)
    records = [topic.get_record(key) for topic, key in sends]
    assert positions == [(record.partition, record.offset) for record in records]
    assert store.update_with_positions(lambda tx: None) == []


def test_end_offsets_cover_each_partition(history):
    at = history.send_many([klog.Record("v", key="k")] * 2)[0]
    assert history.end_offsets() == [klog.Position(n, 2 if n == at.partition else 0) for n in range(3)]


def test_invalid_arguments(table, history, jobs):
    for call in lambda: table.scan(prefix=1), lambda: history.read_key(None), lambda: history.read_key("k", "0"):
        with pytest.raises(TypeError):
            call()
    for call in lambda: table.scan(limit=0), lambda: history.read_key("k", -1), jobs.count_keys:
        with pytest.raises(klog.InvalidError):
            call()


def test_asyncio(store):
    async def run(store):
        history = await store.topic("history", klog.HISTORY)
        expected = [b"%05d" % n for n in range(MANY)]
        await history.send_many(klog.Record("v", key=key) for key in expected)
        assert [record.key async for record in history.scan(after=expected[0])] == expected[1:]
        assert await history.count_keys(prefix="000") == 100
        seen = []

        async def append(tx):
            seen.append(values(await tx.read_key(history, "k")))
            if len(seen) == 1:
                await history.send("other", key="k")
            tx.send(history, "own", key="k")

        assert await store.update_with_positions(append) == [(0, MANY + 1)]
        assert seen == [[], [b"other"]]
        assert values(await history.read_key("k", MANY + 1)) == [b"own"]
        assert await history.end_offsets() == [(0, MANY + 2)]

    asyncio.run(run(aio.Store(store)))


@pytest.mark.parametrize(
    "read",
    [
        lambda history: history.wait_for_key("k"),
        lambda history: history.read_key("k", limit=1)[0],
        lambda history: next(history.scan(limit=1)),
    ],
)
def test_a_large_record_needs_a_new_buffer_only_once(history, pages, read):
    history.send(LARGE, key="k")
    first = read(history)
    assert len(pages) == 2
    (buffer,) = _keys._spare_buffers
    assert read(history).value == first.value == LARGE
    assert len(pages) == 3
    assert list(_keys._spare_buffers) == [buffer]


def test_a_very_large_buffer_is_not_kept(history, monkeypatch):
    monkeypatch.setattr(_keys, "_SPARE_BYTES_MAX", len(LARGE))
    history.send(LARGE, key="k")
    assert values(history.read_key("k")) == [LARGE]
    assert not _keys._spare_buffers


def test_concurrent_reads_keep_their_own_records(history, pool):
    names = [str(number).encode() for number in range(200)]
    history.send_many([klog.Record(name * 1000, key=name) for name in names])
    found = list(pool.map(history.read_key, names))
    assert [values(records) for records in found] == [[name * 1000] for name in names]
