"""The measurements. Each returns its figures by unit."""

import os
import re
import shutil
import subprocess
import time
from contextlib import nullcontext
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from process import PYTHON, Contestant, Process

Figures = dict[str, float]

# These jobs are not timed, because they also wait for the worker to start.
WARM_UP_JOBS = 20


@dataclass(frozen=True)
class Trial:
    """One measurement of a contestant, in an empty directory."""

    who: Contestant
    directory: Path
    scale: float

    def scaled(self, count: int) -> int:
        return max(round(count * self.scale), 10)

    def opened(self, role: str) -> Process:
        return Process(self.who, self.directory, role)


def backlog(trial: Trial, jobs: int, workers: int, is_second: bool) -> Figures:
    count = trial.scaled(jobs)
    with trial.opened("alone") as sender:
        sender.ask("fill", count)
    owner = trial.opened("owner") if is_second else nullcontext()
    with owner, trial.opened("second" if is_second else "alone") as worker:
        worker.ask("work", workers, count)
        return {"jobs/s": count / worker.ask("finish")[0]}


def latency(trial: Trial) -> Figures:
    count = WARM_UP_JOBS + trial.scaled(300)
    with trial.opened("owner") as sender, trial.opened("second") as worker:
        worker.ask("work", 1, count)
        sender.ask("trickle", count)
        worker.ask("finish")
        delays = sorted(delay * 1e6 for delay in worker.ask("delays")[WARM_UP_JOBS:])
    return {"median µs": median(delays), "p99 µs": delays[len(delays) * 99 // 100]}


def sends(trial: Trial) -> Figures:
    count = trial.scaled(1000)
    with trial.opened("alone") as sender:
        [seconds] = sender.ask("send", count)
        # The jobs must have been stored.
        sender.ask("work", 1, count)
        sender.ask("finish")
    return {"sends/s": count / seconds}


def first_run(trial: Trial) -> Figures:
    """strace slows a process down, so a second run counts the syncs."""

    def run(name: str, *prefix: str) -> float:
        (trial.directory / name).mkdir()
        with Process(trial.who, trial.directory / name, "alone", prefix) as sender:
            [seconds] = sender.ask("send", 1)
        return sender.seconds + seconds

    figures = {"ms": run("timed") * 1e3}
    if shutil.which("strace"):
        trace = trial.directory / "trace"
        run("traced", "strace", "-f", "-o", str(trace), "-e", "trace=fsync,fdatasync,syncfs,openat")
        # NATS writes its metadata files with O_SYNC, once each.
        figures["syncs"] = len(re.findall(r"\b(?:fsync|fdatasync|syncfs)\(|\bO_D?SYNC\b", trace.read_text()))
    return figures


def import_time(trial: Trial) -> Figures:
    """Uses a bare interpreter, which has none of the modules that the package needs."""
    code = f"import time; start = time.perf_counter(); import {trial.who.product}; print(time.perf_counter() - start)"
    return {"ms": float(subprocess.check_output([PYTHON, "-c", code], cwd=trial.directory)) * 1e3}


def idle_threads(trial: Trial) -> Figures:
    with trial.opened("alone") as worker:
        worker.ask("work", 1, 1)
        time.sleep(0.5)
        # The thread that reads the commands belongs to the benchmark.
        return {"threads": len(os.listdir(f"/proc/{worker.pid}/task")) - 1}
