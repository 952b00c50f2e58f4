"""Compares klog's jobs with those of NATS JetStream in Go, and of honker in Python. Writes target/bench-jobs.txt."""

import argparse
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from measure import Figures, Trial
from process import BUILT, HERE, TARGET, Contestant
from rows import ROWS, Pair, Row


def run_rounds(row: Row, rounds: int, scale: float) -> dict[Contestant, list[Figures]]:
    """Each measurement has new processes and a new directory. The order alternates, so that no side is always first."""
    results: dict[Contestant, list[Figures]] = {who: [] for who in row.contestants}
    order = row.contestants
    for _ in range(rounds):
        for who in order:
            with TemporaryDirectory(dir=os.environ.get("KLOG_BENCH_DIR", TARGET)) as directory:
                results[who].append(row.measure(Trial(who, Path(directory).resolve(), scale)))
        order.reverse()
    return results


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def verdict(target: str, is_met: bool) -> str:
    return f", target {target}: {'ok' if is_met else 'not reached'}"


def comparison(pair: Pair, unit: str, ours: list[float], theirs: list[float]) -> str:
    """A ratio above 1 favours klog: rates are compared directly, and costs inversely."""
    line = (
        f"  {unit:<10}{pair.klog.name:<14}{number(median(ours)):>8}   {pair.peer.name:<14}{number(median(theirs)):>8}"
    )
    if min(ours + theirs) > 0:
        ratios = [a / b if unit.endswith("/s") else b / a for a, b in zip(ours, theirs, strict=True)]
        line += f"   {median(ratios):.2f} ({min(ratios):.2f}-{max(ratios):.2f})"
        if least := pair.least_ratio.get(unit):
            line += verdict(f"{least:.2f}", median(ratios) >= least)
    if most := pair.most.get(unit):
        line += verdict(f"at most {most}", median(ours) <= most)
    return line


def report(row: Row, results: dict[Contestant, list[Figures]]) -> Iterator[str]:
    for pair in row.pairs:
        for unit in results[pair.klog][0]:
            ours, theirs = ([figures[unit] for figures in results[who]] for who in (pair.klog, pair.peer))
            yield comparison(pair, unit, ours, theirs)
    if row.durability:
        for who in results:
            yield f"    {who.name}: {row.durability(who)}"


def main() -> None:
    parser = argparse.ArgumentParser("benches/peers/run jobs", description=__doc__)
    parser.add_argument("words", nargs="*", help="run only the rows whose names contain all of these words")
    parser.add_argument("--list", action="store_true", help="print the names of the rows")
    parser.add_argument("--rounds", type=int, default=5, help="measurements of each contestant [default: 5]")
    parser.add_argument("--scale", type=float, default=1, help="factor for the numbers of jobs [default: 1]")
    options = parser.parse_args()
    rows = [row for row in ROWS if all(word.lower() in row.name.lower() for word in options.words)]
    if not rows:
        parser.error("no row has all of these words; see --list")
    if options.rounds < 1 or options.scale <= 0:
        parser.error("--rounds and --scale must be positive")
    if options.list:
        print(*(row.name for row in rows), sep="\n")
        return
    languages = sorted({who.language for row in rows for who in row.contestants})
    if subprocess.call([HERE / "build", BUILT, *languages]):
        raise SystemExit("the contestants cannot be built")
    TARGET.mkdir(exist_ok=True)
    with open(TARGET / "bench-jobs.txt", "w") as file:

        def show(line: str) -> None:
            print(line, flush=True)
            print(line, file=file)

        show(f"Medians of {options.rounds} rounds, then the ratio and its range. Above 1, klog is better.")
        for row in rows:
            show(f"\n{row.name}")
            for line in report(row, run_rounds(row, options.rounds, options.scale)):
                show(line)


if __name__ == "__main__":
    main()
