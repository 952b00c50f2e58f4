"""Four processes in C, Go and Java share a store of 8 MiB while they are killed or stopped, and restarted.

Usage: check.py PROGRAMS ROUNDS. KLOG_SEED repeats a choice of victims.

Each member sends transfers of 4 KiB with the ids N-NAME until its input ends. It prints "sending ID", and then "sent ID" or
"unknown ID". It also works on the transfers of all members: it prints "ran ID", and in one transaction moves the amount N
from account N % 10 to account N / 3 % 10, adds the id to a ledger and acknowledges. If that has an unknown outcome, it prints
"unknown-transfer ID". Any other error is "failed TEXT". The owner's death must not cause an unknown outcome.
"""

from __future__ import annotations

import itertools
import os
import random
import signal
import subprocess
import sys
import tempfile
import threading
from collections import Counter, defaultdict

LANGUAGES = ["c", "c", "go", "java"]
# A JVM takes longest to start.
VICTIM_WEIGHTS = [3, 3, 4, 1]
TIMEOUT_SECONDS = 120


def commands_in(programs: str) -> dict[str, list[str]]:
    return {
        "c": [f"{programs}/c"],
        "go": [f"{programs}/go"],
        "java": ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", f"-Dklog.cache.dir={programs}",
                 "-cp", f"{programs}/classes", "Member"],
    }


class Run:
    """The members of one store, and everything that they have printed, by its first word."""

    def __init__(self, directory: str, commands: dict[str, list[str]], languages: list[str]) -> None:
        """The first of `commands` also reads the status and reports."""
        self.directory = directory
        self.commands = commands
        self.reporter = next(iter(commands))
        self.lines: dict[str, list[str]] = defaultdict(list)
        self.changed = threading.Condition()
        self.readers: list[threading.Thread] = []
        self.numbers = itertools.count()
        self.working: set[int] = set()
        self.members = [self.start(language) for language in languages]

    def start(self, language: str, name: str = "") -> subprocess.Popen[str]:
        command = [*self.commands[language], self.directory, name or f"{language}{next(self.numbers)}"]
        member = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.readers.append(threading.Thread(target=self.read, args=(member, language), daemon=True))
        self.readers[-1].start()
        return member

    def read(self, member: subprocess.Popen[str], language: str) -> None:
        with member.stdout:
            for line in member.stdout:
                word, _, rest = line.strip().partition(" ")
                with self.changed:
                    self.lines[word].append(f"{language}: {rest}" if word == "failed" else rest)
                    if word == "ran":
                        self.working.add(member.pid)
                    self.changed.notify()

    def await_jobs(self, count: int, everyone: bool = False) -> None:
        goal = len(self.lines["ran"]) + count
        pids = {member.pid for member in self.members if everyone}
        with self.changed:
            progressed = self.changed.wait_for(
                lambda: self.lines["failed"] or len(self.lines["ran"]) >= goal and pids <= self.working, TIMEOUT_SECONDS)
        assert not self.lines["failed"], self.lines["failed"]
        assert progressed, f"no progress:\n{self.status()}"

    def status(self) -> str:
        command = [*self.commands[self.reporter], self.directory, "status"]
        done = subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT_SECONDS)
        assert done.returncode == 0, done.stdout
        return done.stdout

    def end(self, member: subprocess.Popen[str], kill: bool) -> None:
        if kill:
            member.kill()
        member.stdin.close()
        code = member.wait(TIMEOUT_SECONDS)
        assert code == (-signal.SIGKILL if kill else 0), (member.args, code, self.lines["failed"])

    def restart_members(self, rounds: int, kill: bool) -> Counter[str]:
        """Returns how often the victim was the owner, by language."""
        owners: Counter[str] = Counter()
        self.await_jobs(1, everyone=True)
        for turn in range(rounds):
            size, limit, owner = map(int, self.status().split()[1:4])
            assert size <= limit, f"the store has {size} of {limit} bytes"
            self.await_jobs(random.randint(1, 60))
            pids = [member.pid for member in self.members]
            victim = random.choices(range(len(pids)), VICTIM_WEIGHTS)[0]
            if turn % 3 == 0 and owner in pids:
                victim = pids.index(owner)
            owners[LANGUAGES[victim]] += pids[victim] == owner
            self.end(self.members[victim], kill)
            self.members[victim] = self.start(LANGUAGES[victim])
        return owners

    def report(self) -> None:
        """Stops all members, and has another finish the jobs and print the ledger."""
        for member in self.members:
            self.end(member, kill=False)
        self.members = [self.start(self.reporter, "report")]
        self.end(self.members[0], kill=False)
        for reader in self.readers:
            reader.join()

    def kill_all(self) -> None:
        for member in self.members:
            member.kill()
            member.wait()

    def counts(self) -> str:
        return ", ".join(f"{len(self.lines[word])} {word}" for word in ("sent", "unknown", "ran", "unknown-transfer", "ledger"))


def repeated(ids: list[str]) -> list[str]:
    return [one for one, count in Counter(ids).items() if count > 1]


def check(lines: dict[str, list[str]], kill: bool) -> None:
    ledger = set(lines["ledger"])
    assert not lines["failed"], lines["failed"]
    assert not repeated(lines["ledger"]), f"stored or applied twice: {repeated(lines['ledger'])}"
    assert set(lines["sent"]) <= ledger, f"lost: {set(lines['sent']) - ledger}"
    assert ledger <= set(lines["sending"]), f"never sent: {ledger - set(lines['sending'])}"
    balances = [0] * 10
    for entry in ledger:
        amount = int(entry.split("-")[0])
        balances[amount % 10] -= amount
        balances[amount // 3 % 10] += amount
    assert list(map(int, lines["balance"])) == balances, (lines["balance"], balances)
    unknown = lines["unknown"] + lines["unknown-transfer"]
    assert not unknown, f"unknown outcomes: {unknown}"
    if not kill:
        assert not repeated(lines["ran"]), f"ran twice: {repeated(lines['ran'])}"


def main() -> None:
    seed = int(os.environ.get("KLOG_SEED", "1"))
    rounds = int(sys.argv[2])
    print(f"KLOG_SEED={seed}", flush=True)
    random.seed(seed)
    for kill in (True, False):
        with tempfile.TemporaryDirectory() as directory:
            run = Run(directory, commands_in(sys.argv[1]), LANGUAGES)
            try:
                owners = run.restart_members(rounds, kill)
                run.report()
            finally:
                run.kill_all()
        check(run.lines, kill)
        assert sum(owners.values()) > 0, "the owner was never the victim"
        print(f"{rounds} {'kills' if kill else 'clean exits'}, of the owner {dict(owners)}: {run.counts()}", flush=True)


if __name__ == "__main__":
    main()
