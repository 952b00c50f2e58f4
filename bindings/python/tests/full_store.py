"""Usage: full_store.py SEED FILE_SYSTEM BOUND ROLE

Fills a store on a small file system with random calls, removes everything, and fills it again. It mounts that file
system in the working directory, so it needs a mount namespace of its own. tests/store/simulation/space has the same
property on a simulated disk.

FILE_SYSTEM   tmpfs, ext4 or xfs
BOUND         limit, disk, or neighbour: a disk that another program fills, which some seeds also do under a limit
ROLE          owner, client, or survivor: a client whose owners are killed
"""

import contextlib
import itertools
import json
import logging
import os
import random
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import klog

CAPACITY = 6 << 20
CANNOT_MOUNT = 77
MOUNT = Path("mount")
STORE = MOUNT / "store"
# The documented alert.
NEARLY_FULL = 0.7
# Only a stalled call takes this long.
PATIENCE = 40
NEVER = 100_000
GROUPS = "first", "second"
TICK = b"tick"


def run(*command):
    return subprocess.run(command, env={"PATH": os.environ["PATH"] + ":/usr/sbin:/sbin"}).returncode == 0


def take_space(name, leaving):
    """Creates a file that takes all but `leaving` bytes of the file system."""
    with open(MOUNT / name, "wb") as file:
        os.sync()
        volume = os.statvfs(MOUNT)
        size, step = 0, 1 << 26
        while step >= 4096:
            try:
                if leaving and size + step > volume.f_bavail * volume.f_frsize - leaving:
                    raise OSError
                os.posix_fallocate(file.fileno(), size, step)
                size += step
            except OSError:
                step //= 2


def mount(file_system, free_bytes):
    MOUNT.mkdir()
    if file_system == "tmpfs":
        return run("mount", "-t", "tmpfs", "-o", f"size={free_bytes}", "none", MOUNT)
    # XFS has no smaller volumes.
    size, options = ("300M", []) if file_system == "xfs" else (str(free_bytes + (6 << 20)), ["-m0", "-b4096"])
    steps = [("truncate", "-s", size, "image"), ("mkfs", "-t", file_system, "-q", *options, "image")]
    if not all(run(*step) for step in [*steps, ("mount", "-o", "loop", "image", MOUNT)]):
        return False
    take_space("ballast", free_bytes)
    return True


