"""Draws the charts of the manual. benches/plot runs this with matplotlib.

Usage: chart.py speed FOLDER SVG     FOLDER has the files bench-NAME.txt of benches/all
       chart.py growth JSON FOLDER   JSON is what the benchmark `growth` writes
"""

import json
import re
import sys
from dataclasses import dataclass
from pathlib import Path

from matplotlib import pyplot, style

# Readers who see few colours can tell these apart.
style.use("tableau-colorblind10")
FASTER, SLOWER = "#0072b2", "#d55e00"
# Text stays text, and the same figures give the same file.
pyplot.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "klog", "figure.constrained_layout.use": True})
METADATA = {"Date": None, "Creator": None}
RATIO = r"(\d+\.\d\d)\b"


@dataclass(frozen=True)
class Bar:
    """The `pattern` finds klog's speed, as a multiple of the other's, in the output of a `benchmark`."""

    label: str
    benchmark: str
    pattern: str

    def ratio(self, folder: Path) -> float:
        file = folder / f"bench-{self.benchmark}.txt"
        found = re.search(self.pattern, file.read_text(), re.MULTILINE)
        if not found:
            raise SystemExit(f"{file} has no figure for '{self.label}'; run benches/all")
        return float(found[1])


def beside_kafka(label: str, row: str) -> Bar:
    return Bar(label, "beside", rf"^{row} +klog .*?; Kafka [\d.]+: {RATIO}")


def beside_sqlite(label: str, row: str) -> Bar:
    return Bar(label, "costs", rf"^{row}, µs +[\d.]+ +[\d.]+ +{RATIO}")


def beside_queue(label: str, row: str) -> Bar:
    """Takes the row's first comparison, which is the one at equal durability."""
    return Bar(label, "jobs", rf"^{row}\n.*? {RATIO} \(")


GROUPS = {
    "Kafka's classes": [
        beside_kafka("Append batches of 100", "C ABI: append 100"),
        beside_kafka("Scan", "C ABI: scan 100"),
        Bar("Delete 10 segments", "log", rf"^retention of 10 segments, ms / Kafka +[\d.]+ +[\d.]+ +{RATIO}"),
        beside_kafka("Compact", "C ABI: clean"),
    ],
    "SQLite": [
        beside_sqlite("Synced send", "owner, fast disk: send"),
        beside_sqlite("Claim and finish a job", "owner, fast disk: job"),
        beside_sqlite("Get a key from a second process", "client, fast disk: get"),
    ],
    "NATS, in Go": [
        beside_queue("Synced send", "Go: synced sends"),
        beside_queue("Jobs with 8 workers, acks awaited", "Go: backlog, owner, 8 workers"),
        beside_queue("From a send to its handler", "Go: latency, synced"),
    ],
    "honker, in Python": [
        beside_queue("Synced send", "Python: synced sends"),
        beside_queue("Jobs with 8 workers", "Python: backlog, owner, 8 workers"),
    ],
}


def draw_speed(folder: Path, svg: Path) -> None:
    ratios = {f"{name}: {bar.label}": bar.ratio(folder) for name, bars in GROUPS.items() for bar in bars}
    figure, axes = pyplot.subplots(figsize=(9, 4))
    figure.suptitle("klog's speed as a multiple of each alternative's")
    for label, ratio in ratios.items():
        axes.barh(label, abs(ratio - 1), left=min(ratio, 1), color=FASTER if ratio >= 1 else SLOWER)
        axes.annotate(f" {ratio:.{2 if ratio < 1 else 1}f}", (max(ratio, 1), label), va="center")
    # The axis is logarithmic, so that half the speed and twice the speed have bars of one length.
    axes.set_xscale("log", base=2)
    axes.xaxis.set_major_formatter("{x:g}")
    axes.set_xlim(min(1, *ratios.values()) / 2, max(1, *ratios.values()) * 2)
    axes.set_xlabel("above 1, klog is faster")
    axes.axvline(1, color="#444")
    axes.invert_yaxis()
    figure.savefig(svg, metadata=METADATA)


def draw_growth(file: Path, folder: Path) -> None:
    for chart in json.loads(file.read_text()):
        figure, axes = pyplot.subplots(figsize=(7.5, 5))
        axes.set(title=chart["title"], xlabel=chart["x"], ylabel=chart["y"])
        for curve, marker in zip(chart["curves"], "os^Dv<>", strict=False):
            sizes, costs = zip(*curve["points"], strict=True)
            axes.loglog(sizes, costs, marker=marker, label=f"{curve['name']} (exponent {curve['exponent']:.2f})")
        size, cost = chart["curves"][0]["points"][0]
        axes.axline((size, cost), (2 * size, 2 * cost), color="grey", linestyle="--", label="linear")
        axes.grid()
        figure.legend(loc="outside lower center")
        figure.savefig(folder / f"{chart['file']}.svg", metadata=METADATA)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["speed", source, target]:
            draw_speed(Path(source), Path(target))
        case ["growth", source, target]:
            draw_growth(Path(source), Path(target))
        case _:
            raise SystemExit(__doc__)
