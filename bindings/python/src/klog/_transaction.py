"""Gets, sends and acknowledgements that are stored as one atomic write."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import TYPE_CHECKING

from . import _arguments, _keys, _native, _positions
from ._arguments import Duration
from ._c_record import c_record
from ._calls import request_once
from ._clock import monotonic
from ._errors import Conflict, Error, check, error
from ._events import handled_delivery, left_ms
from ._later import LaterSend, When, ask
from ._native import ffi, lib
from ._records import Data, Headers, Position, Records, StoredRecord, rows
from ._topic import Topic

if TYPE_CHECKING:
    from ._store import Store


class Transaction:
    """The argument of the function that `Store.update` runs. Use it only there, from one thread at a time."""

    _takes_turns = True

    def __init__(self, store: Store, timeout: Duration | None) -> None:
        self._store = store
        self._timeout_ms = _arguments.timeout_ms(timeout)
        self._started = monotonic()
        self._txn = ffi.new("klog_txn *")
        check(lib.klog_txn_begin, store._handle().store, self._txn)

    def get(self, topic: Topic, key: Data) -> bytes | None:
        """Like `Topic.get`, and sees this transaction's sends. If the key changes, the function runs again."""
        record = self.get_record(topic, key)
        return record.value if record else None

    def get_record(self, topic: Topic, key: Data) -> StoredRecord | None:
        """Like `get`, but returns the whole record."""
        name = self._name(topic)
        found = _native.get(0, self._txn.id, name, key, StoredRecord, topic, self._left_ms(), self._takes_turns)
        return found[0] if found else None

    def read_key(
        self,
        topic: Topic,
        key: Data,
        start: int = 0,
        limit: int | None = None,
        *,
        reverse: bool = False,
        before: int | None = None,
    ) -> list[StoredRecord]:
        """Like `Topic.read_key`, without this transaction's sends. If the key changes, the function runs again."""
        self._name(topic)
        function, origin = lib.klog_txn_read_key_packed, _keys.Origin.of(start, reverse, before)
        return _keys.read_key(function, self._txn[0], topic, key, origin, limit, self._left_ms(), self._takes_turns)

    def send(
        self,
        topic: Topic,
        value: Data | None,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
    ) -> None:
        """Adds a record, as for `Topic.send`."""
        _native.send(0, self._txn.id, self._name(topic), ((value, key, headers, timestamp_ms),), None, 0)

    def send_many(self, topic: Topic, records: Records) -> None:
        """Adds records, as for `Topic.send_many`."""
        _native.send(0, self._txn.id, self._name(topic), rows(records), None, 0)

    def send_unique(
        self,
        topic: Topic,
        value: Data | None,
        *,
        key: Data,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
    ) -> None:
        """Adds a record, as for `Topic.send_unique`. The commit decides whether it is stored."""
        name = _arguments.text(self._name(topic), "the topic's name")
        check(lib.klog_txn_send_unique, self._txn[0], *name, c_record(value, key, headers, timestamp_ms))

    def send_later(
        self,
        topic: Topic,
        value: Data | None,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        delay: Duration | None = None,
        at: datetime | None = None,
        every: Duration | None = None,
        cron: str | None = None,
        zone: str | None = None,
        id: str | None = None,
        unique: bool = False,
    ) -> bool:
        """Like `Topic.send_later`. If the result no longer holds at the commit, the function runs again."""
        send = LaterSend(value, key, headers, When(delay, at, every, cron, zone, unique), id)
        return self._change_timer(lib.klog_txn_send_later, topic, *send.arguments())

    def cancel_send(self, topic: Topic, id: str) -> bool:
        """Like `Topic.cancel_send`. If the send is made before the commit, the function runs again."""
        return self._change_timer(lib.klog_txn_cancel_send, topic, *_arguments.text(id, "id"))

    def _change_timer(self, function: Callable[..., int], topic: Topic, *args: object) -> bool:
        name = _arguments.text(self._name(topic), "the topic's name")
        return ask(function, (self._txn[0], *name, *args), None, self._left_ms())

    def ack(self, message: StoredRecord) -> None:
        """Adds an acknowledgement. The update raises NotHeldError if the record is finished or no longer held."""
        if not isinstance(message, StoredRecord):
            raise TypeError(f"message must be a Message, not {type(message).__name__}")
        self._name(message._topic)
        check(lib.klog_txn_ack, self._txn[0], message._token())

    def _name(self, topic: Topic) -> str:
        if not isinstance(topic, Topic):
            raise TypeError(f"topic must be a Topic, not {type(topic).__name__}")
        if topic.store is not self._store:
            raise _arguments.invalid(f"topic {topic.name} belongs to another Store than the transaction")
        return topic.name

    def _left_ms(self) -> int:
        return left_ms(self._timeout_ms, self._started)

    def _commit(self, timeout_ms: int, flags: int = 0) -> bool:
        """Returns False if the function must run again: a conflict or SIGINT has emptied the transaction."""
        try:
            return request_once(lib.klog_txn_commit, (self._txn[0], flags), timeout_ms, job=handled_delivery.get())
        except Conflict:
            return False

    def _discard(self) -> bool:
        """Returns False if the function's failure may rest on an outdated value."""
        try:
            return self._commit(self._left_ms(), lib.KLOG_TXN_DISCARD)
        except Error:
            return True

    def _stored_positions(self) -> list[Position]:
        return _positions.fetch(lambda out: check(lib.klog_txn_positions, self._txn[0], *out))

    def _check_deadline(self) -> None:
        if self._left_ms() in (0, 1):
            raise error(lib.KLOG_ERR_TIMED_OUT, "the transaction's keys kept changing until the timeout")

    def _close(self) -> None:
        lib.klog_txn_close(self._txn[0])
