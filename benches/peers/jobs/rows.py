"""The contestants, what each guarantees, and the rows with their targets."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial

from measure import Figures, Trial, backlog, first_run, idle_threads, import_time, latency, sends
from process import Contestant

SYNCED = "survives a crash and power loss"
WITHIN_100_MS = "survives a crash; power loss can undo the last 100 ms"
# nats-server writes a message, and the tombstone of an acknowledged one, before it replies. See server/filestore.go.
WITHIN_2_MIN = "survives a crash; power loss can undo the last 2 minutes"
NOT_AWAITED = "is not awaited, so a crash can lose it"
# honker sets journal_mode=WAL, synchronous=NORMAL and wal_autocheckpoint=10000.
AT_CHECKPOINT = "survives a crash; power loss can undo all since SQLite's last checkpoint, up to 10,000 pages"

KLOG = Contestant("klog", "go", "klog", "default", SYNCED, WITHIN_100_MS)
KLOG_DEFERRED = Contestant("klog deferred", "go", "klog", "deferred", WITHIN_100_MS, WITHIN_100_MS)
NATS = Contestant("NATS", "go", "nats", "default", WITHIN_2_MIN, NOT_AWAITED)
NATS_AWAITED = Contestant("NATS awaited", "go", "nats", "awaited", WITHIN_2_MIN, WITHIN_2_MIN)
NATS_SYNCED = Contestant("NATS synced", "go", "nats", "synced", SYNCED, NOT_AWAITED)
PY_KLOG, PY_KLOG_DEFERRED = (replace(who, language="python") for who in (KLOG, KLOG_DEFERRED))
HONKER = Contestant("honker", "python", "honker", "default", AT_CHECKPOINT, AT_CHECKPOINT)
HONKER_SYNCED = Contestant("honker synced", "python", "honker", "synced", SYNCED, SYNCED)


@dataclass(frozen=True)
class Pair:
    """A comparison. Its targets are by unit: a lower bound for the ratio, or an upper bound for klog's figure."""

    klog: Contestant
    peer: Contestant
    least_ratio: Figures = field(default_factory=dict)
    most: Figures = field(default_factory=dict)


@dataclass(frozen=True)
class Row:
    """A measurement of some pairs. `durability` is None if the row stores nothing."""

    name: str
    measure: Callable[[Trial], Figures]
    pairs: list[Pair]
    durability: Callable[[Contestant], str] | None

    @property
    def contestants(self) -> list[Contestant]:
        return list(dict.fromkeys(who for pair in self.pairs for who in (pair.klog, pair.peer)))


def of_sends(who: Contestant) -> str:
    return f"a send {who.sends}"


def of_acks(who: Contestant) -> str:
    return f"an acknowledgement {who.acks}"


def backlogs() -> Iterator[Row]:
    for is_second, workers, target in (False, 1, 2.5), (False, 8, 2.5), (True, 1, 3.5), (True, 8, 2.0):
        name = f"backlog, {'second process' if is_second else 'owner'}, {workers} worker{'s' if workers > 1 else ''}"
        measure = partial(backlog, workers=workers, is_second=is_second)
        against_nats = [Pair(KLOG, NATS_AWAITED, {"jobs/s": target}), Pair(KLOG, NATS)]
        yield Row(f"Go: {name}", partial(measure, jobs=20_000), against_nats, of_acks)
        yield Row(f"Python: {name}", partial(measure, jobs=4000), [Pair(PY_KLOG, HONKER)], of_acks)


AS_FAST = {"median µs": 1.0}
FEW_SYNCS: Figures = {"syncs": 12}
ROWS = [
    *backlogs(),
    Row("Go: latency, synced", latency, [Pair(KLOG, NATS_SYNCED, AS_FAST)], of_sends),
    Row("Python: latency, synced", latency, [Pair(PY_KLOG, HONKER_SYNCED)], of_sends),
    Row("Go: latency, deferred", latency, [Pair(KLOG_DEFERRED, NATS, AS_FAST)], of_sends),
    Row("Python: latency, deferred", latency, [Pair(PY_KLOG_DEFERRED, HONKER)], of_sends),
    Row("Go: synced sends", sends, [Pair(KLOG, NATS_SYNCED)], of_sends),
    Row("Python: synced sends", sends, [Pair(PY_KLOG, HONKER_SYNCED)], of_sends),
    Row("Go: first run", first_run, [Pair(KLOG, NATS_SYNCED, most=FEW_SYNCS), Pair(KLOG, NATS)], of_sends),
    Row(
        "Python: first run", first_run, [Pair(PY_KLOG, HONKER_SYNCED, most=FEW_SYNCS), Pair(PY_KLOG, HONKER)], of_sends
    ),
    Row("Python: import", import_time, [Pair(PY_KLOG, HONKER)], None),
    Row("Python: idle, 1 worker", idle_threads, [Pair(PY_KLOG, HONKER)], None),
]
