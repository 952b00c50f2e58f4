"""The parts of the benchmark: what each one runs, and the targets of its rows."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import directories
from programs import BUILT, JAVA, Round, rounds_of

# It takes an empty directory.
Source = Callable[[Path], Iterator[Round]]


@dataclass(frozen=True)
class Part:
    # The arguments of `build`.
    programs: list[str]
    sources: list[Source]
    # The least ratio of a row, which is the other cost divided by klog's.
    targets: dict[str, float]


def c_calls(data: Path, rows: str) -> Iterator[Round]:
    return rounds_of(BUILT / "calls", data, rows)


def small_batches(data: Path) -> Iterator[Round]:
    return rounds_of(BUILT / "small", data)


def go_calls(data: Path, records: int) -> Iterator[Round]:
    return rounds_of(BUILT / "calls-go", data, records)


def java_calls(data: Path, records: int) -> Iterator[Round]:
    # RocksDB unpacks its library in the temporary directory.
    return rounds_of(*JAVA, "-Xmx2g", f"-Djava.io.tmpdir={data}", "Calls", data, records)


def on_java22(data: Path, program: str) -> Iterator[Round]:
    java = BUILT / "jdk22/bin/java", "--enable-native-access=ALL-UNNAMED"
    return rounds_of(*java, "-cp", f"{BUILT}/java22:{BUILT}/klog.jar", program, data)


def topic_cursors(data: Path, partitions: int) -> Iterator[Round]:
    yield from rounds_of(BUILT / "topics", data, "cursor", partitions)
    yield from rounds_of(BUILT / "calls-go", data, "topic", partitions)
    yield from rounds_of(*JAVA, "Topics", data, partitions)


def history_updates(data: Path, gb: int) -> Iterator[Round]:
    return rounds_of(BUILT / "topics", data, "history", gb)


def all_parts(records: int) -> dict[str, Part]:
    """The logs of small records in Go and Java have this many `records`."""
    with_kafka = ["c", "jar", "java"]
    return {
        "views": Part(
            with_kafka,
            [
                partial(directories.fetches, per_batch=1),
                partial(directories.fetches, per_batch=100),
                partial(c_calls, rows="views"),
            ],
            {
                "view of 1 MiB, batches of 1, CPU us / Kafka's read": 2,
                "view of 1 MiB, batches of 100, CPU us / Kafka's read": 1,
                "warm catch-up by views, batches of 10 / sendfile": 0.7,
                "warm catch-up by views, batches of 100 / sendfile": 0.7,
                "cold catch-up by views, batches of 100, waits for the disk / sendfile": 0.7,
            },
        ),
        "scans": Part(
            ["c"],
            [partial(c_calls, rows="scans")],
            {
                "scan, batches of 1 / bare scan": 0.8,
                "scan, batches of 100 / bare scan": 0.7,
                "scan, LZ4 events / bare scan": 0.6,
                "gets in order, batches of 1 / one record a call": 0.5,
                "gets in order, batches of 100 / one record a call": 0.5,
                "gets in order, LZ4 events / one record a call": 0.5,
            },
        ),
        "small": Part(
            ["c"],
            [small_batches],
            {
                "append, one record / floor": 0.8,
                "append, a producer's batches of 5 / floor": 0.8,
                "random get, batches of 100, 10-byte values / floor": 0.8,
                "random get, LZ4 batches of 100 / floor": 0.8,
                "default view of 1 MiB, batches of 10 / floor": 0.8,
                "committed get after 30,000 aborts / after 100": 0.8,
                "transactions after 30,000 aborts, half abort / none abort": 0.8,
            },
        ),
        "go": Part(
            ["go"],
            [partial(go_calls, records=records)],
            {
                "Go append, 100 B in batches of 100 / Pebble": 2,
                "Go append, 100 B in batches of 100 / tidwall": 2,
                "Go random Get, 100 B in batches of 1 / a kept cursor": 0.9,
                "Go random Get, 1000000 B in batches of 1 / a kept cursor": 0.9,
                "Go scan, 600 B in batches of 100 / decoding in Go": 0.9,
                "Go OwnedRecords, 100 B in batches of 1 / Pebble": 0.8,
                "Go OwnedRecords, 100 B in batches of 100 / Pebble": 0.8,
                "Go next Get, 100 B in batches of 100 / Pebble": 2,
                "Go synced appends, 100 goroutines / one batch for all": 0.7,
                "Go synced appends, 1000 goroutines / one batch for all": 0.7,
            },
        ),
        "java": Part(
            ["jar", "java"],
            [partial(java_calls, records=records)],
            {
                "Java append, 100 B in batches of 1 / Kafka": 1.1,
                "Java scan, 100 B in batches of 100 / decoding in Java": 0.75,
                "Java scan, 600 B in batches of 100 / decoding in Java": 0.9,
                "Java random get, 100 B in batches of 1 / a kept cursor": 0.9,
                "Java random get, 1000000 B in batches of 1 / a kept cursor": 0.9,
                "Java next get, 100 B in batches of 100 / RocksDB": 2,
                "Java next(wait), median delay / a semaphore and a cursor": 0.85,
            },
        ),
        "java22": Part(
            ["jar", "java22"],
            [partial(on_java22, program="FirstCall"), partial(on_java22, program="SyncedAppends")],
            {"Java first call, CPU ms / JNI": 1 / 1.2},
        ),
        "topics": Part(
            ["c", "go", "jar", "java"],
            [partial(topic_cursors, partitions=count) for count in (200, 2000)],
            {
                f"{language} {row}": target
                for language in ("C", "Go", "Java")
                for count in (200, 2000)
                for row, target in (
                    (f"topic of {count} partitions / in turn", 0.8),
                    (f"merge of {count} partitions / in turn", 0.5),
                    (f"following {count} idle partitions, % of a core / 1%", 1),
                )
            },
        ),
        "history": Part(
            ["c"],
            [partial(history_updates, gb=10)],
            {"1 MB more in a history of 10 GB, ms / in a tenth of it": 0.5},
        ),
        "indexes": Part(
            with_kafka,
            [
                partial(directories.idle_heap, partitions=20),
                partial(directories.idle_heap, partitions=200),
                partial(directories.first_lookup, segments=1),
                partial(directories.first_lookup, segments=10),
            ],
            {
                "20 idle partitions, kB of heap each / Kafka": 1,
                "200 idle partitions, kB of heap each / Kafka": 1,
                "first lookup by time, 1 segments, MB from disk / Kafka": 0.5,
                "first lookup by time, 10 segments, MB from disk / Kafka": 0.5,
            },
        ),
        "partitions": Part(
            with_kafka,
            [partial(directories.deletions, partitions=3000), partial(directories.recovery, partitions=300)],
            {
                "delete-records beside 3000 logs, CPU us / beside 300": 0.5,
                "recovery of 300 partitions, syncs / Kafka": 1,
            },
        ),
        "retention": Part(
            with_kafka,
            [partial(directories.retention, segments=count) for count in (1, 10, 1000)],
            {
                f"retention of {count} segments, ms / {other}": target
                for count in (1, 10, 1000)
                for other, target in (("Kafka", 2), ("floor", 0.8))
            },
        ),
        "recovery": Part(
            ["c"],
            [partial(directories.flushed_recovery, mib=12), partial(directories.flushed_recovery, mib=120)],
            {
                "recovery of 12 flushed MiB with a producer, MB read / without one": 0.5,
                "recovery of 120 flushed MiB with a producer, MB read / without one": 0.5,
            },
        ),
        "compaction": Part(
            ["c"],
            [partial(directories.compaction, maps=2), partial(directories.compaction, maps=20)],
            {
                "compaction of 2 maps of new keys, MB written / the log's size": 1,
                "compaction of 20 maps of new keys, MB written / the log's size": 1,
            },
        ),
    }
