"""Timeouts use real time, whatever freezegun shows."""

import asyncio
import threading
from pathlib import Path

import pytest
from freezegun import freeze_time
from support import BINDING, BLOCK, full_queue

import klog
from klog import aio


def test_each_wait_times_out(path: Path) -> None:
    with klog.open(path) as store, freeze_time("2030-01-01"):
        table, full = store.topic("table", klog.TABLE), full_queue(store)
        with pytest.raises(klog.TimedOutError):
            table.subscribe().receive(timeout=0.02)
        with pytest.raises(klog.TimedOutError):
            table.wait_for_key("k", timeout=0.02)
        with pytest.raises(klog.FullError):
            full.send(BLOCK, timeout=0.02)
        with pytest.raises(klog.FullError):
            store.update(lambda tx: tx.send(full, BLOCK), timeout=0.02)


def test_a_wait_of_asyncio_times_out(path: Path) -> None:
    async def receive() -> None:
        async with aio.open(path) as store, (await store.topic("jobs", klog.QUEUE)).subscribe() as reader:
            await reader.receive(timeout=0.02)

    with freeze_time("2030-01-01", real_asyncio=True), pytest.raises(klog.TimedOutError):
        asyncio.run(receive())


def test_a_step_of_the_frozen_clock_ends_no_wait(path: Path) -> None:
    with klog.open(path) as store:
        table = store.topic("table", klog.TABLE)
        sender = threading.Timer(0.05, table.send, ["v"], {"key": "k"})
        with freeze_time("2030-01-01", auto_tick_seconds=3600):
            sender.start()
            assert table.wait_for_key("k", timeout=60).value == b"v"
        sender.join()


def test_only_one_module_reads_a_clock() -> None:
    sources = (BINDING / "src/klog").glob("*.py")
    assert [source.name for source in sources if "\nimport time\n" in source.read_text()] == ["_clock.py"]
