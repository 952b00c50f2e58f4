"""Durable queues, event histories and tables in a directory, stored as Kafka logs.

Start with `klog.open`, or `klog.aio.open` for asyncio. Durations are seconds or timedeltas, and the timeout None means
no limit. Warnings go to the logger "klog".
"""

from typing import Final

from . import _native
from ._arguments import UNLIMITED, Duration
from ._errors import (
    BusyError,
    ClosedError,
    CorruptError,
    EndError,
    Error,
    FullError,
    InvalidError,
    NotFoundError,
    NotHeldError,
    OutcomeUnknownError,
    ReadOnlyError,
    StorageError,
    TimedOutError,
)
from ._jobs import JobInfo, JobPage, JobState
from ._records import Data, Headers, Message, Position, Record, StoredRecord
from ._status import GroupStatus, Kind, Status, TopicStatus
from ._store import Store, open
from ._subscription import Start, Subscription
from ._topic import Topic
from ._transaction import Transaction

QUEUE: Final = Kind.QUEUE
RING: Final = Kind.RING
HISTORY: Final = Kind.HISTORY
TABLE: Final = Kind.TABLE

__version__: str = _native.ffi.string(_native.lib.klog_version_string()).decode()

__all__ = [
    "HISTORY",
    "QUEUE",
    "RING",
    "TABLE",
    "UNLIMITED",
    "BusyError",
    "ClosedError",
    "CorruptError",
    "Data",
    "Duration",
    "EndError",
    "Error",
    "FullError",
    "GroupStatus",
    "Headers",
    "InvalidError",
    "JobInfo",
    "JobPage",
    "JobState",
    "Kind",
    "Message",
    "NotFoundError",
    "NotHeldError",
    "OutcomeUnknownError",
    "Position",
    "ReadOnlyError",
    "Record",
    "Start",
    "Status",
    "StorageError",
    "Store",
    "StoredRecord",
    "Subscription",
    "TimedOutError",
    "Topic",
    "TopicStatus",
    "Transaction",
    "open",
]

# Tracebacks show the names that a program can catch.
for _name in __all__:
    if _name.endswith("Error"):
        globals()[_name].__module__ = __name__
