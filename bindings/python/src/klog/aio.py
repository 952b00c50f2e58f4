"""The store for asyncio. Each class and method matches the one of its name in `klog`, which documents it.

Waits for records and space hold no thread, and can be cancelled. A cancelled receive loses no record. A write that is
cancelled while it is being stored may still complete, but not after the task's next call; with `timeout` the outcome
is always reported.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from datetime import datetime
from functools import partial
from typing import Any, TypeVar

from . import _arguments, _drain, _drain_tasks, _native, _store, _tasks, _topic, _transaction, _work
from ._arguments import Duration, Path, timeout_ms
from ._background import Background
from ._c_record import c_record
from ._clock import monotonic
from ._errors import EndError
from ._events import SPACE, handled_delivery, left_ms
from ._handle import Handle
from ._jobs import JobPage, JobState
from ._key_wait import KeyWait
from ._keys import KeyRange, Scan
from ._last_job import raised
from ._later import LaterSend, When
from ._native import lib
from ._outcomes import require_finished
from ._records import Data, Headers, Position, Record, Records, StoredRecord, ack_batch, checked, marking_writes, rows
from ._status import Kind, Status
from ._subscription import Options, Receiver, Start, batch_size

__all__ = ["Message", "Store", "Subscription", "Topic", "Transaction", "open"]

_T = TypeVar("_T")
_R = TypeVar("_R")
_C = TypeVar("_C", "Store", "Subscription")


class _Opening(Awaitable[_C]):
    """A result for either `await` or `async with`."""

    def __init__(self, coroutine: Coroutine[Any, Any, _C]) -> None:
        self._coroutine: Coroutine[Any, Any, _C] = coroutine

    def __await__(self) -> Generator[Any, None, _C]:
        return self._coroutine.__await__()

    async def __aenter__(self) -> _C:
        self._opened: _C = await self._coroutine
        return self._opened

    async def __aexit__(self, *exception: object) -> None:
        await self._opened.__aexit__(*exception)


def open(
    path: Path,
    *,
    max_bytes: int | None = None,
    read_only: bool = False,
    defer_sync: bool = False,
    exclusive: bool = False,
    salvage: bool = False,
    timeout: Duration | None = None,
) -> _Opening[Store]:
    """Like `klog.open`. Use it with `async with` or `await`."""
    flags = {"read_only": read_only, "defer_sync": defer_sync, "exclusive": exclusive, "salvage": salvage}

    async def opened() -> Store:
        return Store(await _tasks.result(_store.opening(path, max_bytes, timeout, **flags)))

    return _Opening(opened())


class Store:
    """Like `klog.Store`. It can also wrap one that is already open, and is tied to no event loop."""

    def __init__(self, store: _store.Store) -> None:
        self._store = store
        self.path = store.path

    async def _handle(self) -> Handle:
        handle = self._store._current
        return handle if handle.is_usable else await _tasks.call(self._store._handle)

    async def topic(
        self,
        name: str,
        kind: Kind | None = None,
        *,
        partitions: int | None = None,
        max_bytes: int | None = None,
        max_age: Duration | None = None,
        groups: Iterable[str] = (),
        config: Mapping[str, str | int] | None = None,
        timeout: Duration | None = None,
    ) -> Topic:
        declare = partial(self._store.topic, name, kind, partitions=partitions, groups=groups, config=config)
        await _tasks.call(declare, max_bytes=max_bytes, max_age=max_age, timeout=timeout)
        return Topic(self, name)

    async def update(self, function: Callable[[Transaction], Awaitable[_T]], *, timeout: Duration | None = None) -> _T:
        return await self._update(function, timeout, lambda _, result: result)

    async def update_with_positions(
        self, function: Callable[[Transaction], Awaitable[object]], *, timeout: Duration | None = None
    ) -> list[Position]:
        return await self._update(function, timeout, lambda tx, _: tx._stored_positions())

    async def _update(
        self,
        function: Callable[[Transaction], Awaitable[_T]],
        timeout: Duration | None,
        finish: Callable[[_transaction.Transaction, _T], _R],
    ) -> _R:
        handle = await self._handle()
        tx = _transaction.Transaction(self._store, timeout)
        # Tasks that waited for their turn with a key would take all threads of the executor.
        tx._takes_turns = False
        try:
            while True:
                wrapped = Transaction(tx)
                try:
                    result: _T = await _tasks.resolve(function(wrapped))
                except Exception:
                    if await _tasks.call(tx._discard):
                        raise
                else:
                    require_finished(result)
                    executor = _tasks.executor_for(handle, timeout) if wrapped._has_acks else None
                    if await _tasks.wait(handle.events, SPACE, tx._commit, tx._left_ms(), executor):
                        return finish(tx, result)
                tx._check_deadline()
        finally:
            tx._close()

    async def delete_topic(self, name: str, *, timeout: Duration | None = None) -> None:
        await _tasks.call(self._store.delete_topic, name, timeout=timeout)

    async def status(self, *, timeout: Duration | None = None) -> Status:
        return await _tasks.call(self._store.status, timeout=timeout)

    async def metrics(self, *, timeout: Duration | None = None) -> str:
        return await _tasks.call(self._store.metrics, timeout=timeout)

    async def backup(
        self, target: Path, *, overwrite: bool = False, prune: bool = False, timeout: Duration | None = None
    ) -> None:
        await _tasks.result(Background(partial(self._store._backup, target, overwrite, prune), timeout))

    async def verify(self, *, timeout: Duration | None = None) -> None:
        await _tasks.result(Background(self._store._verify, timeout))

    async def close(self) -> None:
        await _tasks.close(self._store.close)

    async def __aenter__(self) -> Store:
        return self

    async def __aexit__(self, *exception: object) -> None:
        self._store._current.note_exit(raised(exception))
        await self.close()


class Topic:
    """Like `klog.Topic`."""

    def __init__(self, store: Store, name: str) -> None:
        self.store = store
        self.name = name
        self._topic = _topic.Topic(store._store, name)

    async def send(
        self,
        value: Data | None,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
        timeout: Duration | None = None,
    ) -> Position:
        record = Record(value, key=key, headers=headers, timestamp_ms=timestamp_ms)
        return (await self.send_many([record], timeout=timeout))[0]

    async def send_many(self, records: Records, *, timeout: Duration | None = None) -> list[Position]:
        handle = await self.store._handle()
        attempt = partial(_native.send, handle.id, 0, self.name, rows(records), handled_delivery.get())
        return list(map(Position._make, await _tasks.wait(handle.events, SPACE, attempt, timeout_ms(timeout))))

    async def send_unique(
        self,
        value: Data | None,
        *,
        key: Data,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
        timeout: Duration | None = None,
    ) -> bool:
        record = c_record(value, key, headers, timestamp_ms)
        handle = await self.store._handle()
        attempt = self._topic._write_call(handle, lib.klog_store_send_unique, record)
        return await _tasks.wait(handle.events, SPACE, attempt, timeout_ms(timeout))

    async def send_later(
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
        send = LaterSend(value, key, headers, When(delay, at, every, cron, zone, unique), id)
        handle = await self.store._handle()
        attempt = self._topic._write_call(handle, lib.klog_store_send_later, *send.arguments())
        return await _tasks.wait(handle.events, SPACE, attempt, timeout_ms(timeout))

    async def cancel_send(self, id: str, *, timeout: Duration | None = None) -> bool:
        handle = await self.store._handle()
        attempt = self._topic._write_call(handle, lib.klog_store_cancel_send, *_arguments.text(id, "id"))
        return await _tasks.wait(handle.events, SPACE, attempt, timeout_ms(timeout))

    async def get(self, key: Data, *, timeout: Duration | None = None) -> bytes | None:
        return await _tasks.call(self._topic.get, key, timeout=timeout)

    async def get_record(self, key: Data, *, timeout: Duration | None = None) -> StoredRecord | None:
        return await _tasks.call(self._topic.get_record, key, timeout=timeout)

    async def wait_for_key(self, key: Data, after: int | None = None, timeout: Duration | None = None) -> StoredRecord:
        handle = await self.store._handle()
        with KeyWait(handle, self._topic, key, after) as wait:
            return await _tasks.wait_for_key(handle, wait, timeout_ms(timeout))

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
    ) -> AsyncIterator[StoredRecord]:
        """Use it with `async for`."""
        scan = Scan(self._topic, KeyRange(prefix, start, end, after), reverse, limit, timeout)

        async def records() -> AsyncIterator[StoredRecord]:
            while not scan.is_finished:
                for record in await _tasks.call(scan.next_page):
                    yield record

        return records()

    async def count_keys(
        self,
        *,
        prefix: Data | None = None,
        start: Data | None = None,
        end: Data | None = None,
        after: Data | None = None,
        timeout: Duration | None = None,
    ) -> int:
        count = partial(self._topic.count_keys, prefix=prefix, start=start, end=end, after=after)
        return await _tasks.call(count, timeout=timeout)

    async def read_key(
        self,
        key: Data,
        start: int = 0,
        limit: int | None = None,
        *,
        reverse: bool = False,
        before: int | None = None,
        timeout: Duration | None = None,
    ) -> list[StoredRecord]:
        read = partial(self._topic.read_key, reverse=reverse, before=before)
        return await _tasks.call(read, key, start, limit, timeout=timeout)

    async def end_offsets(self, *, timeout: Duration | None = None) -> list[Position]:
        return await _tasks.call(self._topic.end_offsets, timeout=timeout)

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
    ) -> _Opening[Subscription]:
        """Use it with `async with` or `await`."""
        options = Options(start, stop_at_end, skip_corrupt, work, attempts, delays, time_limit)

        async def opened() -> Subscription:
            return Subscription(await self._receiver(group, options, timeout))

        return _Opening(opened())

    async def _receiver(self, group: str | None, options: Options, timeout: Duration | None) -> Receiver[Message]:
        executor = _tasks.executor_for(await self.store._handle(), timeout)
        return await _tasks.call_on(executor, lambda: Receiver(self._topic, group, options, Message, timeout))

    async def work(
        self,
        group: str,
        handler: Callable[[Message], Awaitable[object]],
        *,
        workers: int = 1,
        stop: asyncio.Event | None = None,
        start: Start = "earliest",
        stop_at_end: bool = False,
        skip_corrupt: bool = False,
        attempts: int | None = None,
        delays: Sequence[Duration] | None = None,
        time_limit: Duration | None = None,
    ) -> None:
        """The workers are tasks. Cancelling lets the running jobs finish; cancelling again cancels them.

        A handler is also cancelled at its `time_limit`, and when someone else retries or discards its job.
        """
        _work.check_arguments(handler, workers)
        if not isinstance(stop, asyncio.Event | None):
            raise TypeError(f"stop must be an asyncio.Event, not {type(stop)}")
        options = Options(start, stop_at_end, skip_corrupt, True, attempts, delays, time_limit)
        stop = stop or asyncio.Event()
        receiver = await _tasks.unless_stopped(self._receiver(group, options, None), stop)
        if receiver is None:
            return
        try:
            await _tasks.run(receiver, handler, workers, stop)
        finally:
            await _tasks.close(receiver.close)

    async def drain(
        self,
        group: str,
        handler: Callable[[Message], Awaitable[object]],
        *,
        attempts: int | None = None,
        delays: Sequence[Duration] | None = None,
    ) -> int:
        """The handler runs in the calling task. Cancelling that costs the job no attempt."""
        _work.check_arguments(handler, 1)
        return await _drain_tasks.run(partial(self._receiver, group, _drain.options(attempts, delays), None), handler)

    def dead_letters(self, group: str) -> Topic:
        return Topic(self.store, self._topic.dead_letters(group).name)

    async def requeue(self, group: str, *, timeout: Duration | None = None) -> int:
        return await _tasks.call(self._topic.requeue, group, timeout=timeout)

    async def delete_group(self, group: str, *, timeout: Duration | None = None) -> None:
        await _tasks.call(self._topic.delete_group, group, timeout=timeout)

    async def list_jobs(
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
        listing = partial(self._topic.list_jobs, group, state=state, key=key, id=id)
        return await _tasks.call(listing, after=after, limit=limit, timeout=timeout)

    async def retry_jobs(
        self,
        group: str | None = None,
        *,
        state: JobState | None = None,
        key: Data | None = None,
        id: str | None = None,
        timeout: Duration | None = None,
    ) -> int:
        return await _tasks.call(self._topic.retry_jobs, group, state=state, key=key, id=id, timeout=timeout)

    async def discard_jobs(
        self,
        group: str | None = None,
        *,
        state: JobState | None = None,
        key: Data | None = None,
        id: str | None = None,
        timeout: Duration | None = None,
    ) -> int:
        return await _tasks.call(self._topic.discard_jobs, group, state=state, key=key, id=id, timeout=timeout)

    async def pause_group(self, group: str, *, timeout: Duration | None = None) -> None:
        await _tasks.call(self._topic.pause_group, group, timeout=timeout)

    async def resume_group(self, group: str, *, timeout: Duration | None = None) -> None:
        await _tasks.call(self._topic.resume_group, group, timeout=timeout)

    async def rename_group(self, group: str, name: str, *, timeout: Duration | None = None) -> None:
        await _tasks.call(self._topic.rename_group, group, name, timeout=timeout)


class Message(StoredRecord):
    """Like `klog.Message`."""

    __slots__ = ()

    async def _answer(self, function: Callable[[Duration | None], None], timeout: Duration | None) -> None:
        executor = _tasks.executor_for(self._topic.store._current, timeout)
        await _tasks.call_on(executor, partial(function, timeout))

    def handling(self) -> AbstractContextManager[None]:
        """Use it with a plain `with`. Tasks that start in the block inherit the mark."""
        return marking_writes(self)

    async def ack(self, *, timeout: Duration | None = None) -> None:
        await self._answer(self._ack, timeout)

    @staticmethod
    async def ack_many(messages: Iterable[Message], *, timeout: Duration | None = None) -> None:
        if batch := checked(messages):
            executor = _tasks.executor_for(batch[0]._topic.store._current, timeout)
            await _tasks.call_on(executor, partial(ack_batch, batch, timeout))

    async def retry(self, reason: str = "", *, timeout: Duration | None = None) -> None:
        await self._answer(partial(self._nack, lib.KLOG_NACK_RETRY, reason, 0), timeout)

    async def reject(self, reason: str = "", *, timeout: Duration | None = None) -> None:
        await self._answer(partial(self._nack, lib.KLOG_NACK_REJECT, reason, 0), timeout)

    async def postpone(self, delay: Duration, *, timeout: Duration | None = None) -> None:
        await self._answer(partial(self._nack, lib.KLOG_NACK_POSTPONE, "", delay), timeout)


class Subscription:
    """Like `klog.Subscription`, for `async for`."""

    def __init__(self, receiver: Receiver[Message]) -> None:
        self._receiver = receiver

    async def receive(self, timeout: Duration | None = None) -> Message:
        receiver, limit, started = self._receiver, timeout_ms(timeout), monotonic()
        # Only the task takes the record, so that it stays in the receiver after a cancellation.
        while (message := receiver.pop()) is None:
            executor = _tasks.executor_for(receiver.handle, timeout)
            left = left_ms(limit, started)
            await _tasks.wait(receiver.handle.events, receiver.topic.name, receiver.fill, left, executor, receiver)
        return message

    async def receive_many(self, max: int, timeout: Duration | None = None) -> list[Message]:
        receiver = self._receiver
        most = batch_size(max)
        limit = timeout_ms(timeout)
        started = monotonic()
        fill = partial(receiver.fill, most=most)
        while not (messages := receiver.pop_many(most)):
            executor = _tasks.executor_for(receiver.handle, timeout)
            left = left_ms(limit, started)
            await _tasks.wait(receiver.handle.events, receiver.topic.name, fill, left, executor, receiver)
        return messages

    async def close(self) -> None:
        self._receiver.note_exit(sys.exc_info()[1])
        await _tasks.close(self._receiver.close)

    def __aiter__(self) -> Subscription:
        return self._receiver.iterator(self)

    async def __anext__(self) -> Message:
        try:
            return await self.receive()
        except EndError:
            raise StopAsyncIteration from None

    async def __aenter__(self) -> Subscription:
        return self

    async def __aexit__(self, *exception: object) -> None:
        self._receiver.note_exit(raised(exception))
        await self.close()


class Transaction:
    """Like `klog.Transaction`. The reads, `send_later` and `cancel_send` are awaited; the others do no I/O."""

    def __init__(self, tx: _transaction.Transaction) -> None:
        self._tx = tx
        self._getting = asyncio.Lock()
        self._has_acks = False

    async def get(self, topic: Topic, key: Data) -> bytes | None:
        record = await self.get_record(topic, key)
        return record.value if record else None

    async def get_record(self, topic: Topic, key: Data) -> StoredRecord | None:
        async with self._getting:
            return await _tasks.call(self._tx.get_record, _unwrap(topic), key)

    async def read_key(
        self,
        topic: Topic,
        key: Data,
        start: int = 0,
        limit: int | None = None,
        *,
        reverse: bool = False,
        before: int | None = None,
    ) -> list[StoredRecord]:
        read = partial(self._tx.read_key, reverse=reverse, before=before)
        async with self._getting:
            return await _tasks.call(read, _unwrap(topic), key, start, limit)

    def send(
        self,
        topic: Topic,
        value: Data | None,
        *,
        key: Data | None = None,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
    ) -> None:
        self._tx.send(_unwrap(topic), value, key=key, headers=headers, timestamp_ms=timestamp_ms)

    def send_many(self, topic: Topic, records: Records) -> None:
        self._tx.send_many(_unwrap(topic), records)

    def send_unique(
        self,
        topic: Topic,
        value: Data | None,
        *,
        key: Data,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
    ) -> None:
        self._tx.send_unique(_unwrap(topic), value, key=key, headers=headers, timestamp_ms=timestamp_ms)

    async def send_later(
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
        send = partial(self._tx.send_later, _unwrap(topic), value, key=key, headers=headers, id=id, unique=unique)
        async with self._getting:
            return await _tasks.call(send, delay=delay, at=at, every=every, cron=cron, zone=zone)

    async def cancel_send(self, topic: Topic, id: str) -> bool:
        async with self._getting:
            return await _tasks.call(self._tx.cancel_send, _unwrap(topic), id)

    def ack(self, message: Message) -> None:
        self._tx.ack(message)
        self._has_acks = True


def _unwrap(topic: Topic) -> _topic.Topic:
    return topic._topic if isinstance(topic, Topic) else topic
