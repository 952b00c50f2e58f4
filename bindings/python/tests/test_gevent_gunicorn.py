"""Each order of import, open, patch and fork, under `gunicorn --preload -k gevent`."""

import http.client
import socket
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
from gevent_app import ORDERS
from support import BINDING

# The worker patches between these two hooks.
CONFIGURATION = """
import sys
sys.path.append({tests!r})
from gevent_app import take_steps

in_master, _, in_worker = {order!r}.partition("fork")
before_patch, _, after_patch = in_worker.rpartition("patch")
take_steps(in_master)

def post_fork(server, worker):
    take_steps(before_patch)

def post_worker_init(worker):
    take_steps(after_patch)
"""


@pytest.mark.parametrize("order", ORDERS)
def test_a_worker_runs_other_greenlets_during_a_wait(tmp_path: Path, order: str) -> None:
    (tmp_path / "gunicorn.conf.py").write_text(CONFIGURATION.format(tests=str(BINDING / "tests"), order=order))
    command = [sys.executable, "-m", "gunicorn", "--preload", "-k", "gevent", "--no-control-socket", "gevent_app"]
    with socket.create_server(("127.0.0.1", 0)) as listener, (tmp_path / "log").open("w") as errors:
        address, fd = listener.getsockname(), listener.fileno()
        server = subprocess.Popen([*command, f"--bind=fd://{fd}"], cwd=tmp_path, pass_fds=[fd], stderr=errors)
    try:
        with closing(http.client.HTTPConnection(*address, timeout=60)) as client:
            client.request("GET", "/")
            assert client.getresponse().read() == b"checked"
    finally:
        server.terminate()
        server.wait()
        print(log := (tmp_path / "log").read_text())
    assert (server.returncode, log.count("Booting worker")) == (0, 1)
    assert "Traceback" not in log and "ERROR" not in log
