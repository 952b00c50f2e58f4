"""Writes the store that is archived for each release. Usage: write_release_store.py DIR [crashed]

With "crashed" the owner ends without closing the store. In both forms a worker that has died still holds two jobs.
KLOG_COMMAND names the release's command. Its repair leaves a quarantine beside DIR, which is not archived.
"""

import os
import signal
import subprocess
import sys
import time
from datetime import datetime, timedelta, timezone
from pathlib import Path

import klog

POLICY = {"work": True, "attempts": 5, "delays": [0, timedelta(days=1)], "time_limit": timedelta(days=2)}
MANIFEST = "09223372036854775807.timeindex.deleted"


def hold(directory: str, count: int) -> None:
    """Receives jobs in a process of its own, and never answers them."""
    worker = klog.open(directory).topic("jobs").subscribe("mail", **POLICY)
    held = [worker.receive(0) for _ in range(count)]
    print(*(job.value.decode() for job in held), flush=True)
    signal.pause()


def start_holder(directory: str, expected: list[str]) -> subprocess.Popen[str]:
    command = [sys.executable, __file__, directory, "hold", str(len(expected))]
    holder = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    assert holder.stdout.readline().split() == expected
    return holder


def write_other_kinds(store: klog.Store) -> None:
    ring = store.topic("samples", klog.RING, max_bytes=65536)
    for number in range(100):
        ring.send(f"{number:<1000}")
    history = store.topic("events", klog.HISTORY, partitions=2, config={"compression.type": "zstd"})
    for number in range(6):
        history.send(f"event-{number}", key=f"order-{number % 3}", headers={"trace": "1f"})
    table = store.topic("balances", klog.TABLE, max_age=timedelta(days=36500))
    table.send_many([klog.Record("1", key="ada"), klog.Record("2", key="bob"), klog.Record("3", key="eve")])
    table.send(None, key="eve")


def write_compacted_queue(store: klog.Store) -> None:
    """Passes more than the store's limit through a queue beside two unfinished jobs, so that its segments are compacted."""
    uploads = store.topic("uploads", klog.QUEUE)
    worker = uploads.subscribe("resize", **POLICY)
    for number in range(50):
        uploads.send(f"{number:<100000}", timeout=10)
        job = worker.receive(5)
        if number in (0, 10):
            job.postpone(timedelta(hours=1))
        else:
            job.ack()
    worker.close()


def write_keys(store: klog.Store) -> None:
    """Writes enough to a table and a history for the closing owner to build their key index."""
    for name, kind in (("users", klog.TABLE), ("visits", klog.HISTORY)):
        topic = store.topic(name, kind)
        topic.send("old", key="user-00")
        assert topic.get("user-00") == b"old"
        topic.send_many([klog.Record(f"{number:<8000}", key=f"user-{number:02}") for number in range(20)])


def write_lost_segment(directory: str) -> None:
    """Removes the second segment of a ring from the closed store, and accepts the loss."""
    with klog.open(directory) as store:
        ring = store.topic("thinned", klog.RING, max_bytes=65536)
        for number in range(40):
            ring.send(f"{number:<1000}")
    sorted(Path(directory).glob("thinned-0/*.log"))[1].unlink()
    subprocess.run([os.environ["KLOG_COMMAND"], "repair", directory, "--apply"], check=True)


def write_first_turn(store: klog.Store) -> None:
    """A worker takes the job of partition 0 and leaves, so its group reads partition 1 first after the next load."""
    turns = store.topic("turns", klog.QUEUE, partitions=2)
    assert [turns.send("early", key=key).partition for key in "01"] == [0, 1]
    worker = turns.subscribe("mail", **POLICY)
    job = worker.receive(5)
    assert job.partition == 0
    job.ack()
    worker.close()
    turns.send("late", key="0")


def await_manifest(log: Path) -> None:
    """Waits until background work has listed each segment of a log."""
    bases = {str(int(segment.stem)) for segment in log.glob("*.log")}
    deadline = time.monotonic() + 60
    while not ((log / MANIFEST).exists() and bases <= set((log / MANIFEST).read_text().splitlines())):
        assert time.monotonic() < deadline, f"the manifest of {log} is incomplete"
        time.sleep(0.1)


