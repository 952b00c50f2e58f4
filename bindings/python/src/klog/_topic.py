"""The operations on one topic."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING

from . import _arguments, _drain, _jobs, _keys, _native, _positions, _text, _work
from ._arguments import Duration, timeout_ms
from ._c_record import c_record
from ._calls import request
from ._errors import WouldBlock
from ._events import SPACE, handled_delivery
from ._jobs import Filter, JobPage, JobState
from ._key_wait import KeyWait
from ._keys import KeyRange, Scan
from ._later import LaterSend, When, ask
from ._native import ffi, lib
from ._records import Data, Headers, Message, Position, Records, Rows, StoredRecord, rows
from ._running import sparing_own_job
from ._subscription import Options, Receiver, Start, Subscription

if TYPE_CHECKING:
    from ._handle import Handle
    from ._store import Store


class Topic:
    """A topic, from `Store.topic`. It is thread-safe, and needs no closing."""

    __slots__ = ("name", "store")

    def __init__(self, store: Store, name: str) -> None:
        self.store = store
        self.name = name

    def __repr__(self) -> str:
        return f"<Topic {self.name} of {self.store.path}>"

    def send(
        self,
        value: Data | None,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
        timeout: Duration | None = None,
    ) -> Position:
        """Stores a record durably. The key chooses the partition. In a table, the value None deletes the key.

        Waits while the store is full. Raises FullError at the timeout, or at once if nothing can free space. After
        OutcomeUnknownError or KeyboardInterrupt the record may be stored; after any other error it is not.
        """
        return tuple.__new__(Position, self._send(((value, key, headers, timestamp_ms),), timeout)[0])

    def send_many(self, records: Records, *, timeout: Duration | None = None) -> list[Position]:
        """Like `send`, for several records or bare values. Stores all or none, with one sync."""
        return list(map(Position._make, self._send(rows(records), timeout)))

    def _send(self, records: Rows, timeout: Duration | None) -> list[tuple[int, int]]:
        handle, limit = self.store._handle(), timeout_ms(timeout)
        try:
            return _native.send(handle.id, 0, self.name, records, handled_delivery.get(), limit)
        except WouldBlock:
            attempt = partial(_native.send, handle.id, 0, self.name, records, handled_delivery.get())
        return handle.events.wait(SPACE, attempt, limit)

    def send_unique(
        self,
        value: Data | None,
        *,
        key: Data,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
        timeout: Duration | None = None,
    ) -> bool:
        """Stores a job in a queue, unless one of its key is still to start. Returns whether it has stored it.

        Either way, a job of that key will start after the call. A job is still to start if it is waiting or delayed in
        every group. A dropped value is lost, so let the handler read the current data. Waits and fails as `send` does.
        """
        handle = self.store._handle()
        attempt = self._write_call(handle, lib.klog_store_send_unique, c_record(value, key, headers, timestamp_ms))
        return handle.events.wait(SPACE, attempt, timeout_ms(timeout))

    def send_later(
        self,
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
        timeout: Duration | None = None,
    ) -> bool:
        """Stores a send that the store makes later, exactly once and never early. Waits and fails as `send` does.

        Pass one of these:
        delay, at: send once. A naive datetime is in local time.
        every: a schedule with this interval.
        cron: a schedule such as "30 7 * * MON-FRI", in the IANA time `zone` [default: UTC]. Sunday is 0 or 7.

        id: replace the pending send of this id; the result tells whether there was one. A schedule needs an id.
            Declare it at each start: it keeps its next time unless its rule has changed.
        unique: make each firing as `send_unique` does. It needs a queue and a key.
        """
        send = LaterSend(value, key, headers, When(delay, at, every, cron, zone, unique), id)
        handle = self.store._handle()
        attempt = self._write_call(handle, lib.klog_store_send_later, *send.arguments())
        return handle.events.wait(SPACE, attempt, timeout_ms(timeout))

    def cancel_send(self, id: str, *, timeout: Duration | None = None) -> bool:
        """Cancels a send for later, or a schedule. Returns False if none of this id is pending: it is too late."""
        handle = self.store._handle()
        attempt = self._write_call(handle, lib.klog_store_cancel_send, *_arguments.text(id, "id"))
        return handle.events.wait(SPACE, attempt, timeout_ms(timeout))

    def _write_call(self, handle: Handle, function: Callable[..., int], *args: object) -> Callable[[int], bool]:
        return partial(ask, function, (handle.store, *self._name(), *args), handled_delivery.get())

    def get(self, key: Data, *, timeout: Duration | None = None) -> bytes | None:
        """Returns the latest value of a key in a table or a history, or None."""
        record = self.get_record(key, timeout=timeout)
        return record.value if record else None

    def get_record(self, key: Data, *, timeout: Duration | None = None) -> StoredRecord | None:
        """Like `get`, but returns the whole record."""
        found = _native.get(self.store._handle().id, 0, self.name, key, StoredRecord, self, timeout_ms(timeout))
        return found[0] if found else None

    def wait_for_key(self, key: Data, after: int | None = None, timeout: Duration | None = None) -> StoredRecord:
        """Returns what `get_record` would, as soon as the key has a record. Raises TimedOutError at the timeout.

        Records of other keys do not wake it. It continues through a deletion of the key and through a takeover. It
        fails if the topic is deleted, and in a read-only store.

        after: wait for a record beyond this offset. A restore can change offsets, so do not store it.
        """
        handle = self.store._handle()
        with KeyWait(handle, self, key, after) as wait:
            return handle.events.wait(wait.id, wait.attempt, timeout_ms(timeout))

    def scan(
        self,
        *,
        prefix: Data | None = None,
        start: Data | None = None,
        end: Data | None = None,
        after: Data | None = None,
        limit: int | None = None,
        reverse: bool = False,
        timeout: Duration | None = None,
    ) -> Iterator[StoredRecord]:
        """Iterates over what `get_record` would return for each key that matches all arguments, in byte order.

        It reads a page at a time, and holds up no writer. It returns once each key that exists throughout the scan.
        The records cannot be acknowledged.

        start, end: the lowest key, and the key before which the scan ends.
        after: the last key of an earlier scan, to resume it.
        reverse: from the highest key to the lowest. It resumes below `after`.
        timeout: for each page.
        """
        return iter(Scan(self, KeyRange(prefix, start, end, after), reverse, limit, timeout))

    def count_keys(
        self,
        *,
        prefix: Data | None = None,
        start: Data | None = None,
        end: Data | None = None,
        after: Data | None = None,
        timeout: Duration | None = None,
    ) -> int:
        """Counts the keys that `scan` would return, without reading their records."""
        selected = KeyRange(prefix, start, end, after)
        count = ffi.new("uint64_t *")
        store = self.store._handle().store
        request(lib.klog_store_count_keys, store, *self._name(), selected.struct, timeout=timeout, out=(count,))
        return int(count[0])

    def read_key(
        self,
        key: Data,
        start: int = 0,
        limit: int | None = None,
        *,
        reverse: bool = False,
        before: int | None = None,
        timeout: Duration | None = None,
    ) -> list[StoredRecord]:
        """Returns the records of a key in a history, in order, from the offset `start`. Their values may be None.

        reverse: from the latest record to the earliest, without a `start`.
        before: the offset of the last record of an earlier reverse read, to resume it.
        """
        store, origin = self.store._handle().store, _keys.Origin.of(start, reverse, before)
        return _keys.read_key(lib.klog_store_read_key_packed, store, self, key, origin, limit, timeout_ms(timeout))

    def end_offsets(self, *, timeout: Duration | None = None) -> list[Position]:
        """Returns for each partition the offset after its last record. It covers every send that has returned."""
        args = self.store._handle().store, *self._name()
        return _positions.fetch(lambda out: request(lib.klog_store_end_offsets, *args, timeout=timeout, out=out))

    def subscribe(
        self,
        group: str | None = None,
        *,
        start: Start = "earliest",
        stop_at_end: bool = False,
        skip_corrupt: bool = False,
        work: bool = False,
        attempts: int | None = None,
        delays: Sequence[Duration] | None = None,
        time_limit: Duration | None = None,
        timeout: Duration | None = None,
    ) -> Subscription:
        """Reads each partition in order, from the group's position. A group has one active member; the others wait.

        start: where a new group, or a reader without one, starts: "earliest", "latest", an offset or a datetime.
        stop_at_end: end after the records that the topic has now, instead of waiting for more.
        skip_corrupt: count corrupt records as missed, instead of raising CorruptError.
        work: share the group with other workers, and answer each record. See `work` for the next three options.
        timeout: for this call only; `Subscription.receive` has its own.
        """
        options = Options(start, stop_at_end, skip_corrupt, work, attempts, delays, time_limit)
        return Subscription(Receiver(self, group, options, Message, timeout))

    def work(
        self,
        group: str,
        handler: Callable[[Message], object],
        *,
        workers: int = 1,
        stop: _work.Flag | None = None,
        start: Start = "earliest",
        stop_at_end: bool = False,
        skip_corrupt: bool = False,
        attempts: int | None = None,
        delays: Sequence[Duration] | None = None,
        time_limit: Duration | None = None,
    ) -> None:
        """Runs `handler` for each record, on `workers` threads. Records with one key run one at a time, in order.

        Returning acknowledges the record. An exception is logged and retries it; SystemExit then ends the call.
        FullError costs no attempt, also as the cause of another exception. Another thread replaces a handler whose job
        was retried or discarded by someone else.

        stop: an Event that ends the call. Like Ctrl-C, it lets the running jobs finish. A failure then makes no dead
            letter.
        stop_at_end: return once no record is unfinished.
        attempts: how often a record is tried before it becomes a dead letter [default: 5].
        delays: the delay after each failed attempt; the last one repeats [default: 1 s, 10 s, 2 min, 15 min].
        time_limit: how long an attempt may take before it counts as failed. A second later another thread
            replaces the handler. If 16 more handlers hang than there are workers, the call raises TimedOutError.
        """
        _work.check_arguments(handler, workers)
        options = Options(start, stop_at_end, skip_corrupt, True, attempts, delays, time_limit)
        _work.run(partial(Receiver, self, group, options, Message), handler, workers, stop)

    def drain(
        self,
        group: str,
        handler: Callable[[Message], object],
        *,
        attempts: int | None = None,
        delays: Sequence[Duration] | None = None,
    ) -> int:
        """For tests: runs the jobs that are due on this thread, also those that they send here. Returns their number.

        It waits for no retry and no send for later. The first exception of `handler` has the same effect on its job as
        in `work`, and is raised. See `work` for the options.
        """
        _work.check_arguments(handler, 1)
        return _drain.run(partial(Receiver, self, group, _drain.options(attempts, delays), Message, None), handler)

    def dead_letters(self, group: str) -> Topic:
        """Returns the queue of the records that the group's workers gave up on."""
        return Topic(self.store, self.name + ".dead." + group)

    def requeue(self, group: str, *, timeout: Duration | None = None) -> int:
        """Puts the group's dead letters back for its workers, with new attempts. Returns their number."""
        count = ffi.new("uint64_t *")
        request(lib.klog_store_requeue, self.store._handle().store, *self._names(group), timeout=timeout, out=(count,))
        return int(count[0])

    def delete_group(self, group: str, *, timeout: Duration | None = None) -> None:
        """Deletes a group, so that a queue no longer keeps records for it. Its dead letters stay."""
        request(lib.klog_store_delete_group, self.store._handle().store, *self._names(group), timeout=timeout)

    def list_jobs(
        self,
        group: str | None = None,
        *,
        state: JobState | None = None,
        key: Data | None = None,
        id: str | None = None,
        after: str | None = None,
        limit: int = 100,
        timeout: Duration | None = None,
    ) -> JobPage:
        """Lists a group's unfinished and dead jobs, or without a group the scheduled sends, that match all arguments.

        after: the `next` of the previous page.
        """
        selected = Filter(group, state, key, id)
        place = _arguments.terminated(after, "after"), min(_arguments.positive(limit, "limit"), 2**31)
        arguments = *self._name(), selected.struct, *place
        return _jobs.parse(_text.fetch(lib.klog_store_list_jobs, self.store._handle().store, timeout, *arguments))

    def retry_jobs(
        self,
        group: str | None = None,
        *,
        state: JobState | None = None,
        key: Data | None = None,
        id: str | None = None,
        timeout: Duration | None = None,
    ) -> int:
        """Makes the jobs that `list_jobs` selects due now, and returns their number. It needs a state, a key or an id.

        A scheduled send is made, a delayed job stops waiting, and a dead one gets new attempts. A schedule is affected
        only by its id, and a running job by its id or state.
        """
        return self._change_jobs(lib.klog_store_retry_jobs, Filter(group, state, key, id), timeout)

    def discard_jobs(
        self,
        group: str | None = None,
        *,
        state: JobState | None = None,
        key: Data | None = None,
        id: str | None = None,
        timeout: Duration | None = None,
    ) -> int:
        """Finishes jobs without running them. It selects them as `retry_jobs` does, and also waiting ones."""
        return self._change_jobs(lib.klog_store_discard_jobs, Filter(group, state, key, id), timeout)

    def _change_jobs(self, function: Callable[..., int], selected: Filter, timeout: Duration | None) -> int:
        count = ffi.new("uint64_t *")
        with sparing_own_job():
            request(function, self.store._handle().store, *self._name(), selected.struct, timeout=timeout, out=(count,))
        return int(count[0])

    def pause_group(self, group: str, *, timeout: Duration | None = None) -> None:
        """Durably stops the deliveries to a group. Its members can still answer the records that they have."""
        request(lib.klog_store_pause_group, self.store._handle().store, *self._names(group), 1, timeout=timeout)

    def resume_group(self, group: str, *, timeout: Duration | None = None) -> None:
        """Undoes `pause_group`."""
        request(lib.klog_store_pause_group, self.store._handle().store, *self._names(group), 0, timeout=timeout)

    def rename_group(self, group: str, name: str, *, timeout: Duration | None = None) -> None:
        """Renames a group with its offsets, jobs and dead letters. Raises BusyError while it has members."""
        names = *self._names(group), *_arguments.text(name, "name")
        request(lib.klog_store_rename_group, self.store._handle().store, *names, timeout=timeout)

    def _name(self) -> tuple[bytes, int]:
        return _arguments.text(self.name, "the topic's name")

    def _names(self, group: str) -> tuple[bytes, int, bytes, int]:
        return *self._name(), *_arguments.text(group, "group")
