import http.client
import itertools
import os
import signal
import socket
import subprocess
import sys
import threading
from contextlib import closing, suppress

from support import until, values

import klog

APPLICATION = """
import klog, os
jobs = klog.open("data", max_bytes=16 << 20).topic("jobs", klog.QUEUE)

def application(environ, start_response):
    jobs.send(environ["QUERY_STRING"])
    start_response("200 OK", [("Worker", str(os.getpid()))])
    return []
"""
WORKER = """
store = klog.open(path)
done = store.topic("done", klog.HISTORY)
def handle(job):
    store.update(lambda tx: (tx.send(done, job.value), tx.ack(job)))
store.topic("jobs", klog.QUEUE).work("mail", handle, workers=4, delays=[0])
"""


def test_every_answered_request_is_processed_through_a_reload_and_kills(tmp_path, path, spawn, pool):
    (tmp_path / "web.py").write_text(APPLICATION)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address, fd = listener.getsockname(), listener.fileno()
        command = [sys.executable, "-m", "gunicorn", "--preload", "--workers=4", f"--bind=fd://{fd}", "web"]
        server = subprocess.Popen([*command, "--no-control-socket"], cwd=tmp_path, pass_fds=[fd])
    numbers, answers, stop = itertools.count(), [], threading.Event()

    def request():
        while not stop.wait(0.002):
            with closing(http.client.HTTPConnection(*address)) as client, suppress(OSError, http.client.HTTPException):
                client.request("POST", f"/?{(number := next(numbers))}")
                with client.getresponse() as response:
                    assert response.status == 200
                    answers.append((number, int(response.headers["Worker"])))

    def workers(count):
        """Waits until that many workers have answered, and returns the newest."""
        until(lambda: len({pid for _, pid in answers}) >= count)
        return list(dict.fromkeys(pid for _, pid in answers))[-1]

    try:
        clients = [pool.submit(request) for _ in range(8)]
        workers(4)
        first = spawn(WORKER)
        server.send_signal(signal.SIGHUP)
        for count in 8, 9, 10:
            os.kill(workers(count), signal.SIGKILL)
        first.kill()
        spawn(WORKER)
        workers(11)
    finally:
        stop.set()
        server.terminate()
        server.wait()
    assert [client.exception() for client in clients] == [None] * 8
    with klog.open(path) as store:
        store.topic("jobs", groups=["mail"])
        until(lambda: store.status().topics["jobs"].groups["mail"].lag == 0)
        done = list(map(int, values(store.topic("done"))))
    print(len(answers), "answered,", len(done), "processed")
    assert len(done) == len(set(done)) and set(done) >= {number for number, _ in answers}
