"""Ctrl-C and timeouts while the owner is stopped. The calls of a test run at once."""

import asyncio
import os
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import values

import klog
from klog import _events, aio

# Less than the 30 seconds after which a call gives up by itself.
GUARD_SECONDS = 25


@pytest.fixture
def owner(spawn):
    child = spawn("store = klog.open(path); print('open'); input()")
    assert child.stdout.readline() == "open\n"
    return child


def pause(owner):
    owner.send_signal(signal.SIGSTOP)
    os.waitpid(owner.pid, os.WUNTRACED)


def interrupt(spawn, owner, calls, handler="signal.default_int_handler"):
    def start(number, call):
        return spawn(f"""
            import asyncio, klog.aio
            store = klog.open(path)
            jobs, table = store.topic("jobs", klog.HISTORY), store.topic("table", klog.TABLE)
            table.send("v", key="k")
            reader, member = jobs.subscribe(), table.subscribe("g{number}", work=True)
            message, tasks = member.receive(), klog.aio.Topic(klog.aio.Store(store), "jobs")
            signal.signal(signal.SIGINT, {handler})
            print("ready")
            input()
            try:
                print("calling")
                print({call})
            except BaseException as failure:
                print(type(failure).__name__)
            input()
        """)

    children = [start(*each) for each in enumerate(calls)]
    assert lines(children) == ["ready"] * len(calls)
    pause(owner)
    for child in children:
        print(file=child.stdin, flush=True)
    assert lines(children) == ["calling"] * len(calls)
    time.sleep(0.5)  # Lets the calls reach the library.
    for child in children:
        child.send_signal(signal.SIGINT)
    return children


def lines(children):
    return [child.stdout.readline().strip() for child in children]


def test_ctrl_c_ends_each_call_and_repeats_no_write(path, pool, spawn, owner):
    calls = [
        "jobs.send('send')",
        "store.update(lambda tx: tx.send(jobs, 'update'))",
        "table.get('k')",
        "reader.receive()",
        "message.ack()",
        "jobs.subscribe()",
        "store.status()",
        "asyncio.run(tasks.send('task'))",
        "asyncio.run(tasks.get('k'))",
    ]
    children = interrupt(spawn, owner, calls)
    assert pool.submit(lines, children).result(GUARD_SECONDS) == ["KeyboardInterrupt"] * len(calls)
    owner.send_signal(signal.SIGCONT)
    assert [child.communicate("\n")[1] for child in children] == [""] * len(calls)
    with klog.open(path) as store:
        stored = values(store.topic("jobs"))
    assert len(stored) == len(set(stored))


def test_a_read_continues_after_a_handler_that_returns(pool, spawn, owner):
    children = interrupt(spawn, owner, ["table.get('k')", "store.topic('jobs').name"], "lambda *_: print('handled')")
    assert pool.submit(lines, children).result(GUARD_SECONDS) == ["handled"] * 2
    owner.send_signal(signal.SIGCONT)
    assert lines(children) == ["b'v'", "jobs"]


def test_handled_signals_lose_and_repeat_no_write(path, spawn):
    child = spawn("""
        signal.signal(signal.SIGINT, lambda *_: None)
        with klog.open(path, defer_sync=True) as store:
            jobs = store.topic("jobs", klog.HISTORY)
            print("ready")
            for n in range(0, 2000, 2):
                jobs.send(str(n))
                store.update(lambda tx: tx.send(jobs, str(n + 1)))
        os._exit(0)
    """)
    child.stdout.readline()
    while child.poll() is None:
        child.send_signal(signal.SIGINT)
        time.sleep(0.00001)
    with klog.open(path) as store:
        assert list(map(int, values(store.topic("jobs")))) == list(range(2000))


def test_a_timeout_also_limits_the_last_request_of_a_call(path, pool, owner):
    with klog.open(path) as store:
        table = store.topic("table", klog.TABLE)
        receive = pool.submit(table.subscribe().receive, 0.5)
        time.sleep(0.2)  # Lets it begin to wait for a record.
        pause(owner)
        update = pool.submit(store.update, lambda tx: tx.get(table, "k"), timeout=0.05)
        assert [type(call.exception(GUARD_SECONDS)) for call in (receive, update)] == [klog.TimedOutError] * 2


