"""Compares klog with sqlite3 and persist-queue at equal durability. Usage: bench.py DIR, or `make bench PARTS=python`.

Prints the medians of interleaved rounds in wall time, and exits with 1 if a ratio misses its target.
"""

import json
import random
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from statistics import median

import persistqueue

import klog

ROUNDS = 7
SCANNED = 100_000
JOBS = 2000
HEADERS = [("traceparent", b"0" * 55), ("content-type", b"application/json"), ("source", b"checkout")]
# SQLite gets the headers already encoded, as one column.
HEADER_COLUMN = b"".join(name.encode() + value for name, value in HEADERS)
INSERT = "insert into log values(null, ?, ?, ?)"


def event(seed: int) -> tuple[bytes, bytes]:
    """Returns a UUID and about 600 bytes of JSON."""
    draw = random.Random(seed).randrange
    items = [{"sku": f"SKU-{draw(10**6)}", "quantity": draw(9), "unit_price": draw(50000) / 100} for _ in range(9)]
    order = {"order": draw(10**9), "customer": f"c-{draw(90000)}", "status": "paid", "items": items}
    return str(uuid.UUID(int=draw(2**128))).encode(), json.dumps(order).encode()


EVENTS = [event(seed) for seed in range(2000)]


def microseconds(started: float, count: int) -> float:
    return (time.perf_counter() - started) * 1e6 / count


def database(path: str, synchronous: str) -> "closing[sqlite3.Connection]":
    db = sqlite3.connect(f"{path}/db", isolation_level=None)
    db.executescript(f"pragma journal_mode=wal; pragma synchronous={synchronous}")
    db.execute("create table log(id integer primary key, key, value, headers)")
    return closing(db)


def klog_send(defer_sync: bool, repeats: int, path: str) -> float:
    with klog.open(path, defer_sync=defer_sync) as store:
        log = store.topic("log", klog.HISTORY)
        started = time.perf_counter()
        for key, value in EVENTS * repeats:
            log.send(value, key=key, headers=HEADERS)
        return microseconds(started, len(EVENTS) * repeats)


def sqlite_send(synchronous: str, repeats: int, path: str) -> float:
    with database(path, synchronous) as db:
        cursor = db.cursor()
        started = time.perf_counter()
        for key, value in EVENTS * repeats:
            cursor.execute(INSERT, (key, value, HEADER_COLUMN))
        return microseconds(started, len(EVENTS) * repeats)