def write_timers(store: klog.Store) -> None:
    """Leaves a timer of each form. One more has fired, one was replaced and one was cancelled."""
    reminders = store.topic("reminders", klog.QUEUE)
    reminders.send_later("fired", delay=0)
    assert reminders.subscribe().receive(5).value == b"fired"
    reminders.send_later("replaced", delay=timedelta(minutes=1), id="delay")
    reminders.send_later("delay", delay=timedelta(hours=1), id="delay", key="ada", headers={"trace": "2e"})
    reminders.send_later("at", at=datetime(2126, 1, 1, tzinfo=timezone.utc), id="at")
    reminders.send_later("every", every=timedelta(hours=2), id="every")
    reminders.send_later("cron", cron="0 7 1 6 *", zone="Europe/Berlin", id="cron")
    reminders.send_later("cancelled", delay=timedelta(minutes=1), id="cancelled")
    assert reminders.cancel_send("cancelled")


def write_paused_group(store: klog.Store) -> None:
    invoices = store.topic("invoices", klog.QUEUE, groups=["billing"])
    invoices.send_many(["first", "second"])
    invoices.pause_group("billing")


def write_jobs(store: klog.Store, directory: str) -> subprocess.Popen[str]:
    """Leaves a job in each state, and returns the process that holds the running ones."""
    jobs = store.topic("jobs", klog.QUEUE, groups=["audit", "unused"])
    worker = jobs.subscribe("mail", **POLICY)

    def receive(value: str, key: str | None = None) -> klog.Message:
        jobs.send(value, key=key)
        job = worker.receive(5)
        assert job.value == value.encode()
        return job

    receive("finished").ack()
    receive("delayed", key="ada").retry("first failure")
    worker.receive(5).retry("second failure")
    jobs.send("after-delayed", key="ada")
    receive("postponed").postpone(timedelta(hours=1))
    paid = receive("paid")

    def pay(tx: klog.Transaction) -> None:
        tx.send(store.topic("balances"), "10", key="ada")
        tx.ack(paid)

    store.update(pay)
    requeued = receive("requeued")
    dead = receive("dead")
    jobs.send_many([klog.Record("running", key="bob"), klog.Record("also-running")])
    holder = start_holder(directory, ["running", "also-running"])
    requeued.reject("no such user")
    assert jobs.requeue("mail") == 1
    dead.reject("no such address")
    jobs.send_many([klog.Record("after-running", key="bob"), klog.Record("waiting")])

    audit = jobs.subscribe("audit")
    [audit.receive(0) for _ in range(3)][-1].ack()
    return holder


def main(directory: str, is_crashed: bool) -> None:
    # A full store deletes its key index and the records of its rings, so those come after the limit is raised.
    with klog.open(directory, max_bytes=4 << 20) as store:
        write_compacted_queue(store)
    with klog.open(directory, max_bytes=8 << 20) as store:
        write_keys(store)
    write_lost_segment(directory)
    assert len(list(Path(directory).glob("*/klog-keys/*.keys"))) == 2

    store = klog.open(directory)
    store.topic("users").send(None, key="user-19")
    store.topic("visits").send("new", key="user-00")
    write_other_kinds(store)
    await_manifest(Path(directory, "samples-0"))
    write_first_turn(store)
    write_timers(store)
    write_paused_group(store)
    holder = write_jobs(store, directory)
    # A stopped process keeps its jobs, and does not become the next owner.
    holder.send_signal(signal.SIGSTOP)
    os.waitpid(holder.pid, os.WUNTRACED)
    if not is_crashed:
        store.close()
    holder.kill()
    holder.wait()
    os._exit(0)


if sys.argv[2:3] == ["hold"]:
    hold(sys.argv[1], int(sys.argv[3]))
else:
    main(sys.argv[1], sys.argv[2:] == ["crashed"])
