"""The kinds of topics, and the status of a store."""

from dataclasses import dataclass, field
from datetime import timedelta
from enum import Enum

from . import _text


class Kind(Enum):
    """How long a topic keeps a record."""

    QUEUE = "queue"
    """Until every group has acknowledged it."""
    RING = "ring"
    """Until space is needed. The topic or the store needs a size limit."""
    HISTORY = "history"
    """For ever."""
    TABLE = "table"
    """While it is the latest of its key."""


# Programs compare and unpack the dataclasses, which a new field would break. Attributes of a plain base are not fields.
class _GroupMetrics:
    oldest_due_ms: int = 0
    finished_jobs: int = 0
    failed_attempts: int = 0
    dead_letters: int = 0


class _StoreMetrics:
    full_ratio: float | None = None


@dataclass(frozen=True)
class GroupStatus(_GroupMetrics):
    """A group's progress in one topic, in records. `oldest` is the age of the oldest unfinished record.

    `oldest_due_ms` is how long the oldest waiting job has been due, or 0. `finished_jobs`, `failed_attempts` and
    `dead_letters` count from the start of the present owner, and are 0 in a read-only store. These four are not
    dataclass fields, so `==`, `repr`, `asdict`, `astuple` and `replace` omit them.
    """

    members: int
    lag: int
    waiting: int
    running: int
    delayed: int
    dead: int
    oldest: timedelta | None
    blocked_by: str | None


@dataclass(frozen=True)
class TopicStatus:
    """A topic and its groups. `kind` is None if it was never declared, and `error` says why it has failed."""

    kind: Kind | None
    partitions: int
    bytes: int
    records: int
    max_bytes: int | None
    max_age: timedelta | None
    error: str | None
    groups: dict[str, GroupStatus] = field(default_factory=dict)


@dataclass(frozen=True)
class Status(_StoreMetrics):
    """A store and its topics.

    `full_ratio` is how full the store is, from 0 to 1, or None if unknown. At 1 its limit or its disk refuses sends.
    It is not a dataclass field, so `==`, `repr`, `asdict`, `astuple` and `replace` omit it.
    """

    bytes: int
    max_bytes: int | None
    owner_pid: int | None
    topics: dict[str, TopicStatus]


def _optional(number: str) -> int | None:
    return None if number == "-1" else int(number)


def _age(ms: str) -> timedelta | None:
    return None if ms == "-1" else timedelta(milliseconds=min(int(ms), 2**53))


def _ratio(thousandths: str) -> float | None:
    return None if thousandths == "-1" else int(thousandths) / 1000


def parse(text: str) -> Status:
    topics: dict[str, TopicStatus] = {}
    for line in _text.lines(text):
        match line:
            case ["store", size, limit, owner, ratio, *_]:
                status = Status(int(size), _optional(limit), _optional(owner), topics)
                object.__setattr__(status, "full_ratio", _ratio(ratio))
            case ["topic", name, kind, partitions, size, records, limit, age, error, *_]:
                sizes = int(partitions), int(size), int(records), _optional(limit)
                topics[name] = TopicStatus(Kind(kind) if kind else None, *sizes, _age(age), error or None)
            case ["group", topic, name, members, lag, waiting, running, delayed, dead, age, blocker, *metrics]:
                counts = int(members), int(lag), int(waiting), int(running), int(delayed), int(dead)
                group = GroupStatus(*counts, _age(age), blocker or None)
                attributes = "oldest_due_ms", "finished_jobs", "failed_attempts", "dead_letters"
                for attribute, value in zip(attributes, metrics, strict=False):
                    object.__setattr__(group, attribute, int(value))
                topics[topic].groups[name] = group
    return status
