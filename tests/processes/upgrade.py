"""Replaces the processes of a busy store one by one with those of another release, and back. Either release is the first owner.

Usage: upgrade.py OLD NEW ROUNDS. OLD and NEW are folders with the Python package. KLOG_SEED repeats the order of
the victims.
"""

from __future__ import annotations

import itertools
import os
import random
import sys
import tempfile
from collections import Counter
from pathlib import Path

from check import Run, check

PROCESSES = 3


def replace_in_turn(run: Run, first: str, other: str, rounds: int, kill: bool) -> Counter[str]:
    """Returns how often the victim was the owner, by release."""
    owners: Counter[str] = Counter()
    leaving, coming = first, other
    for _ in range(rounds):
        for victim in random.sample(run.members, PROCESSES):
            # Both instances run for a while, as in a rolling restart.
            run.members.append(run.start(coming))
            run.await_jobs(random.randint(20, 80), everyone=True)
            owners[leaving] += int(run.status().split()[3]) == victim.pid
            run.members.remove(victim)
            run.end(victim, kill)
        leaving, coming = coming, leaving
    return owners


def main() -> None:
    member = str(Path(__file__).with_name("member.py"))
    sites = {"new": sys.argv[2], "old": sys.argv[1]}
    commands = {release: ["env", f"PYTHONPATH={site}", sys.executable, member] for release, site in sites.items()}
    seed = int(os.environ.get("KLOG_SEED", "1"))
    print(f"KLOG_SEED={seed}", flush=True)
    random.seed(seed)
    for (first, other), kill in itertools.product(itertools.permutations(sites), (False, True)):
        with tempfile.TemporaryDirectory() as directory:
            run = Run(directory, commands, [first] * PROCESSES)
            try:
                run.await_jobs(1, everyone=True)
                owners = replace_in_turn(run, first, other, int(sys.argv[3]), kill)
                run.report()
            finally:
                run.kill_all()
        check(run.lines, kill)
        assert run.lines["copy"] == run.lines["ledger"], "the group in order has lost or repeated a record"
        assert owners["old"] and owners["new"], f"a release never lost its owner: {owners}"
        print(f"{first} first, {'kills' if kill else 'clean exits'} of the owner {dict(owners)}: {run.counts()}", flush=True)


main()
