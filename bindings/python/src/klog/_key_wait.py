"""One call of `wait_for_key`. The library keeps it open between its tries, and announces it by its id."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

from . import _keys
from ._native import ffi, lib
from ._records import Data, StoredRecord

if TYPE_CHECKING:
    from ._handle import Handle
    from ._topic import Topic

_ids = itertools.count(1)


class KeyWait:
    """Use it with `with`, which ends the wait in the store's owner."""

    def __init__(self, handle: Handle, topic: Topic, key: Data, after: int | None) -> None:
        self.id = next(_ids)
        self._store = handle.store
        self._topic = topic
        self._args = self._store, *topic._name(), *_keys.required(key), -1 if after is None else after, self.id

    def attempt(self, limit_ms: int) -> StoredRecord:
        return _keys.read_one(lib.klog_store_wait_for_key_packed, self._args, self._topic, limit_ms)

    def __enter__(self) -> KeyWait:
        return self

    def __exit__(self, *exception: object) -> None:
        # It fails only if the store is closed, which has ended the wait.
        lib.klog_store_end_wait(self._store, self.id, ffi.NULL)
