import multiprocessing
import os
import signal

import pytest
from support import values

import klog


def in_children(count, function):
    children = [multiprocessing.get_context("fork").Process(target=function, daemon=True) for _ in range(count)]
    for child in children:
        child.start()
    for child in children:
        child.join()
    assert [child.exitcode for child in children] == [0] * count


def test_a_child_inherits_topics_but_no_subscriptions(store, jobs):
    jobs.send_many(["a", "b"])
    reader, member = jobs.subscribe(), jobs.subscribe("mail")
    _, message = next(reader), next(member)

    def child():
        for call in reader.__next__, member.receive:
            with pytest.raises(klog.ClosedError):
                call()
        with pytest.raises(klog.InvalidError):
            message.ack()
        jobs.send("child")
        member.close()
        store.close()

    in_children(4, child)
    in_children(1, store.close)
    message.ack()
    assert [next(member).value for _ in range(5)] == [b"b"] + [b"child"] * 4


def test_a_child_keeps_the_directory_and_the_current_limit(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with klog.open("data", max_bytes=10 << 20) as store:
        jobs = store.topic("jobs", klog.QUEUE)
        klog.open("data", max_bytes=20 << 20).close()
        os.chdir("data")
        in_children(1, lambda: jobs.send("a"))
        assert (store.status().max_bytes, values(jobs)) == (20 << 20, [b"a"])


def test_a_child_of_multiprocessing_closes_its_store(path):
    kept = []
    in_children(1, lambda: kept.append(klog.open(path)))
    assert (path / ".kafka_cleanshutdown").exists()


def test_an_exclusive_store_refuses_another_process(path, spawn):
    with klog.open(path, exclusive=True):
        assert "klog.BusyError" in spawn("klog.open(path)").communicate()[1]


@pytest.mark.parametrize("ending", ["pass", "os._exit(0)"])
def test_exiting_without_closing_loses_nothing(path, spawn, ending):
    child = spawn(f"""
        store = klog.open(path, defer_sync=True)
        events, busy = store.topic("events", klog.HISTORY), store.topic("busy", klog.QUEUE)
        for target in lambda: list(events.subscribe()), lambda: busy.work("g", lambda job: busy.send("a"), workers=2):
            threading.Thread(target=target, daemon=True).start()
        busy.send("a")
        for n in range(100):
            events.send("a")
        {ending}
    """)
    assert (child.communicate(), child.returncode) == (("", ""), 0)
    with klog.open(path) as store:
        assert len(values(store.topic("events"))) == 100


@pytest.mark.parametrize("wait", ["list(jobs.subscribe())", "full_queue(store).send(BLOCK)", "jobs.work('g', print)"])
def test_ctrl_c_ends_a_wait(spawn, wait):
    child = spawn(f"""
        from support import *
        signal.signal(signal.SIGINT, signal.default_int_handler)
        store = klog.open(path)
        jobs = store.topic("jobs", klog.QUEUE)
        threading.Thread(target=lambda: print(until(lambda: waiters(store)))).start()
        {wait}
    """)
    child.stdout.readline()
    child.send_signal(signal.SIGINT)
    assert child.communicate()[1].endswith("KeyboardInterrupt\n")


@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM"])
def test_a_signal_lets_the_running_job_finish(jobs, spawn, name):
    jobs.send("a")
    child = spawn(f"""
        from support import *
        stop, store = threading.Event(), klog.open(path)
        signal.signal(signal.SIGINT, signal.default_int_handler)
        signal.signal(signal.SIGTERM, lambda *_: stop.set())
        def handle(job):
            until(lambda: waiters(store) == 1)
            os.kill(os.getpid(), signal.{name})
            until(lambda: waiters(store) == 0)
            print("finished")
        store.topic("jobs").work("mail", handle, workers=2, stop=stop)
    """)
    assert child.communicate()[0] == "finished\n" and values(jobs, group="mail") == []


# Forks as uWSGI does, without Python's fork hooks, while another thread is reopening or closing a store.
FORK_IN_C = """
import asyncio, ctypes, time, klog.aio
libc = ctypes.PyDLL(None)
store = klog.open(path)
jobs = store.topic("jobs", klog.QUEUE)
jobs.send_many(["a", "b"])
reader = jobs.subscribe()
next(reader)
locked = threading.Event()

def hold_lock():
    with klog._handle.reopening():
        locked.set()
        time.sleep(600)

threading.Thread(target=hold_lock, daemon=True).start()
locked.wait()
# Python itself hangs in the child if a thread was waiting for the GIL.
time.sleep(0.5)
if libc.fork() == 0:
    libc.alarm(30)
    try:
        next(reader)
    except klog.ClosedError as error:
        print(error.status)
    print({send}.offset)
    store.close()
    os._exit(0)
print(os.wait()[1], jobs.send("d").offset, next(reader).value)
os._exit(0)
"""


@pytest.mark.parametrize(
    "send", ["jobs.send('c')", "asyncio.run(klog.aio.Topic(klog.aio.Store(store), 'jobs').send('c'))"]
)
def test_a_child_that_was_forked_in_c_reopens_the_store(spawn, send):
    assert spawn(FORK_IN_C.format(send=send)).communicate() == ("KLOG_ERR_FORKED\n2\n0 3 b'b'\n", "")
