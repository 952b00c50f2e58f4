"""Single jobs, as a listing shows them."""

from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Literal, TypeAlias, cast, get_args

from . import _arguments, _text
from ._native import lib
from ._records import Data

JobState: TypeAlias = Literal["scheduled", "waiting", "running", "delayed", "dead"]
"""A scheduled send is not in its topic yet, and belongs to no group. A delayed job waits for its next attempt."""

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_LATEST_MS = 253_402_300_799_000


@dataclass(frozen=True)
class JobInfo:
    """One job at one moment.

    id: "PARTITION:OFFSET", or the id of a scheduled send.
    value: its first 1,024 bytes.
    due: when it is sent or tried again, or when its time limit ends.
    holder_pid: the process that runs it.
    error: why its last attempt has failed.
    schedule: the rule of a schedule.
    """

    id: str
    state: JobState
    key: bytes | None
    value: bytes | None
    attempts: int
    due: datetime | None
    holder_pid: int | None
    error: str | None
    schedule: str | None


@dataclass(frozen=True)
class JobPage:
    """A part of a listing. Pass `next` as `after` to continue; it is None at the end."""

    jobs: list[JobInfo]
    next: str | None


class Filter:
    """A klog_job_filter, with all that it points to."""

    def __init__(self, group: str | None, state: JobState | None, key: Data | None, id: str | None) -> None:
        if state not in (None, *get_args(JobState)):
            raise _arguments.invalid(f"state is {state!r}; use one of {', '.join(get_args(JobState))}")
        pointer, length = _arguments.copied(key, "key")
        self._fields = {
            "state": getattr(lib, f"KLOG_JOBS_{(state or 'any').upper()}"),
            "group": _arguments.terminated(group, "group"),
            "id": _arguments.terminated(id, "id"),
            "key": pointer,
            "key_len": length,
        }
        self.struct = _arguments.struct("klog_job_filter", **self._fields)


def _data(text: str) -> bytes | None:
    return None if text == "-" else bytes.fromhex(text)


def parse(text: str) -> JobPage:
    jobs = []
    following = None
    for line in _text.lines(text):
        match line:
            case ["job", id, state, key, value, attempts, due_ms, holder, error, schedule, *_]:
                job = JobInfo(
                    id=id,
                    state=cast(JobState, state),
                    key=_data(key),
                    value=_data(value),
                    attempts=int(attempts),
                    due=None if due_ms == "-1" else _EPOCH + timedelta(milliseconds=min(int(due_ms), _LATEST_MS)),
                    holder_pid=None if holder == "-1" else int(holder),
                    error=error or None,
                    schedule=schedule or None,
                )
                jobs.append(job)
            case ["next", place, *_]:
                following = place
    return JobPage(jobs, following)
