"""The arguments of a send for later, in their C form."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime

from . import _arguments
from ._arguments import Duration
from ._c_record import c_record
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
    unique: bool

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
        self._record = c_record(value, key, headers)
        kind, ms = when.kind_and_ms()
        if when.unique:
            kind |= lib.KLOG_WHEN_UNIQUE
        texts = {"id": id, "expression": when.cron, "zone": when.zone}
        self._texts = {name: _arguments.terminated(text, name) for name, text in texts.items()}
        self._when = _arguments.struct("klog_when", kind=kind, ms=ms, **self._texts)

    def arguments(self) -> tuple[object, object]:
        """The two pointers. They keep this alive, also for the thread of a cancelled task."""
        return self._record, ffi.gc(self._when, lambda _: self)


def ask(function: Callable[..., int], args: tuple[object, ...], job: bytes | None, limit_ms: int) -> bool:
    """Calls a function whose output is yes or no, such as whether a send of its id was pending."""
    answer = ffi.new("uint32_t *")
    while not request_once(function, args, limit_ms, (answer,), job=job):
        pass
    return bool(answer[0])
