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


@dataclass(frozen=True)
class GroupStatus:
    """A group's progress in one topic, in records. `oldest` is the age of the oldest unfinished record."""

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
class Status:
    """A store and its topics."""

    bytes: int
    max_bytes: int | None
    owner_pid: int | None
    topics: dict[str, TopicStatus]


def _optional(number: str) -> int | None:
    return None if number == "-1" else int(number)


def _age(ms: str) -> timedelta | None:
    return None if ms == "-1" else timedelta(milliseconds=min(int(ms), 2**53))


def parse(text: str) -> Status:
    topics: dict[str, TopicStatus] = {}
    for line in _text.lines(text):
        match line:
            case ["store", size, limit, owner, *_]:
                status = Status(int(size), _optional(limit), _optional(owner), topics)
            case ["topic", name, kind, partitions, size, records, limit, age, error, *_]:
                sizes = int(partitions), int(size), int(records), _optional(limit)
                topics[name] = TopicStatus(Kind(kind) if kind else None, *sizes, _age(age), error or None)
            case ["group", topic, name, members, lag, waiting, running, delayed, dead, age, blocker, *_]:
                counts = int(members), int(lag), int(waiting), int(running), int(delayed), int(dead)
                topics[topic].groups[name] = GroupStatus(*counts, _age(age), blocker or None)
    return status
