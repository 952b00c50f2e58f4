"""Opening a store, and the operations on all of it."""

from __future__ import annotations

import os
import pathlib
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import NoReturn, TypeVar

from . import _arguments, _handle, _status, _text
from ._arguments import UNLIMITED, Duration, Path
from ._background import Background
from ._calls import request
from ._errors import error
from ._events import SPACE
from ._handle import Handle
from ._last_job import raised
from ._native import lib
from ._outcomes import require_finished
from ._records import Position
from ._status import Kind, Status
from ._topic import Topic
from ._transaction import Transaction

T = TypeVar("T")


def open(
    path: Path,
    *,
    max_bytes: int | None = None,
    read_only: bool = False,
    defer_sync: bool = False,
    exclusive: bool = False,
    salvage: bool = False,
    timeout: Duration | None = None,
) -> Store:
    """Opens the store in a directory, which is created and recovered as necessary. Several processes may open it.

    max_bytes: the size limit. It is stored: None keeps it, and UNLIMITED removes it.
    read_only: only list, read and look up. A broker's directory always opens this way.
    defer_sync: sends return before they are synced, which follows within 100 ms.
    exclusive: other processes get BusyError.
    salvage: recovery drops corrupt ranges instead of failing their topic.
    """
    return opening(
        path, max_bytes, timeout, read_only=read_only, defer_sync=defer_sync, exclusive=exclusive, salvage=salvage
    ).result()


def opening(path: Path, max_bytes: int | None, timeout: Duration | None, **flags: bool) -> Background[Store]:
    if not os.fspath(path):
        raise _arguments.invalid("the store's path is empty")
    absolute = pathlib.Path(os.fsdecode(path)).absolute()
    options = _arguments.flags("KLOG_STORE", **flags), _arguments.size_limit(max_bytes)
    return Background(partial(Store, absolute, *options), timeout)


class Store:
    """A directory of topics, from `klog.open`. It is thread-safe, and reopens itself in a forked child."""

    def __init__(self, path: pathlib.Path, flags: int, max_bytes: int, timeout: Duration | None) -> None:
        self.path = path
        self._flags = flags
        self._current = Handle(bytes(path), flags, max_bytes, timeout)

    def _handle(self) -> Handle:
        if not self._current.is_usable:
            with _handle.reopening():
                if self._current.is_inherited:
                    # Without the size limit, which an operator may have changed since.
                    self._current = Background(partial(Handle, bytes(self.path), self._flags, 0), None).result()
            if not self._current.is_usable:
                raise error(lib.KLOG_ERR_CLOSED, f"the store {self.path} is closed")
        return self._current

    def topic(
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
        """Declares a topic. Call it at each start: it changes only what it states. Without a kind, it must exist.

        partitions: their number, which cannot change [default: 1].
        max_bytes: the size limit of all partitions together, or UNLIMITED.
        max_age: the age at which records are deleted, read or not, or UNLIMITED.
        groups: groups that will subscribe later, for which a queue keeps its records.
        config: the Kafka keys compression.type, compression.*.level, max.message.bytes and delete.retention.ms.
        """
        if isinstance(groups, str):
            raise TypeError(f"groups must be a list of names, such as [{groups!r}]")
        number = lib.KLOG_TOPIC_EXISTING if kind is None else getattr(lib, f"KLOG_TOPIC_{Kind(kind).name}")
        names = _arguments.joined(list(groups), ",", "a group's name")
        settings = _arguments.joined([f"{key}={value}" for key, value in dict(config or {}).items()], "\n", "a setting")
        options = _arguments.struct(
            "klog_topic_options",
            partitions=_arguments.positive(partitions, "partitions"),
            max_bytes=_arguments.size_limit(max_bytes),
            max_age_ms=UNLIMITED if max_age == UNLIMITED else _arguments.time_limit(max_age, "max_age"),
            groups=names,
            config=settings,
        )
        encoded = _arguments.text(name, "name")
        request(lib.klog_store_declare, self._handle().store, *encoded, number, options, timeout=timeout)
        return Topic(self, name)

    def update(self, function: Callable[[Transaction], T], *, timeout: Duration | None = None) -> T:
        """Runs `function`, stores its sends and acknowledgements atomically, and returns its result.

        If a key that it got has changed, it runs again, so it should have no other effects. If it raises an exception,
        nothing is stored. The write waits and fails as `Topic.send` does.
        """
        tx = Transaction(self, timeout)
        try:
            return self._run(tx, function)
        finally:
            tx._close()

    def update_with_positions(
        self, function: Callable[[Transaction], object], *, timeout: Duration | None = None
    ) -> list[Position]:
        """Like `update`, but returns the positions of the sends, in the order sent.

        A send for later has none, and a dropped unique send has the offset -1.
        """
        tx = Transaction(self, timeout)
        try:
            self._run(tx, function)
            return tx._stored_positions()
        finally:
            tx._close()

    def _run(self, tx: Transaction, function: Callable[[Transaction], T]) -> T:
        while True:
            try:
                result = function(tx)
            except Exception:
                if tx._discard():
                    raise
            else:
                require_finished(result)
                if self._handle().events.wait(SPACE, tx._commit, tx._left_ms()):
                    return result
            tx._check_deadline()

    def delete_topic(self, name: str, *, timeout: Duration | None = None) -> None:
        """Deletes a topic with its records, groups and dead letters."""
        encoded = _arguments.text(name, "name")
        request(lib.klog_store_delete_topic, self._handle().store, *encoded, timeout=timeout)

    def status(self, *, timeout: Duration | None = None) -> Status:
        """Lists the topics with their sizes, and their groups with their progress."""
        return _status.parse(_text.fetch(lib.klog_store_status, self._handle().store, timeout))

    def metrics(self, *, timeout: Duration | None = None) -> str:
        """Returns the metrics as OpenMetrics text."""
        return _text.fetch(lib.klog_store_metrics, self._handle().store, timeout)

    def backup(
        self, target: Path, *, overwrite: bool = False, prune: bool = False, timeout: Duration | None = None
    ) -> None:
        """Copies the store while it is in use, or updates an earlier backup. The backup can be opened as a store.

        overwrite: replace a log in the target even if it has records that the store lacks.
        prune: delete the logs that the store no longer has.
        """
        Background(partial(self._backup, target, overwrite, prune), timeout).result()

    def _backup(self, target: Path, overwrite: bool, prune: bool, timeout: Duration | None) -> None:
        path, flags = os.fsencode(target), _arguments.flags("KLOG_BACKUP", overwrite=overwrite, prune=prune)
        request(lib.klog_store_backup, self._handle().store, path, len(path), flags, timeout=timeout)

    def verify(self, *, timeout: Duration | None = None) -> None:
        """Checks every file. Raises CorruptError with the first corruption."""
        Background(self._verify, timeout).result()

    def _verify(self, timeout: Duration | None) -> None:
        request(lib.klog_store_verify, self._handle().store, timeout=timeout)

    def close(self) -> None:
        """Closes the store and its subscriptions. Waiting calls raise ClosedError. Closing again has no effect."""
        with _handle.reopening():
            self._current.close()

    def __enter__(self) -> Store:
        return self

    def __exit__(self, *exception: object) -> None:
        self._current.note_exit(raised(exception))
        self.close()

    def __repr__(self) -> str:
        return f"<Store {self.path}>"

    def __reduce__(self) -> NoReturn:
        raise TypeError("cannot pickle a Store; pass its path, and call klog.open in the other process")
