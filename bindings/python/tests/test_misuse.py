import pickle
import random
from contextlib import suppress

import pytest
from support import BLOCK, full_queue, until, values, waiters

import klog


async def asynchronous(argument):
    pass


def test_bad_arguments_raise_and_store_nothing(store, jobs, tmp_path):
    table = store.topic("table", klog.TABLE)
    for call in [
        lambda: klog.open(5),
        lambda: jobs.send(5),
        lambda: jobs.send("a", key=[1]),
        lambda: jobs.send("a", headers="ab"),
        lambda: jobs.send("a", headers={b"name": "a"}),
        lambda: jobs.send("a", headers=iter([("name", "a")])),
        lambda: jobs.send("a", timestamp_ms=1.5),
        lambda: jobs.send("a", timeout="1"),
        lambda: jobs.send_many("abc"),
        lambda: jobs.send_many(["a", ("key", "value")]),
        lambda: jobs.work("mail", None),
        lambda: table.get(None),
        lambda: store.topic("new", klog.QUEUE, groups="mail"),
        lambda: store.update(asynchronous),
        lambda: store.update(lambda tx: tx.send("jobs", "a")),
        lambda: store.update(lambda tx: tx.ack(None)),
        lambda: pickle.dumps(jobs),
        klog.Message,
    ]:
        with pytest.raises(TypeError):
            call()
    for call in [
        lambda: klog.open(""),
        lambda: klog.open(tmp_path / "other", max_bytes=0),
        lambda: klog.open(tmp_path / "other").update(lambda tx: tx.send(jobs, "a")),
        lambda: jobs.send("\ud800"),
        lambda: jobs.send(bytes(20 << 20)),
        lambda: jobs.send("a", timeout=float("nan")),
        lambda: jobs.subscribe(""),
        lambda: jobs.subscribe(start="first"),
        lambda: jobs.subscribe("mail", attempts=2),
        lambda: jobs.work("mail", print, workers=0),
        lambda: jobs.work("mail", print, delays=[]),
        lambda: jobs.work(None, print),
        lambda: table.send("no key"),
        lambda: store.topic("jobs", klog.TABLE),
        lambda: store.topic("a/b", klog.QUEUE),
        lambda: store.topic("new", klog.QUEUE, groups=["a,b"]),
        lambda: store.topic("new", klog.QUEUE, config={"retention.ms": 1}),
    ]:
        with pytest.raises(ValueError):
            call()
    assert {name: topic.records for name, topic in store.status().topics.items()} == {"jobs": 0, "table": 0}


def test_random_arguments_are_stored_or_refused(jobs):
    odd = [None, None, None, b"", "a", 1, -(2**70), object(), (), [()], [("a",)], {"a": 1}, {"a": None}, bytearray(3)]
    draw, stored = random.Random(1).choice, 0
    for _ in range(3000):
        with suppress(TypeError, OverflowError):
            jobs.send(draw(odd), key=draw(odd), headers=draw(odd), timestamp_ms=draw(odd))
            stored += 1
    assert len(values(jobs)) == stored > 20


def test_use_after_close_raises(store, jobs):
    jobs.send_many(["a", "b"])
    reader, closed, member = jobs.subscribe(), jobs.subscribe(), jobs.subscribe("mail")
    *_, message = next(reader), next(closed), next(member)
    tx = store.update(lambda tx: tx)
    closed.close()
    member.close()
    for call in closed.__next__, message.ack, lambda: tx.send(jobs, "a"):
        with pytest.raises(klog.ClosedError):
            call()
    store.close()
    for call in reader.__next__, message.ack, store.status, store.verify, jobs.subscribe, lambda: jobs.send("a"):
        with pytest.raises(klog.ClosedError) as raised:
            call()
    assert pickle.loads(pickle.dumps(raised.value)).status == "KLOG_ERR_CLOSED"


def test_a_close_ends_waiting_and_running_threads(store, jobs, pool):
    alone, busy = jobs.subscribe(), store.topic("busy", klog.HISTORY)
    first = pool.submit(alone.receive)
    calls = [
        pool.submit(full_queue(store).send, BLOCK),
        pool.submit(jobs.subscribe("audit").receive),
        pool.submit(jobs.work, "mail", print, workers=3),
    ]
    until(lambda: waiters(store) == 6)
    alone.close()
    assert isinstance(first.exception(), klog.ClosedError)
    calls += [pool.submit(all, iter(lambda: busy.send("a"), None)) for _ in range(3)]
    calls += [pool.submit(list, busy.subscribe()) for _ in range(3)]
    until(lambda: len(values(busy)) > 20)
    store.close()
    assert [type(call.exception()) for call in calls] == [klog.ClosedError] * 9
