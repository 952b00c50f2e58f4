"""Prints the README's chart as SVG. Usage: chart.py FOLDER, which has the files bench-NAME.txt of benches/all."""

import math
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from html import escape
from pathlib import Path

WIDTH, TOP, ROW_HEIGHT, GROUP_GAP = 760, 64, 22, 12
# The axis is logarithmic, so that half the speed and twice the speed have bars of one length.
EQUAL_X, DOUBLING_WIDTH = 530, 42
# Readers who see few colours can tell these apart.
FASTER, SLOWER = "#0072b2", "#d55e00"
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


def text(x: float, y: float, content: str, style: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {style}>{escape(content, quote=False)}</text>'


def draw_bar(label: str, ratio: float, y: int) -> Iterator[str]:
    end = EQUAL_X + DOUBLING_WIDTH * math.log2(ratio)
    left, right = sorted((EQUAL_X, end))
    colour = FASTER if ratio >= 1 else SLOWER
    yield text(150, y, label)
    yield f'<rect x="{left:.1f}" y="{y - 12}" width="{right - left:.1f}" height="16" fill="{colour}"/>'
    yield text(right + 6, y, f"{ratio:.{2 if ratio < 1 else 1}f}")


def draw(folder: Path) -> Iterator[str]:
    height = TOP + sum(len(bars) * ROW_HEIGHT + GROUP_GAP for bars in GROUPS.values()) - GROUP_GAP
    size = f'viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" font-family="sans-serif" font-size="13"'
    yield f'<svg xmlns="http://www.w3.org/2000/svg" {size}>'
    yield '<rect width="100%" height="100%" fill="white"/>'
    yield text(12, 24, "klog's speed as a multiple of each alternative's", 'font-size="15" font-weight="bold"')
    yield text(EQUAL_X - 8, TOP - 22, "klog is slower", f'text-anchor="end" fill="{SLOWER}"')
    yield text(EQUAL_X + 8, TOP - 22, "klog is faster (logarithmic scale)", f'fill="{FASTER}"')
    y = TOP
    for name, bars in GROUPS.items():
        yield text(12, y, name, 'font-weight="bold"')
        for bar in bars:
            yield from draw_bar(bar.label, bar.ratio(folder), y)
            y += ROW_HEIGHT
        y += GROUP_GAP
    yield f'<path d="M{EQUAL_X} {TOP - 34}V{height - 12}" stroke="#444"/>'
    yield "</svg>"


if __name__ == "__main__":
    if len(sys.argv) != 2:
        raise SystemExit(__doc__)
    print(*draw(Path(sys.argv[1])), sep="\n")
