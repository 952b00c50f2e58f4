import os
import re
import subprocess
import sys

import pytest
from support import BINDING, ROOT

import klog


def run(name, *arguments):
    return subprocess.check_output([sys.executable, BINDING / f"examples/{name}.py", *arguments], text=True)


@pytest.mark.parametrize(("name", "shared"), [("jobs", "jobs"), ("accounts", "accounts"), ("retention", "telemetry")])
def test_a_sample_prints_what_it_does_in_the_other_languages(path, name, shared):
    assert run(name, path) == (ROOT / f"bindings/c/store/{shared}.out").read_text()


def test_the_other_samples(path):
    assert run("append", path) == "stored one order at offset 0\nstored 4 more with one sync\n"
    assert run("fetch", path, "orders", "4") == "topics: orders\n4 b'order-4' b'new'\n"
    assert run("dataframe", path, "orders") == "5 records, 5 keys\n"
    assert run("compaction", path) == "page-0 is version 199\npage-9 is deleted\n"
    assert run("tasks", path) == "delivered b'alice@example.com'\n"


@pytest.mark.parametrize("folder", [ROOT, BINDING])
def test_a_readmes_program_runs_each_job_once(tmp_path, folder):
    program = re.search(r"```python\n(.*?)```", (folder / "README.md").read_text(), re.S)[1]
    for _ in range(2):
        assert subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path) == b"b'alice@example.com'\n"


def test_a_reminder_is_tested_without_waiting(path):
    assert run("reminder", path) == "paid in time: True\nb'please pay order-1'\npaid in time: False\n"


def test_a_document_is_indexed_once_after_three_saves(path):
    assert run("unique", path) == "True\nFalse\nFalse\nindexed b'final'\n"


def test_a_repeated_row_of_an_outbox_table_is_relayed_once(path):
    # The second database reuses the row numbers of the first.
    for _ in range(2):
        assert run("relay", path) == "alice ordered tea\nalice ordered a cup\n"


def test_the_sender_of_a_job_gets_its_result(path):
    # The second run finds the result of the first, and sends no job.
    for _ in range(2):
        assert run("result", path) == "b'42'\n"
        with klog.open(path) as store:
            assert [end.offset for end in store.topic("results").end_offsets()] == [1]


@pytest.mark.parametrize(
    ("name", "output"),
    [
        ("stock", "b'order-7' b'10'\nb'9'\n"),
        ("lookups", "b'Bob'\n[b'Alice', b'Bob']\n[b'sent', b'paid'] [b'placed']\nb'slow' b'fast'\n"),
        ("full", "full\nsent\n"),
        ("processes", "[0, 1]\n"),
    ],
)
def test_a_sample_prints_what_its_comments_say(path, name, output):
    assert run(name, path) == output


def test_the_sender_of_a_dead_job_gets_its_last_failure(path):
    failure, result = run("failure", path).splitlines()
    assert "ValueError" in failure and result == "b'42'"
    with klog.open(path) as store:
        assert [job.state for job in store.topic("jobs").list_jobs("math").jobs] == ["dead"]
        assert [end.offset for end in store.topic("results").end_offsets()] == [2]


def test_a_handler_continues_the_trace_of_its_sender(path):
    sent, delivered = (int(line.split()[-1], 16) for line in run("tracing", path).splitlines())
    assert sent == delivered != 0


def test_a_service_finishes_its_job_at_sigterm(path):
    with klog.open(path) as store:
        jobs = store.topic("jobs", klog.QUEUE)
        jobs.send("alice")
        command = [sys.executable, BINDING / "examples/service.py", path]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as service:
            line = service.stdout.readline()
            service.terminate()
        assert (line, service.returncode) == ("delivered b'alice'\n", 0)
        assert jobs.list_jobs(group="mail").jobs == []


def run_commands_of(page, directory):
    blocks = re.findall(r"```sh\n(.*?)```", (ROOT / "docs" / page).read_text(), re.S)
    assert blocks
    script = 'klog() { "$KLOG_COMMAND" "$@"; }\n' + "".join(blocks)
    return subprocess.check_output(["bash", "-ec", script], cwd=directory, text=True)


def test_the_commands_of_the_jobs_page_retry_and_discard(path):
    with klog.open(path) as store:
        jobs = store.topic("jobs", klog.QUEUE)
        jobs.send_many(klog.Record("", key=f"user-{n}") for n in range(18))
        jobs.work("mail", lambda job: job.reject(), stop_at_end=True)
        run_commands_of("using/jobs.md", path.parent)
        group = store.status().topics["jobs"].groups["mail"]
        assert (group.waiting, group.dead) == (1, 16)


def test_the_commands_of_the_upgrade_page_back_up_and_name_the_owner(path):
    with klog.open(path) as store:
        store.topic("users", klog.TABLE).send("Alice", key="alice")
        assert f"owner: process {os.getpid()} " in run_commands_of("operating/upgrading.md", path.parent)
    with klog.open(path.parent / "backup") as backup:
        assert backup.topic("users").get("alice") == b"Alice"