def test_stopped_work_and_timed_receives_end(path, owner):
    with klog.open(path) as store, ThreadPoolExecutor(5) as threads:
        jobs = store.topic("jobs", klog.QUEUE)
        jobs.send("a")
        reader = jobs.subscribe()
        has_job, stop = threading.Event(), threading.Event()
        running = threads.submit(jobs.work, "g", lambda job: (has_job.set(), stop.wait()), stop=stop)
        assert has_job.wait(GUARD_SECONDS)
        pause(owner)
        try:
            joining = threads.submit(jobs.work, "other", print, stop=stop)
            endless = threads.submit(reader.receive)
            time.sleep(0.2)  # Lets it reach the library.
            timed = threads.submit(reader.receive, 0.05)
            stop.set()
            assert joining.result(GUARD_SECONDS) is None
            assert isinstance(timed.exception(GUARD_SECONDS), klog.TimedOutError)
            assert isinstance(running.exception(90), klog.TimedOutError)
        finally:
            owner.send_signal(signal.SIGCONT)
        assert endless.result(GUARD_SECONDS).value == b"a"


def test_tasks_that_wait_for_the_owner_leave_the_executor_to_others(path, owner):
    async def main(store):
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        jobs = await store.topic("jobs", klog.QUEUE)
        readers = [await jobs.subscribe() for _ in range(40)]
        pause(owner)
        waiting = asyncio.gather(*(reader.receive() for reader in readers), return_exceptions=True)
        stop = asyncio.Event()
        work = asyncio.create_task(jobs.work("g", print, stop=stop))
        await asyncio.sleep(0.2)  # Lets them reach the library.
        assert await asyncio.to_thread(str, 1) == "1"
        with pytest.raises(klog.TimedOutError):
            await readers[-1].receive(0.05)
        stop.set()
        await work
        owner.send_signal(signal.SIGCONT)
        await jobs.send("a")
        assert [message.value for message in await waiting] == [b"a"] * 40

    with klog.open(path) as store:
        asyncio.run(asyncio.wait_for(main(aio.Store(store)), GUARD_SECONDS))


def test_asyncio_waits_for_keys_end_in_time_beside_a_stopped_owner_and_leave_the_loops_threads(owner, path):
    async def main():
        async with await aio.open(path) as store:
            table = await store.topic("table", klog.TABLE)
            pause(owner)
            try:
                endless = [asyncio.create_task(table.wait_for_key(str(key))) for key in range(100)]
                waits = asyncio.gather(
                    *(table.wait_for_key(str(key), timeout=0.1) for key in range(1000)), return_exceptions=True
                )
                await asyncio.sleep(0.05)
                # One after another, the tries would take minutes.
                await asyncio.wait_for(asyncio.to_thread(int), 60)
                errors = await asyncio.wait_for(waits, 60)
                assert {error.status for error in errors} == {"KLOG_ERR_TIMED_OUT"}
            finally:
                owner.send_signal(signal.SIGCONT)
            await table.send_many([klog.Record("v", key=str(key)) for key in range(100)])
            assert {record.value for record in await asyncio.gather(*endless)} == {b"v"}

    asyncio.run(main())


def test_a_later_try_gets_only_the_rest_of_the_timeout():
    schedule = _events.tries("jobs", 60_000)
    next(schedule)
    time.sleep(0.01)
    assert 1 <= next(schedule)[0] <= 59_990


@pytest.mark.parametrize("form", ["threads", "asyncio"])
def test_the_time_of_a_suspended_owner_does_not_count_against_a_time_limit(path, owner, form):
    runs = []

    def handle(job):
        runs.append(job.offset)
        pause(owner)
        threading.Timer(3.5, owner.send_signal, [signal.SIGCONT]).start()
        return time.sleep(3.7) if form == "threads" else asyncio.sleep(3.7)

    with klog.open(path) as store:
        jobs = store.topic("jobs", klog.QUEUE)
        jobs.send("a")
        options = {"attempts": 1, "time_limit": 2, "stop_at_end": True}
        if form == "threads":
            jobs.work("g", handle, **options)
        else:
            asyncio.run(aio.Topic(aio.Store(store), "jobs").work("g", handle, **options))
        assert (runs, values(jobs.dead_letters("g"))) == ([0], [])