def klog_scan(path: str) -> float:
    with klog.open(path) as store:
        log = store.topic("log", klog.HISTORY)
        for _ in range(SCANNED // 100):
            log.send_many(klog.Record(value, key=key, headers=HEADERS) for key, value in EVENTS[:100])
        started = time.perf_counter()
        assert sum(1 for record in log.subscribe(stop_at_end=True) if record.key and record.value) == SCANNED
        return microseconds(started, SCANNED)


def sqlite_scan(path: str) -> float:
    with database(path, "full") as db:
        db.execute("begin")
        db.executemany(INSERT, [(*fields, HEADER_COLUMN) for fields in EVENTS[:100]] * (SCANNED // 100))
        db.execute("commit")
        started = time.perf_counter()
        assert sum(1 for _, key, value, _ in db.execute("select * from log") if key and value) == SCANNED
        return microseconds(started, SCANNED)


def klog_jobs(with_sends: bool, path: str) -> float:
    with klog.open(path) as store:
        jobs = store.topic("jobs", klog.QUEUE, groups=["mail"])
        done: list[klog.Message] = []
        started = time.perf_counter()
        for _, value in EVENTS[:JOBS]:
            jobs.send(value)
        started = started if with_sends else time.perf_counter()
        jobs.work("mail", done.append, stop_at_end=True)
        assert len(done) == JOBS
        return microseconds(started, JOBS)


def persist_queue_jobs(with_sends: bool, path: str) -> float:
    with closing(persistqueue.SQLiteAckQueue(path)) as jobs:
        jobs._putter.execute("pragma synchronous=full")
        started = time.perf_counter()
        for _, value in EVENTS[:JOBS]:
            jobs.put(value)
        # klog does not wait for the sync of a claim or an acknowledgement either.
        jobs._putter.execute("pragma synchronous=normal")
        started = started if with_sends else time.perf_counter()
        for _ in range(JOBS):
            jobs.ack(jobs.get())
        result = microseconds(started, JOBS)
        assert jobs.acked_count() == JOBS
        return result


@contextmanager
def client_of(path: str) -> Iterator[klog.Store]:
    """Opens a store that another process owns."""
    program = "import klog, sys; store = klog.open(sys.argv[1]); print(flush=True); sys.stdin.read(); store.close()"
    command = [sys.executable, "-c", program, path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as owner:
        assert owner.stdout and owner.stdout.readline()
        with klog.open(path) as store:
            yield store


def client_receive(work: bool, path: str) -> float:
    with client_of(path) as store:
        log = store.topic("log", klog.QUEUE)
        log.send_many(klog.Record(value, key=key, headers=HEADERS) for key, value in EVENTS)
        with log.subscribe("group", work=work) as subscription:
            started = time.perf_counter()
            for _ in EVENTS:
                message = subscription.receive(60)
                assert message
                message.ack()
            return microseconds(started, len(EVENTS))


def client_get(path: str) -> float:
    with client_of(path) as store:
        table = store.topic("log", klog.TABLE)
        table.send_many(klog.Record(value, key=key, headers=HEADERS) for key, value in EVENTS)
        table.get(b"absent")
        started = time.perf_counter()
        assert all(table.get(key) for key, _ in EVENTS)
        return microseconds(started, len(EVENTS))


def fill(db: sqlite3.Connection) -> None:
    db.execute("begin")
    db.executemany(INSERT, [(*fields, HEADER_COLUMN) for fields in EVENTS])
    db.execute("commit")


def sqlite_receive(work: bool, path: str) -> float:
    claim = "update log set taken = 1 where id = (select id from log where not taken order by id limit 1) returning *"
    first = claim if work else "select * from log order by id limit 1"
    with database(path, "normal") as db:
        fill(db)
        db.execute("alter table log add taken default 0")
        started = time.perf_counter()
        for _ in EVENTS:
            db.execute("delete from log where id = ?", db.execute(first).fetchall()[0][:1])
        return microseconds(started, len(EVENTS))


def sqlite_get(path: str) -> float:
    with database(path, "normal") as db:
        fill(db)
        db.execute("create unique index by_key on log(key)")
        started = time.perf_counter()
        assert all(db.execute("select value from log where key = ?", (key,)).fetchall() for key, _ in EVENTS)
        return microseconds(started, len(EVENTS))


def idle_workers(count: int, path: str) -> float:
    """Returns the CPU time per job, if jobs arrive one by one."""
    with klog.open(path) as store:
        jobs = store.topic("jobs", klog.QUEUE)
        subscription = jobs.subscribe("mail", work=True)
        done = threading.Semaphore(0)

        def work() -> None:
            with suppress(klog.ClosedError):
                for job in subscription:
                    job.ack()
                    done.release()

        for _ in range(count):
            threading.Thread(target=work, daemon=True).start()
        time.sleep(0.2)
        started = time.process_time()
        for _, value in EVENTS[:200]:
            jobs.send(value)
            done.acquire()
            time.sleep(0.002)
        return (time.process_time() - started) * 1e6 / 200


def measure(contestant: Callable[[str], float]) -> float:
    with tempfile.TemporaryDirectory(dir=sys.argv[1]) as path:
        return contestant(path)


def compare(name: str, target: float, ours: Callable[[str], float], other: Callable[[str], float]) -> bool:
    rounds = [(measure(ours), measure(other)) for _ in range(ROUNDS)]
    ratio = median(b / a for a, b in rounds)
    figures = *map(median, zip(*rounds, strict=True)), ratio, target
    print(f"{name:40}", *(f"{n:9.2f}" for n in figures if n), "missed" if ratio < target else "", flush=True)
    return ratio >= target


print(f"{'microseconds per record':40}", *(f"{title:>9}" for title in ("klog", "other", "ratio", "target")))
results = [
    compare("durable send, sqlite3 FULL", 1, partial(klog_send, False, 2), partial(sqlite_send, "full", 2)),
    compare("unsynced send, sqlite3 NORMAL", 2, partial(klog_send, True, 25), partial(sqlite_send, "normal", 25)),
    compare("unsynced send, sqlite3 OFF", 0, partial(klog_send, True, 25), partial(sqlite_send, "off", 25)),
    compare("scan, sqlite3", 1, klog_scan, sqlite_scan),
    compare("job, persist-queue", 3, partial(klog_jobs, False), partial(persist_queue_jobs, False)),
    compare("durable send and job, persist-queue", 0, partial(klog_jobs, True), partial(persist_queue_jobs, True)),
    compare("a client's receive, sqlite3", 1, partial(client_receive, False), partial(sqlite_receive, False)),
    compare("a client's job, sqlite3", 1 / 1.5, partial(client_receive, True), partial(sqlite_receive, True)),
    compare("a client's get, sqlite3", 1 / 4, client_get, sqlite_get),
    compare("CPU per job, 80 idle workers, one", 0.7, partial(idle_workers, 80), partial(idle_workers, 1)),
]
sys.exit(not all(results))
