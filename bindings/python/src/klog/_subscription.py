"""Receiving the records of a topic."""

from __future__ import annotations

import copy
import operator
import sys
import threading
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, Generic, Literal, TypeAlias, TypeVar

from . import _arguments, _native
from ._arguments import Duration
from ._calls import acquire, request
from ._errors import EndError, error
from ._last_job import LastJob, raised
from ._native import ffi, lib
from ._records import Message, StoredRecord

if TYPE_CHECKING:
    from ._topic import Topic

M = TypeVar("M", bound=StoredRecord)
T = TypeVar("T")

_READ_AHEAD_RECORDS = 128
_BATCH_RECORDS = 4096

Start: TypeAlias = Literal["earliest", "latest"] | int | datetime
"""Where a plain reader or a new group starts. An int is an offset in each partition."""


@dataclass
class Options:
    start: Start
    stop_at_end: bool
    skip_corrupt: bool
    work: bool
    attempts: int | None
    delays: Sequence[Duration] | None
    time_limit: Duration | None


def _start(start: Start) -> dict[str, int]:
    match start:
        case "earliest":
            return {"start": lib.KLOG_START_EARLIEST}
        case "latest":
            return {"start": lib.KLOG_START_LATEST}
        case datetime():
            return {"start": lib.KLOG_START_TIME, "start_at": round(start.timestamp() * 1e6) // 1000}
        case str():
            raise _arguments.invalid(f"start is {start!r}; use 'earliest', 'latest', an offset or a datetime")
    return {"start": lib.KLOG_START_OFFSET, "start_at": operator.index(start)}


def batch_size(max: int) -> int:
    return min(_arguments.positive(operator.index(max), "max"), _BATCH_RECORDS)


class Receiver(Generic[M]):
    """The part of a subscription that never waits. Records stay in `ready` if their receive is interrupted."""

    _id = 0

    def __init__(self, topic: Topic, group: str | None, given: Options, cls: type[M], timeout: Duration | None) -> None:
        if group == "":
            raise _arguments.invalid("the group's name is empty; use None for a reader without a group")
        if given.delays is not None and len(given.delays) == 0:
            raise _arguments.invalid("delays is empty; use [0] to retry at once")
        delays = ffi.new("int64_t[]", [_arguments.milliseconds(delay, "a delay") for delay in given.delays or ()])
        options = _arguments.struct(
            "klog_subscribe_options",
            flags=_arguments.flags(
                "KLOG_SUBSCRIBE", work=given.work, stop_at_end=given.stop_at_end, skip_corrupt=given.skip_corrupt
            ),
            attempts=_arguments.positive(given.attempts, "attempts"),
            time_limit_ms=_arguments.time_limit(given.time_limit, "time_limit"),
            delays_ms=delays,
            delay_count=len(delays),
            **_start(given.start),
        )
        # In seconds.
        self.time_limit: float | None = options.time_limit_ms / 1000 or None
        self.topic = topic
        self.handle = topic.store._handle()
        self.ready: deque[M] = deque()
        self._class = cls
        self._read_ahead = _READ_AHEAD_RECORDS if group is None else 1
        self._filling = threading.RLock()
        out = ffi.new("klog_subscription *")
        names = topic._names("" if group is None else group)
        request(lib.klog_store_subscribe, self.handle.store, *names, options, timeout=timeout, out=(out,))
        self._last_job = LastJob() if given.work else None
        self._id = out.id
        if self._last_job:
            self.handle.last_jobs[self._id] = self._last_job

    def _open_id(self) -> int:
        if self.handle.is_inherited:
            raise error(lib.KLOG_ERR_FORKED, "the subscription belongs to the parent process; subscribe again")
        if not (subscription := self._id) or not self.handle.is_usable:
            raise error(lib.KLOG_ERR_CLOSED, f"the subscription to {self.topic.name} is closed")
        return subscription

    def pop(self) -> M | None:
        self._open_id()
        try:
            message = self.ready.popleft()
        except IndexError:
            return None
        if self._last_job:
            self._last_job.note_received(message._delivery)
        return message

    def pop_many(self, most: int) -> list[M]:
        messages: list[M] = []
        while len(messages) < most and (message := self.pop()) is not None:
            messages.append(message)
        return messages

    def fill(self, timeout_ms: int, most: int | None = None) -> None:
        """Receives a batch of up to `most` records for the caller, or with None reads ahead."""
        # The lock keeps the records in order. Only its holder can release it, wherever Ctrl-C interrupts.
        try:
            if not self._filling.acquire(blocking=False):
                acquire(self._filling, timeout_ms)
            if not self.ready:
                size = most or self._read_ahead
                _native.receive(self._open_id(), size, most is None, self._class, self.topic, self.ready, timeout_ms)
        finally:
            try:  # noqa: SIM105 - Ctrl-C could interrupt `suppress` before the release.
                self._filling.release()
            except RuntimeError:
                pass

    def take(self, timeout_ms: int) -> M:
        while (message := self.pop()) is None:
            self.fill(timeout_ms)
        return message

    def take_many(self, most: int, timeout_ms: int) -> list[M]:
        while not (messages := self.pop_many(most)):
            self.fill(timeout_ms, most)
        return messages

    def claim(self, timeout_ms: int) -> M:
        """Like `take`, for workers, which are never interrupted and need no lock."""
        claimed: list[M] = []
        _native.receive(self._open_id(), 1, False, self._class, self.topic, claimed, timeout_ms)
        return claimed[0]

    def ack_and_claim(self, job: M) -> M | None:
        """Returns the worker's next job if one can start at once. Unlike an acknowledgement, it cannot be cancelled."""
        claimed = _native.ack_and_receive(self._open_id(), job, self._class)
        return claimed[0] if claimed else None

    def note_exit(self, failure: object) -> None:
        if self._last_job:
            self._last_job.note_exit(failure)

    def iterator(self, subscription: T) -> T:
        """For a worker, a copy of the subscription. Only its loop refers to it, so it sees how the loop ends."""
        if not self._last_job:
            return subscription
        iterator = copy.copy(subscription)
        vars(iterator)["_watch"] = _native.on_unwinding(self.note_exit)
        return iterator

    def close(self) -> None:
        subscription, self._id = self._id, 0
        if not subscription:
            return
        try:
            if self._last_job and self.handle.is_usable:
                self._last_job.settle(self.handle.store)
        finally:
            lib.klog_subscription_close([subscription])
            self.ready.clear()

    def __del__(self) -> None:
        self.close()


class Subscription:
    """An iterator over a topic, from `Topic.subscribe`. Thread-safe. It is closed when it is no longer referenced."""

    def __init__(self, receiver: Receiver[Message]) -> None:
        self._receiver = receiver

    def receive(self, timeout: Duration | None = None) -> Message:
        """Waits for the next record. Raises TimedOutError, or EndError with `stop_at_end`."""
        receiver = self._receiver
        limit = _arguments.timeout_ms(timeout)
        return receiver.handle.events.wait(receiver.topic.name, receiver.take, limit, line=receiver)

    def receive_many(self, max: int, timeout: Duration | None = None) -> list[Message]:
        """Like `receive`, for 1 to `max` records. It waits only for the first. For a worker, each starts an attempt."""
        receiver = self._receiver
        take = partial(receiver.take_many, batch_size(max))
        return receiver.handle.events.wait(receiver.topic.name, take, _arguments.timeout_ms(timeout), line=receiver)

    def close(self) -> None:
        """Leaves the group, which gets the unacknowledged records again. Waiting calls raise ClosedError.

        If an exception has left a worker's loop or block while it holds exactly one job, that job fails its attempt.
        """
        self._receiver.note_exit(sys.exc_info()[1])
        self._receiver.close()

    def __iter__(self) -> Subscription:
        return self._receiver.iterator(self)

    def __next__(self) -> Message:
        receiver = self._receiver
        if receiver.ready and receiver.handle.is_usable:
            try:
                return receiver.ready.popleft()
            except IndexError:
                pass  # Another thread took the record.
        try:
            return self.receive()
        except EndError:
            raise StopIteration from None

    def __enter__(self) -> Subscription:
        return self

    def __exit__(self, *exception: object) -> None:
        self._receiver.note_exit(raised(exception))
        self.close()
