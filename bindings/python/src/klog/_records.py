"""Records to send, and records that were read."""

import struct
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import KW_ONLY, dataclass
from typing import Any, NamedTuple, TypeAlias

from . import _arguments, _native
from ._arguments import Duration
from ._calls import request
from ._events import handled_delivery, work_is_stopping
from ._native import ffi, lib

Data: TypeAlias = bytes | bytearray | memoryview | str
"""A key or a value. A str is stored as UTF-8."""
Headers: TypeAlias = Mapping[str, Data | None] | Sequence[tuple[str, Data | None]]
Rows: TypeAlias = tuple[tuple[Data | None, Data | None, Headers | None, int | None], ...]

_LENGTH = struct.Struct("=i")


@dataclass(slots=True)
class Record:
    """A record for `send_many`, with the arguments of `Topic.send`."""

    value: Data | None
    _: KW_ONLY
    key: Data | None = None
    headers: Headers | None = None
    timestamp_ms: int | None = None


class Position(NamedTuple):
    """Where a record is stored."""

    partition: int
    offset: int


class StoredRecord(_native.Fields):
    """A record that was read. Its data stays valid after the store is closed."""

    __slots__ = ()

    @property
    def headers(self) -> list[tuple[str, bytes | None]]:
        """The names and values, in order. A name may repeat."""
        packed, at = self._headers, 0
        fields = []
        while at < len(packed):
            (length,) = _LENGTH.unpack_from(packed, at)
            at += _LENGTH.size + max(length, 0)
            fields.append(None if length < 0 else packed[at - length : at])
        names = ((name or b"").decode(errors="replace") for name in fields[::2])
        return list(zip(names, fields[1::2], strict=True))

    def header(self, name: str) -> bytes | None:
        """The value of the last header with this name."""
        return dict(self.headers).get(name)

    def __repr__(self) -> str:
        place = f"{self._topic.name}-{self.partition}@{self.offset}"
        return f"<{type(self).__name__} {place} key={self.key!r:.60} value={self.value!r:.60}>"

    def _token(self) -> Any:
        return ffi.from_buffer("klog_delivery *", self._delivery)

    def _ack(self, timeout: Duration | None = None) -> None:
        request(lib.klog_store_ack, self._topic.store._handle().store, self._token(), timeout=timeout)

    def _nack(self, how: int, reason: str, delay: Duration, timeout: Duration | None = None) -> None:
        if how == lib.KLOG_NACK_RETRY and (is_stopping := work_is_stopping.get()) and is_stopping():
            how = lib.KLOG_NACK_IN_SHUTDOWN
        self._end_attempt(how, _arguments.milliseconds(delay, "delay"), reason, timeout)

    def _await_space(self, reason: str) -> None:
        """Postpones a job whose handler has failed for lack of space. The store chooses the delay."""
        self._end_attempt(lib.KLOG_NACK_POSTPONE, -1, reason, None)

    def _end_attempt(self, how: int, delay_ms: int, reason: str, timeout: Duration | None) -> None:
        answer = how, delay_ms, *_arguments.text(reason, "reason")
        request(lib.klog_store_nack, self._topic.store._handle().store, self._token(), *answer, timeout=timeout)


def checked(messages: Iterable[StoredRecord]) -> list[StoredRecord]:
    batch = list(messages)
    for message in batch:
        if not isinstance(message, StoredRecord):
            raise TypeError(f"each message must be a Message, not {type(message).__name__}")
    return batch


def ack_batch(batch: list[StoredRecord], timeout: Duration | None) -> None:
    deliveries = ffi.from_buffer("klog_delivery[]", b"".join(message._delivery for message in batch))
    request(lib.klog_store_ack_many, batch[0]._topic.store._handle().store, deliveries, len(batch), timeout=timeout)


# The `work_is_stopping` of each running handler, by the id of its record. The threads of a pool do not inherit it.
_work_of: dict[int, Callable[[], bool] | None] = {}


def enter_handler(job: StoredRecord) -> None:
    handled_delivery.set(job._delivery)
    _work_of[id(job)] = work_is_stopping.get()


def leave_handler(job: StoredRecord) -> None:
    del _work_of[id(job)]


@contextmanager
def marking_writes(record: StoredRecord) -> Iterator[None]:
    outer_delivery = handled_delivery.set(record._delivery)
    outer_work = work_is_stopping.set(_work_of.get(id(record)) or work_is_stopping.get())
    try:
        yield
    finally:
        work_is_stopping.reset(outer_work)
        handled_delivery.reset(outer_delivery)


class Message(StoredRecord):
    """One delivery of a record. Answer it while its subscription is open. Only workers retry, reject and postpone."""

    __slots__ = ()

    def handling(self) -> AbstractContextManager[None]:
        """Marks this thread's writes in a `with` block as the output of this record, as `work` does in a handler.

        Use it in a receive loop, or in a handler's thread pool. The writes may use the handlers' share of a full store.
        If the job's time limit passes while one waits for space, it raises NotHeldError, and no attempt is lost.
        """
        return marking_writes(self)

    def ack(self, *, timeout: Duration | None = None) -> None:
        """Acknowledges the record. In a subscription in order, this covers the earlier records of its partition."""
        self._ack(timeout)

    @staticmethod
    def ack_many(messages: Iterable["Message"], *, timeout: Duration | None = None) -> None:
        """Acknowledges records of one store, on all their partitions.

        It is not atomic: after NotHeldError the other records are acknowledged, and after another error some may be.
        """
        if batch := checked(messages):
            ack_batch(batch, timeout)

    def retry(self, reason: str = "", *, timeout: Duration | None = None) -> None:
        """Fails this attempt. The record returns after its delay, or becomes a dead letter after the last attempt."""
        self._nack(lib.KLOG_NACK_RETRY, reason, 0, timeout)

    def reject(self, reason: str = "", *, timeout: Duration | None = None) -> None:
        """Makes the record a dead letter now."""
        self._nack(lib.KLOG_NACK_REJECT, reason, 0, timeout)

    def postpone(self, delay: Duration, *, timeout: Duration | None = None) -> None:
        """Delivers the record again after `delay`. This attempt does not count."""
        self._nack(lib.KLOG_NACK_POSTPONE, "", delay, timeout)


Records: TypeAlias = Iterable[Record | StoredRecord | Data]


def rows(records: Records) -> Rows:
    if isinstance(records, Data | Mapping):
        raise TypeError(f"records must be an iterable of records or values, not {type(records).__name__}")
    return tuple(
        (r.value, r.key, r.headers, r.timestamp_ms) if isinstance(r, (Record, StoredRecord)) else (r, None, None, None)
        for r in records
    )
