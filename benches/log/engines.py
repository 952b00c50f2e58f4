"""Drives engine.c and java/KafkaEngine.java, and measures each of their commands from outside."""

import os
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from programs import BUILT, JAVA

COMMANDS = {"klog": [str(BUILT / "engine")], "Kafka": [*JAVA, "-Xmx1g", "-XX:+UseSerialGC", "KafkaEngine"]}


@dataclass(frozen=True)
class Result:
    """The reply to a command, and what the command added to the counters of its process."""

    reply: int
    wall_ms: float
    cpu_ms: float
    syncs: float
    # These two count the bytes of system calls. `disk_mb` counts those that were not in the page cache.
    read_mb: float
    written_mb: float
    disk_mb: float
    heap_mb: float


class Engine:
    """A process with klog or Kafka. Leaving its `with` block kills it, so its directory is not shut down cleanly."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.sync_counter = os.memfd_create("syncs")
        os.ftruncate(self.sync_counter, 8)
        self.process = subprocess.Popen(
            COMMANDS[name],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            pass_fds=[self.sync_counter],
            env={**os.environ, "LD_PRELOAD": str(BUILT / "syncs.so"), "SYNC_COUNTER": str(self.sync_counter)},
        )

    def __enter__(self) -> "Engine":
        # Otherwise the first command would include the start of the process.
        self.run("ready")
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.communicate()
        os.close(self.sync_counter)

    def counters(self) -> dict[str, float]:
        pid = self.process.pid
        text = Path(f"/proc/{pid}/io").read_text() + Path(f"/proc/{pid}/status").read_text()
        fields = dict(line.split(":", 1) for line in text.splitlines())
        # This is Linux's id for the CPU clock of a process. Python has no clock_getcpuclockid.
        cpu_clock = ~pid << 3 | 2
        return {
            "wall_ms": time.perf_counter() * 1e3,
            "cpu_ms": time.clock_gettime(cpu_clock) * 1e3,
            "syncs": int.from_bytes(os.pread(self.sync_counter, 8, 0), "little"),
            "read_mb": int(fields["rchar"]) / 1e6,
            "written_mb": int(fields["wchar"]) / 1e6,
            "disk_mb": int(fields["read_bytes"]) / 1e6,
            "heap_mb": int(fields["RssAnon"].split()[0]) / 1e3,
        }

    def run(self, *words: object) -> Result:
        assert self.process.stdin and self.process.stdout
        before = self.counters()
        print(*words, sep="\t", file=self.process.stdin, flush=True)
        reply = self.process.stdout.readline()
        if not reply:
            raise SystemExit(f"{self.name} failed in the command '{words[0]}'")
        return Result(int(reply), **{name: value - before[name] for name, value in self.counters().items()})

    def open(self, directory: Path, *settings: str, logs: int = 1) -> None:
        """Opens the directory, and selects its first partitions for the later commands."""
        self.run("open", directory, *settings)
        self.run("logs", logs)
