"""A store's handle in one process, and what happens to it at a fork and at exit."""

from __future__ import annotations

import atexit
import os
import sys
import threading
import weakref
from concurrent.futures import Executor
from contextlib import suppress

from . import _arguments
from ._calls import request
from ._errors import Error, check, exiting
from ._events import Events
from ._key_wait_threads import KeyWaitThreads
from ._last_job import LastJob
from ._native import ffi, forks, lib
from ._warnings import logger

_open: weakref.WeakValueDictionary[int, Handle] = weakref.WeakValueDictionary()

_reopening: dict[int, threading.RLock] = {}


def reopening() -> threading.RLock:
    """Returns the lock that is held while a store is reopened or closed. A child never gets that of its parent."""
    return _reopening.setdefault(forks(), threading.RLock())


class Handle:
    """Nothing here depends on Python's fork hooks, which a server that forks in C does not run."""

    _is_open = False
    # The threads of asyncio's calls that wait for the owner without a limit.
    executor: Executor | None = None
    key_wait_threads: KeyWaitThreads | None = None

    def __init__(self, path: bytes, flags: int, max_bytes: int, timeout: _arguments.Duration | None) -> None:
        options = _arguments.struct("klog_store_options", flags=flags | lib.KLOG_STORE_EVENTS, max_bytes=max_bytes)
        out = ffi.new("klog_store *")
        request(lib.klog_store_open, path, len(path), options, timeout=timeout, out=(out,))
        self.store = out[0]
        self.id: int = out.id
        # One for each subscription of a worker.
        self.last_jobs: weakref.WeakValueDictionary[int, LastJob] = weakref.WeakValueDictionary()
        try:
            self.events = Events(self.id)
        except BaseException:
            lib.klog_store_close(self.store, ffi.NULL)
            raise
        self._forks = forks()
        self._is_open = True
        _open[self.id] = self
        _close_with_child_process()

    @property
    def is_usable(self) -> bool:
        return self._is_open and self._forks == forks()

    @property
    def is_inherited(self) -> bool:
        return self._is_open and self._forks != forks()

    def _last_jobs(self) -> list[LastJob]:
        return [job for reference in self.last_jobs.valuerefs() if (job := reference())]

    def note_exit(self, failure: object) -> None:
        for job in self._last_jobs():
            job.note_exit(failure)

    def close(self) -> None:
        if self.is_inherited:
            self.events.abandon()
            self.executor = self.key_wait_threads = None
        was_open, self._is_open = self._is_open, False
        if was_open:
            try:
                for job in self._last_jobs():
                    job.settle(self.store)
                with suppress(Error):
                    self.events.flush()
            finally:
                self._release()

    def _release(self) -> None:
        try:
            check(lib.klog_store_close, self.store)
        finally:
            if self.executor:
                self.executor.shutdown(wait=False)
            if self.key_wait_threads:
                self.key_wait_threads.executor.shutdown(wait=False)
            self.events.stop()

    def __del__(self) -> None:
        self.close()


def _handles() -> list[Handle]:
    return [handle for reference in _open.valuerefs() if (handle := reference())]


def _after_fork() -> None:
    """Releases the descriptors before the child can close them behind their objects. Otherwise `close` does it."""
    for handle in _handles():
        handle.events.abandon()


def _close_all() -> None:
    # multiprocessing runs its finalizers before it joins the threads, which may still use a store.
    if any(not thread.daemon and thread is not threading.current_thread() for thread in threading.enumerate()):
        return
    exiting.set()
    for handle in _handles():
        try:
            # Python sets this for an exception that has ended the program.
            handle.note_exit(getattr(sys, "last_value", None))
            handle.close()
        except Error as failure:
            logger.error("cannot close a store at exit: %s", failure)


_finalized_pids: set[int] = set()


def _close_with_child_process() -> None:
    """A child of multiprocessing exits without running the atexit functions."""
    util = sys.modules.get("multiprocessing.util")
    if util and sys.modules["multiprocessing"].parent_process() and os.getpid() not in _finalized_pids:
        _finalized_pids.add(os.getpid())
        util.Finalize(None, _close_all, exitpriority=-100)


os.register_at_fork(after_in_child=_after_fork)
atexit.register(_close_all)
