"""Where the built programs are, and how to run those that measure themselves."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
TARGET = ROOT / "target"
BUILT = TARGET / "log-bench"
JAVA = ["java", "-XX:-UsePerfData", "-cp", f"{BUILT}/classes:{BUILT}/klog.jar:{BUILT}/jars/*"]

# One round of a row: its name, klog's cost, and the other side's cost.
Round = tuple[str, float, float]


def rounds_of(*command: object) -> Iterator[Round]:
    """Runs a program that prints a line "ROW|KLOG|OTHER" for each round, and perhaps remarks that start with #."""
    done = subprocess.run([str(word) for word in command], stdout=subprocess.PIPE, text=True)
    if done.returncode:
        raise SystemExit(f"{command[0]} failed with status {done.returncode}")
    for line in done.stdout.splitlines():
        if line.startswith("#"):
            continue
        row, klog, other = line.split("|")
        yield row, float(klog), float(other)
