"""The rows about whole directories. Each function takes an empty directory, and yields its rounds."""

import os
import shutil
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from engines import Engine
from programs import Round

MIB = 1 << 20
NOW_MS = int(time.time() * 1000)
YESTERDAY_MS = NOW_MS - 86_400_000
ROUNDS = 5
# The engine follows Kafka unless it gets this setting.
DEFAULT_RULES = "klog.defaults=application"
# 34 records make a batch of 4.2 kB. So each batch has an entry in both indexes, as each 4 KiB of smaller batches does.
RECORDS, BATCHES_PER_MIB = 34, 247
# With an index entry for each record, a segment of 46 MB has the indexes of a default segment of 1 GiB.
SINGLE_BATCH_BYTES, DEFAULT_ENTRIES = 184, 1024 * BATCHES_PER_MIB
DENSE_INDEXES = "log.index.interval.bytes=0", f"log.segment.bytes={DEFAULT_ENTRIES * SINGLE_BATCH_BYTES}"


def write_log(data: Path, commands: list[tuple[object, ...]], *settings: str) -> None:
    """Runs klog's commands on the log t-0, and shuts the directory down cleanly."""
    with Engine("klog") as klog:
        klog.open(data, *settings)
        for command in commands:
            klog.run(*command)
        klog.run("close")


def multiply(data: Path, partitions: int) -> None:
    """Copies t-0 to further partitions. They share the .log file of its first segment, which must not change."""
    first = data / "t-0" / f"{0:020}.log"
    for partition in range(1, partitions):
        copy = data / f"t-{partition}"
        shutil.copytree(first.parent, copy, ignore=shutil.ignore_patterns(first.name), copy_function=shutil.copyfile)
        os.link(first, copy / first.name)
    # This enters the copies in the checkpoints.
    write_log(data, [])


def write_small_partitions(data: Path, partitions: int) -> None:
    write_log(data, [("append", 30, RECORDS, YESTERDAY_MS), ("roll",), ("append", 1, RECORDS, YESTERDAY_MS)])
    multiply(data, partitions)


def drop_pages(data: Path) -> None:
    """Removes the files from the page cache. They must be synced, and not mapped."""
    for path in data.rglob("*.*"):
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def against_kafka(row: str, cost: Callable[[str], float]) -> Round:
    return f"{row} / Kafka", cost("klog"), cost("Kafka")


