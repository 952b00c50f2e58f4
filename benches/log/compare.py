"""Compares the log API with Kafka, Pebble, RocksDB and floors, which do only the necessary work.

Writes target/bench-log.txt, and fails if a row misses its target. It needs x86-64 Linux.

  KLOG_ARCHIVE     libklog.a [default: a new release build]
  KLOG_BENCH_DIR   a directory on a disk, with 1 GB free [default: target]
"""

import argparse
import os
import resource
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from parts import Part, Source, all_parts
from programs import BUILT, HERE, TARGET

RECORDS = 100_000
# A cost can be 0, for example if nothing was read.
LEAST_COST = 1e-3


def medians(source: Source) -> Iterator[tuple[str, float, float, float]]:
    """Yields each row with klog's cost, the other cost and their ratio, each as the median of the rounds."""
    rows: dict[str, list[tuple[float, float, float]]] = {}
    with TemporaryDirectory(prefix="bench-log.", dir=os.environ.get("KLOG_BENCH_DIR") or TARGET) as directory:
        for row, klog, other in source(Path(directory).resolve()):
            rows.setdefault(row, []).append((klog, other, other / max(klog, LEAST_COST)))
    for row, rounds in rows.items():
        klog, other, ratio = map(median, zip(*rounds, strict=True))
        yield row, klog, other, ratio


def run_part(part: Part, show: Callable[[str], None]) -> int:
    """Returns the number of rows that meet their target. A row that was not measured does not."""
    met = 0
    pending = dict(part.targets)
    for source in part.sources:
        for row, klog, other, ratio in medians(source):
            line = f"{row:76}{klog:11.1f}{other:11.1f}{ratio:8.2f}"
            if target := pending.pop(row, None):
                met += ratio >= target
                line += f"{target:8.2f}" + ("" if ratio >= target else " missed")
            show(line)
    for row in pending:
        show(f"{row:76} not measured")
    return met


def main() -> int:
    names = list(all_parts(RECORDS))
    parser = argparse.ArgumentParser(
        "benches/log/run", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"run only these of: {', '.join(names)}")
    parser.add_argument(
        "--records", type=int, default=RECORDS, help="set the size of the logs in Go and Java [default: %(default)s]"
    )
    options = parser.parse_args()
    for name in options.parts:
        if name not in names:
            parser.error(f"unknown part '{name}'; the parts are: {', '.join(names)}")
    if options.records <= 0 or options.records % 100:
        parser.error("--records must be a positive multiple of 100")
    parts = [all_parts(options.records)[name] for name in options.parts or names]

    programs = dict.fromkeys(program for part in parts for program in part.programs)
    if subprocess.call([HERE / "build", BUILT, *programs]):
        raise SystemExit("the programs cannot be built")
    # Kafka keeps a descriptor for each segment.
    _, most_descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_descriptors, most_descriptors))

    with open(TARGET / "bench-log.txt", "w") as file:

        def show(line: str) -> None:
            print(line, flush=True)
            print(line, file=file)

        show(
            "Costs are nanoseconds of CPU time, unless the row names another unit. Above a ratio of 1, klog is better."
        )
        show(f"{'':76}{'klog':>11}{'other':>11}{'ratio':>8}{'target':>8}")
        met = sum(run_part(part, show) for part in parts)
        total = sum(len(part.targets) for part in parts)
        show(f"{met} of {total} rows meet their target")
    return int(met < total)


if __name__ == "__main__":
    raise SystemExit(main())
