"""Converts Python arguments to those of the C ABI, in which zero usually selects the default."""

import math
import operator
import os
from datetime import timedelta
from typing import Any, Final, TypeAlias

from ._errors import Error, error
from ._native import ffi, lib

Duration: TypeAlias = float | timedelta
"""Seconds, or a timedelta."""
Path: TypeAlias = str | bytes | os.PathLike[str] | os.PathLike[bytes]

UNLIMITED: Final = -1
"""Removes a stored `max_bytes` or `max_age`."""


def invalid(message: str) -> Error:
    return error(lib.KLOG_ERR_INVALID_ARGUMENT, message)


def text(value: str, name: str) -> tuple[bytes, int]:
    if not isinstance(value, str):
        raise TypeError(f"{name} must be str, not {type(value).__name__}")
    encoded = value.encode(errors="backslashreplace")
    return encoded, len(encoded)


def terminated(value: str | None, name: str) -> Any:
    """Returns a C string, or NULL for None."""
    if value is None:
        return ffi.NULL
    encoded, _ = text(value, name)
    if b"\0" in encoded:
        raise invalid(f"{name} is {value!r}; it must not contain NUL")
    return ffi.new("char[]", encoded)


def copied(data: bytes | bytearray | memoryview | str | None, name: str) -> tuple[Any, int]:
    """Returns a C copy of a key or a value, or NULL for None, and its length."""
    if data is None:
        return ffi.NULL, 0
    if not isinstance(data, bytes | bytearray | memoryview | str):
        raise TypeError(f"{name} must be bytes, str or None, not {type(data).__name__}")
    encoded = data.encode() if isinstance(data, str) else bytes(data)
    return ffi.new("char[]", encoded), len(encoded)


def joined(items: list[str], separator: str, name: str) -> Any:
    for item in items:
        if not text(item, name)[1] or separator in item or "\0" in item:
            raise invalid(f"{name} is {item!r}; it must not be empty, or contain {separator!r} or NUL")
    return ffi.new("char[]", separator.join(items).encode()) if items else ffi.NULL


def milliseconds(value: Duration, name: str) -> int:
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    if not isinstance(seconds, int | float):
        raise TypeError(f"{name} must be seconds or a timedelta, not {type(value).__name__}")
    if not seconds >= 0:
        raise invalid(f"{name} is {value}; it must be zero or more")
    return math.ceil(min(seconds * 1000, 2**53))


def timeout_ms(timeout: Duration | None) -> int:
    return -1 if timeout is None else milliseconds(timeout, "timeout")


def positive(value: int | None, name: str) -> int:
    if value is not None and operator.index(value) <= 0:
        raise invalid(f"{name} is {value}; it must be positive")
    return value or 0


def size_limit(value: int | None) -> int:
    return UNLIMITED if value == UNLIMITED else positive(value, "max_bytes")


def time_limit(value: Duration | None, name: str) -> int:
    return 0 if value is None else positive(milliseconds(value, name), name)


def flags(prefix: str, **chosen: bool) -> int:
    return sum(getattr(lib, f"{prefix}_{name.upper()}") for name, is_set in chosen.items() if is_set)


def struct(name: str, **fields: object) -> Any:
    """Returns a pointer to a new struct. The caller keeps alive what the fields point to."""
    return ffi.new(f"{name} *", {"struct_size": ffi.sizeof(name), **fields})
