"""Scans and reads of one key, which the library returns in pages."""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

from . import _arguments, _native
from ._arguments import Duration
from ._calls import request_once
from ._clock import monotonic
from ._errors import BufferTooSmall, error
from ._events import left_ms
from ._native import ffi, lib
from ._records import Data, StoredRecord

if TYPE_CHECKING:
    from ._topic import Topic

_PAGE_RECORDS = 1024
_PAGE_BYTES = 256 << 10
_SPARE_BYTES_MAX = 4 << 20
_MAX_OFFSET = 2**63 - 1

_allocate = ffi.new_allocator(should_clear_after_alloc=False)
# A new buffer for a large record costs a second call and a page fault for each page, so a few are kept. A call removes
# its buffer, which is atomic, and no other thread or signal handler can then use it.
_spare_buffers: deque[Any] = deque(maxlen=4)


class KeyRange:
    """A klog_key_range, with copies of the keys that it points to."""

    def __init__(self, prefix: Data | None, start: Data | None, end: Data | None, after: Data | None) -> None:
        self.struct = _arguments.struct("klog_key_range")
        self._kept: dict[str, Any] = {}
        for name, key in ("prefix", prefix), ("start", start), ("end", end), ("after", after):
            self.set(name, key)

    def set(self, name: str, key: Data | None) -> None:
        self._kept[name], length = _arguments.copied(key, name)
        setattr(self.struct, name, self._kept[name])
        setattr(self.struct, f"{name}_len", length)


class _Page(NamedTuple):
    records: list[StoredRecord]
    has_more: bool


def _read_page(
    function: Callable[..., int],
    args: tuple[object, ...],
    topic: Topic,
    most: int,
    limit_ms: int,
    *,
    reverse: bool,
    waits: bool = False,
) -> _Page:
    flags = lib.KLOG_CALL_REVERSE if reverse else 0
    deliveries = _allocate("klog_delivery[]", min(most, _PAGE_RECORDS))
    more = ffi.new("uint32_t *")

    def read(packed: Any) -> bool:
        out = deliveries, len(deliveries), packed, len(packed), more
        return request_once(function, args, limit_ms, out, flags, waits)

    return _Page(_unpacked(read, deliveries, topic), bool(more[0]))


def read_one(function: Callable[..., int], args: tuple[object, ...], topic: Topic, limit_ms: int) -> StoredRecord:
    """Calls a function that writes one packed record."""
    delivery = _allocate("klog_delivery[]", 1)

    def read(packed: Any) -> bool:
        return request_once(function, args, limit_ms, (delivery, packed, len(packed)))

    return _unpacked(read, delivery, topic)[0]


def _unpacked(read: Callable[[Any], bool], deliveries: object, topic: Topic) -> list[StoredRecord]:
    """Repeats `read` until it has filled a buffer, and returns copies of the records."""
    try:
        packed = _spare_buffers.pop()
    except IndexError:
        packed = _allocate("char[]", _PAGE_BYTES)
    try:
        while True:
            try:
                if read(packed):
                    return _native.unpack(_address(packed), len(packed), _address(deliveries), StoredRecord, topic)
            except BufferTooSmall as failure:
                packed = _allocate("char[]", failure.needed)
    finally:
        if len(packed) <= _SPARE_BYTES_MAX:
            _spare_buffers.append(packed)


def required(key: Data) -> tuple[Any, int]:
    """Returns the arguments for a key that must not be None."""
    if not isinstance(key, Data):
        raise TypeError(f"the key must be bytes or str, not {type(key).__name__}")
    return _arguments.copied(key, "the key")


def _address(array: object) -> int:
    return int(ffi.cast("uintptr_t", array))


def _most(limit: int | None) -> int:
    return _arguments.positive(limit, "limit") or sys.maxsize


class Scan:
    """The progress of a scan. It holds nothing in the store between its pages."""

    def __init__(
        self, topic: Topic, selected: KeyRange, reverse: bool, limit: int | None, timeout: Duration | None
    ) -> None:
        self.is_finished = False
        self._topic = topic
        self._range = selected
        self._reverse = reverse
        self._left = _most(limit)
        self._timeout_ms = _arguments.timeout_ms(timeout)

    def next_page(self) -> list[StoredRecord]:
        args = self._topic.store._handle().store, *self._topic._name(), self._range.struct
        function = lib.klog_store_scan_packed
        page = _read_page(function, args, self._topic, self._left, self._timeout_ms, reverse=self._reverse)
        self._left -= len(page.records)
        self.is_finished = not page.has_more or self._left == 0
        if not self.is_finished:
            self._range.set("after", page.records[-1].key)
        return page.records

    def __iter__(self) -> Iterator[StoredRecord]:
        while not self.is_finished:
            yield from self.next_page()


class Origin(NamedTuple):
    """Where a read of one key starts. A reverse read excludes the offset."""

    offset: int
    reverse: bool

    @classmethod
    def of(cls, start: int, reverse: bool, before: int | None) -> Origin:
        if not reverse:
            if before is not None:
                raise error(lib.KLOG_ERR_INVALID_ARGUMENT, "`before` needs reverse=True")
            return cls(start, False)
        # The default of `start` is 0, so it cannot also stand for the latest record.
        if start != 0:
            raise error(lib.KLOG_ERR_INVALID_ARGUMENT, "a reverse read has no `start`; pass `before` to resume it")
        return cls(_MAX_OFFSET if before is None else before, True)


def read_key(
    function: Callable[..., int],
    handle: object,
    topic: Topic,
    key: Data,
    origin: Origin,
    limit: int | None,
    timeout_ms: int,
    waits: bool = False,
) -> list[StoredRecord]:
    """Joins the pages of the function of a store or of a transaction. `waits` is as for `request_once`."""
    args = handle, *topic._name(), *required(key)
    most = _most(limit)
    started = monotonic()
    records: list[StoredRecord] = []
    start, reverse = origin
    while True:
        left, limit_ms = most - len(records), left_ms(timeout_ms, started)
        page = _read_page(function, (*args, start), topic, left, limit_ms, reverse=reverse, waits=waits)
        records += page.records
        if not page.has_more or len(records) == most:
            return records
        start = records[-1].offset + (0 if reverse else 1)
