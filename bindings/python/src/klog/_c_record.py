"""One record in its C form, for the calls that take a single record."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from . import _arguments
from ._native import ffi, lib
from ._records import Data, Headers


def c_record(value: Data | None, key: Data | None, headers: Headers | None, timestamp_ms: int | None = None) -> object:
    """Returns a klog_record that keeps copies of all that it points to, also for the thread of a cancelled task."""
    kept: list[object] = []

    def sized(name: str, data: Data | None) -> dict[str, Any]:
        pointer, length = _arguments.copied(data, name)
        kept.append(pointer)
        return {name: pointer, f"{name}_len": length}

    pairs = list(headers.items() if isinstance(headers, Mapping) else headers or ())
    fields = [sized("key", _arguments.text(name, "a header's name")[0]) | sized("value", data) for name, data in pairs]
    array = ffi.new("klog_header[]", fields)
    kept.append(array)
    content = sized("key", key) | sized("value", value) | {"headers": array, "header_count": len(fields)}
    if timestamp_ms is not None:
        content |= {"flags": lib.KLOG_RECORD_HAS_TIMESTAMP, "timestamp_ms": timestamp_ms}
    return ffi.gc(ffi.new("klog_record *", content), lambda _: kept)