class Trial:
    def __init__(self, seed, bound, role):
        self.random = random.Random(seed)
        self.bound, self.role = bound, role
        self.value_bytes = self.random.choice([3000, 8000, 30_000])
        self.partitions = self.random.choice([1, 3])
        self.groups = GROUPS[: self.random.randint(1, 2)]
        self.names = (b"%09d" % number for number in itertools.count())
        self.store = self.owner = self.killer = self.waiter = None
        self.calls_until_kill = 0
        # The names of what the store has, or may have after an unknown outcome.
        self.unfinished = {group: set() for group in self.groups}
        self.uncertain, self.timers, self.keys = set(), set(), set()
        self.names_by_unique_key = {b"unique-%d" % number: set() for number in range(40)}

    def open(self):
        """Ends both processes' handles if there are any, and opens the store in this role."""
        self.close()
        limit = CAPACITY if self.bound == "limit" else None
        if self.role != "owner":
            code = f"import klog, os; store = klog.open('{STORE}', max_bytes={limit}); print(flush=True); os.read(0, 1)"
            pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
            self.owner = subprocess.Popen([sys.executable, "-c", code], **pipes)
            assert self.owner.stdout.readline(), self.owner.stderr.read()
        self.store = klog.open(STORE, max_bytes=limit)
        self.queue = self.store.topic("queue", klog.QUEUE, partitions=self.partitions)
        self.table = self.store.topic("table", klog.TABLE, config={"delete.retention.ms": 0})
        options = {"work": True, "delays": [NEVER], "timeout": PATIENCE}
        self.workers = {group: self.queue.subscribe(group, **options) for group in self.groups}
        # It stays open while the store is full, and through the takeovers of this handle.
        self.waiter = ThreadPoolExecutor(1)
        self.last_key = self.waiter.submit(self.table.wait_for_key, "last")

    def close(self):
        if self.killer:
            self.killer.join()
        if self.store:
            self.store.close()
        if self.waiter:
            self.waiter.shutdown()
        if self.owner:
            self.owner.communicate()
        self.store = self.owner = self.killer = None

    def maybe_kill(self):
        """The owner dies inside a later call. This process then takes over, until the next kill needs a new owner."""
        self.calls_until_kill -= 1
        if self.role == "survivor" and self.calls_until_kill < 0:
            self.calls_until_kill = self.random.randint(30, 200)
            self.open()
            self.killer = threading.Timer(self.random.uniform(0, 0.1), self.owner.kill)
            self.killer.start()

    def new_value(self):
        name = next(self.names)
        return name, name + self.random.randbytes(self.random.randrange(self.value_bytes))

    def try_to_add(self, write, names, *places):
        """Notes the names of new data in `places` if the store takes it. Returns False only if the store is full."""
        try:
            write()
        except klog.FullError:
            return False
        except klog.TimedOutError:
            return None
        except klog.OutcomeUnknownError:
            self.uncertain.update(names)
        for place in places:
            place.update(names)
        return True

    def send(self):
        values = dict(self.new_value() for _ in range(1 + 60_000 // self.value_bytes))
        # Jobs of one key wait for each other.
        key = self.random.choice([None, None, b"%d" % self.random.randrange(5)])
        records = [klog.Record(value, key=key) for value in values.values()]
        return self.try_to_add(lambda: self.queue.send_many(records, timeout=0), values, *self.unfinished.values())

    def try_unique(self, write):
        """As `try_to_add`. `write` makes a unique send of a value and a key, and returns whether it is stored."""
        name, value = self.new_value()
        key, names = self.random.choice(list(self.names_by_unique_key.items()))

        def write_and_check():
            if not write(value, key):
                for group, unfinished in self.unfinished.items():
                    assert names & unfinished, f"{name} is dropped, but {group} has no job of {key}"
                added.clear()

        added = [name]
        outcome = self.try_to_add(write_and_check, added, *self.unfinished.values())
        names.add(name)
        return outcome

    def send_unique(self):
        return self.try_unique(lambda value, key: self.queue.send_unique(value, key=key, timeout=0))

    def forward(self, group, job):
        """Finishes a job with a unique send in one transaction, or without the send if the store refuses that."""
        committed = []

        def write(value, key):
            def handle(tx):
                tx.ack(job)
                tx.send_unique(self.queue, value, key=key)

            committed.extend(self.store.update_with_positions(handle, timeout=0))
            return committed[0].offset != -1

        may_be_stored = self.try_unique(write)
        if not committed:
            with contextlib.suppress(*[klog.NotHeldError] if may_be_stored else []):
                job.ack(timeout=PATIENCE)
        self.note_finished(group, job)

    def set_timer(self):
        name, value = self.new_value()
        options = {"delay": NEVER, "id": name.decode(), "timeout": 0}
        return self.try_to_add(lambda: self.queue.send_later(value, **options), [name], self.timers)

    def put(self):
        name, value = self.new_value()
        key = self.random.choice([name, name, min(self.keys, default=name)])
        # It stays empty after an unknown outcome too, when there may be no record to wait for.
        positions = []

        def write():
            positions.append(self.table.send(value, key=key, timeout=0))

        outcome = self.try_to_add(write, [key], self.keys)
        if positions:
            assert self.table.wait_for_key(key, timeout=PATIENCE).value == value
        elif key not in self.keys | self.uncertain:
            with contextlib.suppress(klog.TimedOutError):
                raise AssertionError(f"a refused send has ended a wait: {self.table.wait_for_key(key, timeout=0.01)}")
        return outcome

    def repeat(self, call, *names):
        """Makes a call until its outcome is known. An owner that dies on a full disk may leave no receipt."""
        while True:
            try:
                return call()
            except klog.OutcomeUnknownError:
                if self.role != "survivor":
                    raise
                self.uncertain.update(names)

    def cancel_timer(self):
        if self.timers:
            name = max(self.timers)
            was_pending = self.repeat(lambda: self.queue.cancel_send(name.decode(), timeout=PATIENCE), name)
            assert was_pending or name in self.uncertain
            self.timers.remove(name)

    def delete_key(self):
        def delete():
            # A tombstone for an absent key is new data.
            if key not in self.uncertain or self.table.get(key, timeout=PATIENCE):
                self.table.send(None, key=key, timeout=PATIENCE)

        if self.keys:
            key = max(self.keys)
            highest = [row.key for row in self.table.scan(limit=1, reverse=True, timeout=PATIENCE)]
            assert highest == [key] or key in self.uncertain
            self.repeat(delete, key)
            self.keys.remove(key)

    def receive(self, group, most):
        try:
            return self.workers[group].receive_many(most, 0)
        except klog.TimedOutError:
            return []

    def ack(self, group, job):
        job.ack(timeout=PATIENCE)
        self.note_finished(group, job)

    def note_finished(self, group, job):
        if job.value != TICK:
            assert job.value[:9] in self.unfinished[group], f"{group} has finished {job.value[:9]} twice"
            self.unfinished[group].remove(job.value[:9])

    def answer(self):
        group = self.random.choice(self.groups)
        for job in self.receive(group, 3):
            answer = self.random.choice(["ack", "forward", "postpone", "retry", "reject", "reject"])
            if answer in ("ack", "forward"):
                getattr(self, answer)(group, job)
            else:
                getattr(job, answer)(NEVER if answer == "postpone" else f"no route for {job.offset}", timeout=PATIENCE)

    def requeue(self, group=None):
        self.repeat(lambda: self.queue.requeue(group or self.random.choice(self.groups), timeout=PATIENCE))

    def make_due(self, state, group=None):
        self.repeat(lambda: self.queue.retry_jobs(group, state=state, timeout=PATIENCE))

    def check_alert(self):
        [line] = [line for line in self.store.metrics().splitlines() if line.startswith("klog_store_full_ratio ")]
        assert float(line.split()[1]) > NEARLY_FULL, line
        command = [os.environ["KLOG_COMMAND"], "status", STORE]
        printed = subprocess.run(command, capture_output=True, text=True).stdout
        assert "senders may soon wait" in printed, printed
        [directory] = json.loads(subprocess.run([*command, "--json"], capture_output=True).stdout)["dirs"]
        assert directory["full_ratio"] > NEARLY_FULL, directory

    def fill(self):
        self.queue.send_later(TICK, every=1, id="tick")
        self.queue.send_later(TICK, key=TICK, every=0.2, id="unique-tick", unique=True)
        others = [self.set_timer, self.put, self.put, self.cancel_timer, self.delete_key, self.answer, self.requeue]
        calls = [self.send, self.send_unique, self.answer, *self.random.choices(others, k=5)]
        refusals = 0
        for step in itertools.count():
            self.maybe_kill()
            if self.bound == "neighbour" and step == 100:
                take_space("neighbour", 0)
            if self.random.choice(calls)() is False:
                refusals += 1
                if refusals == 1:
                    self.check_alert()
                if refusals == 20 and self.bound == "limit" and self.random.random() < 0.5:
                    take_space("neighbour", 0)
                if refusals == 40:
                    return

    def finish_jobs(self, group):
        deadline = time.monotonic() + PATIENCE
        while True:
            self.maybe_kill()
            jobs = self.receive(group, 10)
            for job in jobs:
                self.ack(group, job)
            if jobs:
                deadline = time.monotonic() + PATIENCE
                continue
            self.requeue(group)
            self.make_due("delayed", group)
            left = self.queue.list_jobs(group, limit=1, timeout=PATIENCE).jobs
            if not left:
                break
            assert time.monotonic() < deadline, f"{group} does not get {left}"
        assert self.unfinished[group] <= self.uncertain, f"{group} has lost jobs"

    def empty(self):
        self.repeat(lambda: self.queue.cancel_send("tick", timeout=PATIENCE))
        self.repeat(lambda: self.queue.cancel_send("unique-tick", timeout=PATIENCE))
        if self.random.random() < 0.5:
            self.make_due("scheduled")
            for unfinished in self.unfinished.values():
                unfinished.update(self.timers)
            self.timers.clear()
        while self.timers or self.keys:
            self.maybe_kill()
            self.cancel_timer()
            self.delete_key()
        for group in self.groups:
            self.finish_jobs(group)
        assert self.table.count_keys(timeout=PATIENCE) == 0

    def end_wait(self):
        """Gives the wait that has been open since the start of this handle its record."""
        assert not self.last_key.done(), self.last_key.result()
        self.repeat(lambda: self.table.send("done", key="last", timeout=PATIENCE))
        assert self.last_key.result(PATIENCE).value == b"done"

    def measure_capacity(self):
        """Counts the jobs that the store takes, and then finishes them."""
        count = 0
        with contextlib.suppress(klog.FullError):
            while True:
                with contextlib.suppress(klog.OutcomeUnknownError):
                    self.queue.send(self.random.randbytes(40_000), timeout=1)
                count += 1
        for group in self.groups:
            self.queue.discard_jobs(group, state="waiting", timeout=PATIENCE)
        return count


def main(seed, file_system, bound, role):
    logging.disable()
    if not mount(file_system, 4 * CAPACITY if bound == "limit" else CAPACITY):
        sys.exit(CANNOT_MOUNT)
    trial = Trial(int(seed), bound, role)
    try:
        trial.open()
        new_capacity = trial.measure_capacity()
        trial.close()
        run("rm", "-r", STORE)
        # XFS creates no file on a full disk.
        (MOUNT / "neighbour").touch()
        trial.open()
        trial.fill()
        trial.empty()
        (MOUNT / "neighbour").unlink()
        trial.end_wait()
        capacity = trial.measure_capacity()
        assert capacity >= 0.9 * new_capacity > 50, f"the store takes {capacity} jobs, and a new one {new_capacity}"
    finally:
        trial.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
