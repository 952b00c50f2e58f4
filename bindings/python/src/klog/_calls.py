"""Calls that may wait for the store's owner. Ctrl-C cancels those of the main thread, and a Token those of others."""

import math
import os
import threading
from collections.abc import Callable
from contextvars import ContextVar
from typing import TypeVar

from . import _native
from ._arguments import Duration, timeout_ms
from ._clock import monotonic
from ._errors import check, convert, error, new_error
from ._native import ffi, lib

T = TypeVar("T")

# How long the library waits for the owner after a timeout, and with a timeout of 0.
_GRACE_SECONDS = 2
_REPLY_SECONDS = 30
_TOKEN_POLL_SECONDS = 0.1

# The token of this thread's or greenlet's calls.
_token: "ContextVar[Token | None]" = ContextVar("token", default=None)

if not lib.add_record_functions():
    raise ImportError("cannot initialize klog._native")

_native.set_main_thread(threading.main_thread().ident or 0)
os.register_at_fork(after_in_child=lambda: _native.set_main_thread(threading.get_ident()))


class Token:
    """A cancelled call raises Cancelled, or OutcomeUnknownError if it has submitted a write."""

    _id = 0
    is_cancelled = False

    def __init__(self) -> None:
        out = ffi.new("klog_cancel *")
        check(lib.klog_cancel_create, out)
        self._id = out.id

    def run(self, function: Callable[..., T], *args: object) -> T:
        """Gives this token to the calls that `function` makes on this thread."""
        outer = _token.get()
        try:
            _token.set(self)
            _native.set_token(self._id)
            return function(*args)
        finally:
            _token.set(outer)
            # The thread's previous token may be that of another greenlet, whose call has ended since.
            _native.set_token(outer._id if outer else 0)

    def cancel(self) -> None:
        self.is_cancelled = True
        lib.klog_cancel_fire([self._id])

    def __del__(self) -> None:
        lib.klog_cancel_close([self._id])


def request_once(
    function: Callable[..., int],
    args: tuple[object, ...],
    limit_ms: int,
    out: tuple[object, ...] = (),
    flags: int = 0,
    waits: bool = False,
    job: bytes | None = None,
) -> bool:
    """Calls a function with `args`, a klog_call, `out` and a klog_error. Returns False if SIGINT has cancelled it.

    waits: omit KLOG_CALL_NOTIFY, so that a transaction takes turns with a key.
    job: the klog_delivery of the record whose output this write is.
    """
    if job is None:
        call = ffi.new("klog_call *", [limit_ms, [0], flags])
    else:
        # This owns the memory of `call`.
        job_call = ffi.new("klog_job_call *", [[limit_ms, [0], flags | lib.KLOG_CALL_FOR_JOB]])
        job_call.job = ffi.from_buffer("klog_delivery *", job)[0]
        call = ffi.cast("klog_call *", job_call)
    err = new_error()
    status = _native.invoke(function, (*args, call, *out, err), int(ffi.cast("uintptr_t", call)), waits)
    if status:
        raise convert(err)
    return status is not None


def request(
    function: Callable[..., int], *args: object, timeout: Duration | None, out: tuple[object, ...] = ()
) -> None:
    """Like `request_once`, but continues if the signal's handler raises no exception."""
    while not request_once(function, args, timeout_ms(timeout), out):
        pass


def acquire(lock: "threading.RLock", limit_ms: int) -> None:
    """Takes a lock that other threads hold during their calls. It waits no longer than a call waits for the owner."""
    seconds = math.inf if limit_ms < 0 else limit_ms / 1000 + _GRACE_SECONDS if limit_ms else _REPLY_SECONDS
    deadline = monotonic() + seconds
    token = _token.get()
    while not lock.acquire(timeout=_TOKEN_POLL_SECONDS):
        if token and token.is_cancelled:
            raise error(lib.KLOG_ERR_CANCELLED, "the call was cancelled")
        if monotonic() > deadline:
            raise error(lib.KLOG_ERR_TIMED_OUT, "the call timed out: the store's owner has not answered another thread")
