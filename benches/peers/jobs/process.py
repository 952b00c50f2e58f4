"""Runs a contestant's process.

The process reads one command per line, and replies with a line of JSON: a list of times in seconds. Unless noted, the
list has the time that the command took. A job has 200 bytes, which include its number and the time of its send.

    open PRODUCT MODE ROLE   Opens the queue in the working directory. ROLE is `alone`, `owner` or `second`
    fill COUNT               Sends jobs in batches of 100
    send COUNT               Sends jobs one by one
    trickle COUNT            The same, with a pause of 2 to 6 ms before each
    work WORKERS COUNT       Starts the workers
    finish                   Waits until no job is unfinished, and fails unless each was handled exactly once. Replies
                             with the time since the first handler started
    delays                   Replies with the time from each job's send to its handler
    close                    Stops the workers, and closes the queue
"""

import json
import os
import subprocess
import threading
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGET = HERE.parents[2] / "target"
BUILT = HERE.parents[2] / os.environ.get("CARGO_TARGET_DIR", "target") / "peers/jobs"
PYTHON = BUILT / "python/bin/python"
PROGRAMS = {"go": [BUILT / "contestant"], "python": [PYTHON, HERE / "contestant.py"]}
# A lost job would make `finish` wait for ever.
REPLY_SECONDS = 120


@dataclass(frozen=True)
class Contestant:
    """A product with its settings. `sends` and `acks` say what survives a crash and power loss."""

    name: str
    language: str
    product: str
    mode: str
    sends: str
    acks: str


class Process:
    """A context in which a contestant has its queue open. `seconds` sums the times of its opening and closing."""

    def __init__(self, who: Contestant, directory: Path, role: str, prefix: Sequence[str] = ()) -> None:
        self._who, self._role = who, role
        self._child = subprocess.Popen(
            [*prefix, *PROGRAMS[who.language]], cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        self.pid = self._child.pid

    def __enter__(self) -> "Process":
        [self.seconds] = self.ask("open", self._who.product, self._who.mode, self._role)
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        with self._child:
            if failure:
                self._child.kill()
            else:
                self.seconds += self.ask("close")[0]

    def ask(self, *command: str | int) -> list[float]:
        assert self._child.stdout
        deadline = threading.Timer(REPLY_SECONDS, self._child.kill)
        deadline.start()
        try:
            print(*command, file=self._child.stdin, flush=True)
            reply = self._child.stdout.readline()
        finally:
            deadline.cancel()
        if not reply:
            raise SystemExit(f"{self._who.name} in {self._who.language} failed or timed out at `{command[0]}`")
        return list(json.loads(reply))