def fetches(data: Path, per_batch: int) -> Iterator[Round]:
    """The step of a broker's fetch that precedes sendfile."""
    write_log(data, [("append", 100_000 // per_batch, per_batch, YESTERDAY_MS)])

    def microseconds(name: str, command: str, warm_up: int) -> list[float]:
        with Engine(name) as engine:
            engine.open(data)
            engine.run(command, warm_up)
            costs = [engine.run(command, 1000).cpu_ms for _ in range(ROUNDS)]
            engine.run("close")
        return costs

    unchecked = microseconds("klog", "fetch", warm_up=100)
    checked = microseconds("klog", "fetch-checked", warm_up=100)
    kafka = microseconds("Kafka", "fetch", warm_up=60_000)
    for view, costs in ("view", unchecked), ("checked view", checked):
        for ours, theirs in zip(costs, kafka, strict=True):
            yield f"{view} of 1 MiB, batches of {per_batch}, CPU us / Kafka's read", ours, theirs


def idle_heap(data: Path, partitions: int) -> Iterator[Round]:
    """Idle partitions whose active segments are a quarter full."""
    logs = data / "logs"
    write_log(logs, [("append", DEFAULT_ENTRIES // 4, 1, YESTERDAY_MS)], *DENSE_INDEXES)
    multiply(logs, partitions)
    with Engine("klog") as klog:
        klog_kb = klog.run("open", logs, *DENSE_INDEXES).heap_mb * 1e3
        klog.run("close")
    with Engine("Kafka") as kafka:
        # The first manager loads the classes.
        kafka.run("open", data / "empty")
        before = kafka.run("heap").reply
        kafka.run("open", logs, *DENSE_INDEXES)
        kafka_kb = (kafka.run("heap").reply - before) / 1e3
    yield f"{partitions} idle partitions, kB of heap each / Kafka", klog_kb / partitions, kafka_kb / partitions


def first_lookup(data: Path, segments: int) -> Iterator[Round]:
    """The first lookup of a recent time after a restart, when no file is in memory."""
    records = segments * DEFAULT_ENTRIES
    offset = records - 100
    write_log(data, [("append", records, 1, YESTERDAY_MS), ("roll",)], *DENSE_INDEXES)

    def disk_mb(name: str) -> float:
        with Engine(name) as engine:
            drop_pages(data)
            engine.open(data, *DENSE_INDEXES)
            found = engine.run("time", YESTERDAY_MS + offset)
            engine.run("close")
        if found.reply != offset:
            raise SystemExit(f"{name} found the offset {found.reply} instead of {offset}")
        return found.disk_mb

    yield against_kafka(f"first lookup by time, {segments} segments, MB from disk", disk_mb)


def deletions(data: Path, partitions: int) -> Iterator[Round]:
    """Delete-records in one log at a time, as the raft groups or the consumers of one process call it."""

    def microseconds(beside: int) -> list[float]:
        logs = 10
        shutil.rmtree(data)
        write_small_partitions(data, beside)
        with Engine("klog") as klog:
            klog.open(data, logs=logs)
            return [klog.run("delete", before + 1).cpu_ms * 1e3 / logs for before in range(ROUNDS)]

    for many, few in zip(microseconds(partitions), microseconds(partitions // 10), strict=True):
        yield f"delete-records beside {partitions} logs, CPU us / beside {partitions // 10}", many, few


def retention(data: Path, segments: int) -> Iterator[Round]:
    """One run of retention that deletes all closed segments of a log. The time includes the removal of their files."""
    written, logs = data / "written", data / "logs"
    rolls: list[tuple[object, ...]] = [("append", 4, RECORDS, YESTERDAY_MS), ("roll",)]
    write_log(written, [*rolls * segments, ("append", 1, RECORDS, NOW_MS)], DEFAULT_RULES)

    def milliseconds(engine: Engine) -> float:
        shutil.copytree(written, logs)
        os.sync()
        # By default, klog removes the files of a log with a limit at once, and Kafka a minute later.
        at_once = DEFAULT_RULES if engine.name == "klog" else "log.file.delete.delay.ms=0"
        engine.open(logs, "log.retention.ms=3600000", at_once)
        retained = engine.run("retain")
        left = len(list(logs.glob("t-0/*.log*")))
        engine.run("close")
        shutil.rmtree(logs)
        if (retained.reply, left) != (segments, 1):
            raise SystemExit(f"retention deleted {retained.reply} of {segments} segments, and left {left} files")
        return retained.wall_ms

    def floor_milliseconds() -> float:
        """Removes the same files, and syncs their directory once."""
        shutil.copytree(written, logs)
        os.sync()
        active = max(logs.glob("t-0/*.log")).stem
        files = sorted(file for file in logs.glob("t-0/0*") if file.stem < active)
        directory = os.open(logs / "t-0", os.O_RDONLY)
        began = time.perf_counter()
        for file in files:
            file.unlink()
        os.fsync(directory)
        seconds = time.perf_counter() - began
        os.close(directory)
        shutil.rmtree(logs)
        return seconds * 1e3

    with Engine("klog") as klog, Engine("Kafka") as kafka:
        # This loads and compiles Kafka's classes.
        milliseconds(kafka)
        for _ in range(ROUNDS):
            own = milliseconds(klog)
            yield f"retention of {segments} segments, ms / Kafka", own, milliseconds(kafka)
            yield f"retention of {segments} segments, ms / floor", own, floor_milliseconds()


def recovery(data: Path, partitions: int) -> Iterator[Round]:
    """Each partition gets one append after a clean start. Then the process is killed, and another one recovers."""

    def syncs(name: str) -> float:
        shutil.rmtree(data)
        write_small_partitions(data, partitions)
        with Engine(name) as killed:
            killed.open(data, logs=partitions)
            killed.run("append", partitions, RECORDS, NOW_MS)
        with Engine(name) as recovering:
            return recovering.run("open", data).syncs

    yield against_kafka(f"recovery of {partitions} partitions, syncs", syncs)


def flushed_recovery(data: Path, mib: int) -> Iterator[Round]:
    """Recovery after a kill, of an active segment that was flushed and checkpointed but for its last ten batches."""

    def read_mb(has_producer: bool) -> float:
        shutil.rmtree(data)
        with Engine("klog") as killed:
            killed.open(data)
            if has_producer:
                killed.run("producer")
            killed.run("append", mib * BATCHES_PER_MIB, RECORDS, YESTERDAY_MS)
            killed.run("flush")
            killed.run("append", 10, RECORDS, NOW_MS)
        with Engine("klog") as recovering:
            return recovering.run("open", data).read_mb

    yield f"recovery of {mib} flushed MiB with a producer, MB read / without one", read_mb(True), read_mb(False)


def compaction(data: Path, maps: int) -> Iterator[Round]:
    """Compacts keys that all differ, and that fill the cleaner's map so many times."""
    map_bytes, batches_per_map = 700_000, 250
    settings = "log.cleanup.policy=compact", f"log.segment.bytes={4 * MIB}"
    write_log(data, [("append", maps * batches_per_map, 100, YESTERDAY_MS), ("roll",)], *settings)
    size_mb = sum(path.stat().st_size for path in data.rglob("*.log")) / 1e6
    with Engine("klog") as klog:
        klog.open(data, *settings)
        written_mb = klog.run("clean", map_bytes).written_mb
    # The least figure that the report can show keeps the ratio readable.
    yield f"compaction of {maps} maps of new keys, MB written / the log's size", max(written_mb, 0.1), size_mb
