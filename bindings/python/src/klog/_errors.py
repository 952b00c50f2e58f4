"""The exceptions, and the statuses of the C ABI that raise them."""

import os
import threading
from collections.abc import Callable
from typing import Any, NoReturn

from ._native import ffi, lib


class Error(Exception):
    """A failure that klog reports. `status` is its name in klog.h. The other fields may be None."""

    status: str = ""
    errno: int | None = None
    path: str | None = None
    partition: int | None = None
    offset: int | None = None


class InvalidError(Error, ValueError):
    """An argument, a record or a declaration is invalid. Nothing has changed."""


class NotFoundError(Error, LookupError):
    """The topic or the directory does not exist."""


class ClosedError(Error):
    """The store, subscription or transaction is closed, or belongs to the parent process."""


class ReadOnlyError(Error):
    """The store is read-only."""


class BusyError(Error):
    """Another program has locked the directory, or the group is in use in the other mode."""


class TimedOutError(Error, TimeoutError):
    """The timeout expired."""


class EndError(Error, EOFError):
    """A subscription with `stop_at_end` has returned its last record."""


class FullError(Error):
    """The store, the topic or the disk is full. Nothing was stored."""


class OutcomeUnknownError(Error):
    """A write was submitted, and may or may not be stored."""


class NotHeldError(Error):
    """The record is finished, or its subscription no longer holds it."""


class CorruptError(Error):
    """Stored data is corrupt."""


class StorageError(Error, OSError):
    """A file operation failed."""


class WouldBlock(Error):
    """Internal: repeat the call after an event."""


class Cancelled(Error):
    """Internal: the token of the call was cancelled."""


class Conflict(Error):
    """Internal: repeat the transaction."""


class BufferTooSmall(Error):
    """Internal: repeat the call with a larger buffer."""

    needed = 0


_STATUSES: dict[type[Error], str] = {
    InvalidError: "INVALID_ARGUMENT INVALID_RECORD INVALID_TIMESTAMP INVALID_TOPIC_EXCEPTION INVALID_PARTITIONS "
    "INVALID_CONFIG UNKNOWN_CONFIG MESSAGE_TOO_LARGE RECORD_LIST_TOO_LARGE TOO_LARGE OFFSET_OUT_OF_RANGE",
    NotFoundError: "UNKNOWN_TOPIC_OR_PARTITION LOG_DIR_NOT_FOUND",
    ClosedError: "CLOSED STALE_HANDLE FORKED",
    ReadOnlyError: "READ_ONLY",
    BusyError: "BUSY DIR_LOCKED",
    TimedOutError: "TIMED_OUT",
    EndError: "END",
    FullError: "LOG_FULL NO_SPACE",
    OutcomeUnknownError: "OUTCOME_UNKNOWN",
    NotHeldError: "NOT_HELD",
    CorruptError: "CORRUPT_MESSAGE CORRUPT_INDEX CORRUPT_STATE",
    StorageError: "KAFKA_STORAGE_ERROR DIR_OFFLINE NO_FILES",
    WouldBlock: "WOULD_BLOCK",
    Cancelled: "CANCELLED",
    Conflict: "KEY_MISMATCH",
    BufferTooSmall: "BUFFER_TOO_SMALL",
}
_CLASSES = {getattr(lib, f"KLOG_ERR_{name}"): cls for cls, names in _STATUSES.items() for name in names.split()}
_EMPTY = [ffi.sizeof("klog_error")]

# Set when the process closes its stores in order to exit.
exiting = threading.Event()


def error(status: int, message: str) -> Error:
    """Returns the exception for a status."""
    result = _CLASSES.get(status, Error)(message)
    result.status = ffi.string(lib.klog_status_name(status)).decode()
    if isinstance(result, ClosedError) and exiting.is_set() and threading.current_thread().daemon:
        # Ends the thread without a traceback.
        raise SystemExit
    return result


def new_error() -> Any:
    return ffi.new("klog_error *", _EMPTY)


def convert(err: Any) -> Error:
    result = error(err.status, ffi.string(err.message).decode(errors="replace"))
    result.errno = err.os_errno or None
    result.path = os.fsdecode(ffi.string(err.path)) or None
    result.partition = err.partition if err.partition >= 0 else None
    result.offset = err.offset if err.offset >= 0 else None
    if isinstance(result, BufferTooSmall):
        result.needed = err.position
    return result


def fail_at(address: int) -> NoReturn:
    """Raises the klog_error at an address, for native/records.c."""
    raise convert(ffi.cast("klog_error *", address))


def check(function: Callable[..., int], *args: object) -> None:
    """Calls a function whose last parameter is a klog_error, and raises that error."""
    err = new_error()
    if function(*args, err):
        raise convert(err)
