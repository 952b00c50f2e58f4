import base64
import json
import os
import subprocess
from contextlib import nullcontext

import pytest
from support import ROOT

import klog


def data(item, name):
    if f"{name}_base64" in item:
        return base64.b64decode(item[f"{name}_base64"])
    return None if item[name] is None else item[name].encode()


def cat(path, topic):
    command = [os.environ["KLOG_COMMAND"], "cat", path, topic, "--committed", "--format=json"]
    for item in map(json.loads, subprocess.check_output(command).splitlines()):
        headers = [(data(header, "key").decode(errors="replace"), data(header, "value")) for header in item["headers"]]
        yield item["partition"], item["offset"], item["timestamp"], data(item, "key"), data(item, "value"), headers


@pytest.mark.parametrize("name", ["3.9.1-clean", "4.4.0-broker", "4.4.0-crash", "4.4.0-mixed", "legacy"])
def test_a_brokers_records_equal_those_of_the_command(tmp_path, name):
    subprocess.run(["tar", "-xzf", ROOT / f"tests/fixtures/kafka-{name}.tar.gz", "-C", tmp_path], check=True)
    path, total = tmp_path / f"kafka-{name}", 0
    before = {file: file.stat().st_mtime_ns for file in path.rglob("*")}
    with klog.open(path, read_only=True) as store:
        topics = store.status().topics
        assert topics.keys() >= {log.name.removesuffix("-0") for log in path.glob("[!_]*-0")}
        for topic in topics:
            records = []
            command = subprocess.run([os.environ["KLOG_COMMAND"], "cat", path, topic], capture_output=True, check=False)
            is_held_back = b"open transaction" in command.stderr
            with pytest.raises(klog.BusyError, match="open transaction") if is_held_back else nullcontext():
                records.extend(store.topic(topic).subscribe(stop_at_end=True))
            records.sort(key=lambda record: record.partition)
            read = [(r.partition, r.offset, r.timestamp_ms, r.key, r.value, r.headers) for r in records]
            assert read == list(cat(path, topic)), topic
            total += len(read)
    print(total, "records")
    assert total > 100 and before == {file: file.stat().st_mtime_ns for file in path.rglob("*")}
