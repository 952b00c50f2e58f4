"""The arguments of a send for later, in their C form."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from . import _arguments
from ._arguments import Duration
from ._calls import request_once
from ._native import ffi, lib
from ._records import Data, Headers


@dataclass(frozen=True)
class When:
    delay: Duration | None
    at: datetime | None
    every: Duration | None
    cron: str | None
    zone: str | None

    def kind_and_ms(self) -> tuple[int, int]:
        if sum(rule is not None for rule in (self.delay, self.at, self.every, self.cron)) != 1:
            raise TypeError("pass exactly one of delay, at, every and cron")
        if self.delay is not None:
            return lib.KLOG_WHEN_AFTER, _arguments.milliseconds(self.delay, "delay")
        if self.every is not None:
            return lib.KLOG_WHEN_EVERY, _arguments.milliseconds(self.every, "every")
        if self.at is None:
            return lib.KLOG_WHEN_CRON, 0
        if not isinstance(self.at, datetime):
            raise TypeError(f"at must be a datetime, not {type(self.at).__name__}")
        return lib.KLOG_WHEN_AT, math.ceil(self.at.timestamp() * 1000)


class LaterSend:
    """A klog_record and a klog_when, with copies of all that they point to."""

    def __init__(self, value: Data | None, key: Data | None, headers: Headers | None, when: When, id: str | None):
        self._kept: list[object] = []
        pairs = list(headers.items() if isinstance(headers, Mapping) else headers or ())
        fields = [self._sized("key", _arguments.text(name, "a header's name")[0]) for name, _ in pairs]
        for field, (_, data) in zip(fields, pairs, strict=True):
            field.update(self._sized("value", data))
        self._headers = ffi.new("klog_header[]", fields)
        content = self._sized("key", key) | self._sized("value", value)
        self._record = ffi.new("klog_record *", content | {"headers": self._headers, "header_count": len(fields)})
        kind, ms = when.kind_and_ms()
        texts = {"id": id, "expression": when.cron, "zone": when.zone}
        self._texts = {name: _arguments.terminated(text, name) for name, text in texts.items()}
        self._when = _arguments.struct("klog_when", kind=kind, ms=ms, **self._texts)

    def _sized(self, name: str, data: Data | None) -> dict[str, Any]:
        pointer, length = _arguments.copied(data, name)
        self._kept.append(pointer)
        return {name: pointer, f"{name}_len": length}

    def arguments(self) -> tuple[object, object]:
        """The two pointers. They keep this alive, also for the thread of a cancelled task."""
        return ffi.gc(self._record, lambda _: self), self._when


def ask(function: Callable[..., int], args: tuple[object, ...], flags: int, limit_ms: int) -> bool:
    """Calls a function whose output tells whether a send of its id was pending."""
    was_pending = ffi.new("uint32_t *")
    while not request_once(function, args, limit_ms, (was_pending,), flags):
        pass
    return bool(was_pending[0])
