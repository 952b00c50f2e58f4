"""Runs the samples on each other's output and on Kafka's directories. Usage: check.py PROGRAMS

The expected figures come from the segment files and from Kafka's own dumps of the fixtures, not from klog.
"""

import functools
import gzip
import itertools
import re
import struct
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from pathlib import Path

FIXTURES = Path(__file__).resolve().parents[1] / "fixtures"
PROGRAMS = Path(sys.argv[1]).resolve()
LIBRARY = next(PROGRAMS.glob("classes/META-INF/native/*/libklogjni.so"))
LANGUAGES = ["c", "go", "java"]
WRITERS = ["append", "retention", "compaction"]
ORDERS = ["order-1=paid", "order-2=new", "order-3=new", "order-4=new", "order-2=new"]
TIMEOUT = 120


def command(language, name, *arguments):
    java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "--enable-native-access=ALL-UNNAMED"]
    java += [f"-Dklog.library={LIBRARY}", "-cp", PROGRAMS / "classes", name[0].upper() + name[1:]]
    return [*(java if language == "java" else [PROGRAMS / language / name]), *arguments]


def batch_size(key, value):
    """The size of a batch with one short record."""
    return 68 + len(key) + len(value)


class Partition:
    """The figures of a partition, from its file names and batch headers."""

    def __init__(self, path):
        files = sorted(path.glob("*.log"))
        self.segments, self.start = len(files), int(files[0].stem) if files else 0
        self.batches = self.bytes = self.records = self.end = 0
        for file in files:
            data, position = file.read_bytes(), 0
            self.bytes += len(data)
            while position < len(data):
                base, length, last_delta, records = struct.unpack_from(">qi11xi30xi", data, position)
                self.batches += 1
                self.records += records
                self.end = base + last_delta + 1
                position += 12 + length


def summary(batches, size, start, end):
    return f"fetched {batches} batches, {size} bytes, start offset {start}, end offset {end}"


def printed(field):
    """A key or value of Kafka's dump as fetch prints it."""
    data = {"null": b"(null)", "empty": b""}[field] if field in ("null", "empty") else bytes.fromhex(field)
    return "".join(chr(b) if 32 <= b < 127 and b != 92 else f"\\x{b:02x}" for b in data)


def matches(line, offset, key, value):
    """Whether a line of fetch shows a record of Kafka's dump. Of a long field, #LENGTH/CRC, only the length is compared."""
    if not (key.startswith("#") or value.startswith("#")):
        return line == f"{offset} {printed(key)}={printed(value)}"
    fields = [r"(?:\\x..|[^\\]){%s}" % f[1:].split("/")[0] if f.startswith("#") else re.escape(printed(f)) for f in (key, value)]
    number, rest = line.split(" ", 1)
    return number == offset and re.fullmatch("=".join(fields), rest)


@functools.cache
def dumped(fixture):
    """Kafka's dump of each partition, by name."""
    text = gzip.decompress((FIXTURES / f"{fixture}.expected.txt.gz").read_bytes()).decode()
    return dict(log.split(" ", 1) for log in text.split("\nlog ")[1:])


def contents(directory, names):
    return {file: file.read_bytes() for file in directory.glob(names) if file.is_file()}


def disk_bytes(directory):
    return sum(file.stat().st_size for file in directory.rglob("*") if file.is_file())


def first_open(dump):
    """The first offset of the oldest open transaction in the dump of a log, or None."""
    return min(map(int, re.findall(r" txn_first=(\d+)", dump)), default=None)


def visible_records(dump):
    """The offset, key and value of each record that the default isolation returns."""
    aborted = [tuple(map(int, txn)) for txn in re.findall(r"\naborted \d+ producer=(\d+) first=(\d+) last=(\d+)", dump)]
    end, records = first_open(dump), []
    for batch in dump.split("\nbatch ")[1:]:
        fields = dict(re.findall(r" (base|producer)=(\d+)", batch.partition("\n")[0]))
        # The old formats have neither, and no transactions.
        base, producer = (int(fields.get(name, -1)) for name in ["base", "producer"])
        if end is not None and base >= end:
            break
        if not any(producer == own and first <= base <= last for own, first, last in aborted):
            records += re.findall(r"\nrec (\d+) \S+ key=(\S+) value=(\S+)", batch)
    return records


class Samples(unittest.TestCase):
    may_warn = False  # Go and Java log the warnings of klog, such as those about a broker's topics.

    def setUp(self):
        scratch = tempfile.TemporaryDirectory()
        self.addCleanup(scratch.cleanup)
        self.scratch = Path(scratch.name)
        self.data = self.scratch / "data"

    def run_sample(self, *words, status=0, stdin=""):
        result = subprocess.run(command(*words), input=stdin, capture_output=True, text=True, timeout=TIMEOUT, cwd=self.scratch)
        self.assertEqual(result.returncode, status, f"{words}: {result.stderr}")
        return result

    def lines(self, language, name, *arguments):
        result = self.run_sample(language, name, self.data, *arguments)
        if not self.may_warn:
            self.assertEqual(result.stderr, "", f"{language} {name}")
        return result.stdout.splitlines()

    def unpack(self, fixture):
        subprocess.run(["tar", "xzf", FIXTURES / f"{fixture}.tar.gz", "-C", self.scratch], check=True)
        self.data = self.scratch / fixture
        self.may_warn = True

    def write(self, language, name, topic):
        """Returns the partition before a sample runs, the sample's output, and the partition afterwards."""
        path = self.data / f"{topic}-0"
        return Partition(path), self.lines(language, name), Partition(path)

    def append(self, language):
        old, lines, new = self.write(language, "append", "orders")
        self.assertEqual(new.records, old.records + 5)
        self.assertEqual(lines, [
            f"appended 1 record at offset {old.end}",
            f"appended 3 records at offsets {old.end + 1} to {old.end + 3}",
            f"conditional append rejected: the end offset is {old.end + 4}, not {old.end}",
            f"appended 1 record at offset {old.end + 4}",
            f"flushed orders-0: {new.bytes} bytes, end offset {new.end}",
        ], language)

    def retention(self, language):
        old, lines, new = self.write(language, "retention", "sample-readings")
        # The segments of earlier runs are below the log start offset, so retention deletes them before the first append.
        segments, size = 4, 300 * batch_size("sensor", "21.5")
        before = f"{segments} segments, {size} bytes, start offset {old.end}, end offset {old.end + 300}"
        deleted = f"{segments - new.segments} segments, {size - new.bytes} bytes"
        self.assertEqual(new.records, 100)
        self.assertEqual(lines, [
            f"sample-readings-0 before: {before}",
            f"dry run: would delete {deleted}",
            f"sample-readings-0 after the dry run: {before}",
            f"deleted {deleted}",
            f"sample-readings-0 after: {new.segments} segments, {new.bytes} bytes, start offset {new.start}, end offset {new.end}",
        ], language)

    def compaction(self, language):
        old, lines, new = self.write(language, "compaction", "sample-prices")
        size = old.bytes + 100 * sum(batch_size(f"article-{n}", "100") for n in range(50)) + batch_size("article-7", "")
        records, table = old.records + 5001, "49 articles, article-8 costs 199"
        self.assertEqual(new.records, 50)
        self.assertEqual(lines, [
            f"sample-prices-0 before: {records} records, {size} bytes, {table}",
            f"dry run: would remove {records - 50} records",
            f"read {records} records: 50 kept, {records - 50} superseded",
            f"sample-prices-0 after: 50 records, {new.bytes} bytes, {table}",
        ], language)

    def fetch(self, language, topic):
        log = Partition(self.data / f"{topic}-0")
        prices = [f"{log.end - 51 + n} article-{n}=199" for n in range(50) if n != 7]
        records = {
            "orders": [f"{n} {ORDERS[n % 5]}" for n in range(log.end)],
            "sample-readings": [f"{n} sensor=21.5" for n in range(log.start, log.end)],
            "sample-prices": [*prices, f"{log.end - 1} article-7=(null)"],
        }[topic]
        lines = self.lines(language, "fetch", *([] if topic == "orders" else ["all", topic]))
        self.assertEqual(lines, [summary(log.batches, log.bytes, log.start, log.end), *records], language)

    def fetch_fixture(self, fixture, names):
        self.unpack(fixture)
        before = contents(self.data, "**/*")
        decided = [name for name in names if first_open(dumped(fixture)[name]) is None]
        in_java = iter(self.run_sample("java", "FetchEach", self.data, *decided).stdout.split("\n\n"))
        for name in names:
            dump = dumped(fixture)[name]
            start, end = map(int, re.match(r"start=(\d+) end=(\d+)", dump).groups())
            sizes = [int(size) for last, size in re.findall(r"\nbatch .* last=(\d+) .* size=(\d+)", dump) if int(last) >= start]
            records = [record for record in visible_records(dump) if int(record[0]) >= start]
            arguments = ["all", *name.rsplit("-", 1)]
            if name in decided:
                c, go = (self.lines(language, "fetch", *arguments) for language in ["c", "go"])
                java = next(in_java).splitlines()
            else:
                runs = [self.run_sample(language, "fetch", self.data, *arguments, status=1) for language in ["c", "go", "java"]]
                self.assertTrue(all("open transaction" in run.stderr for run in runs), runs)
                c, go, java = (run.stdout.splitlines() for run in runs)
            self.assertTrue(c == go == java, f"the languages differ on {name}")
            self.assertEqual(c[0], summary(len(sizes), sum(sizes), start, end), name)
            self.assertEqual(len(c) - 1, len(records), name)
            for line, record in zip(c[1:], records):
                self.assertTrue(matches(line, *record), f"{name}: {line} is not {record}")
        self.assertTrue(contents(self.data, "**/*") == before, "fetch changed the directory")

    def test_each_sample_runs_on_the_output_of_the_others(self):
        # Each language follows each other language, and the writers run in every order.
        orders = itertools.cycle(itertools.permutations(WRITERS))
        for language, order in zip(["c", "go", "java", "c", "java", "go", "c"], orders):
            for topic in ["orders", "sample-readings", "sample-prices"] if self.data.exists() else []:
                self.fetch(language, topic)
            for name in order:
                getattr(self, name)(language)

    def test_each_writer_runs_first(self):
        for language, name in itertools.product(LANGUAGES, WRITERS):
            self.data = self.scratch / f"{language}-{name}"
            getattr(self, name)(language)
            self.run_sample("c", "fetch", self.data, "1")

    def test_a_topic_may_have_another_configuration(self):
        self.may_warn = True
        for language in LANGUAGES:
            self.data = self.scratch / language
            self.compaction("c")
            self.retention("c")
            self.append("c")
            prices, readings, orders = (self.data / f"{t}-0/klog.properties" for t in ["sample-prices", "sample-readings", "orders"])
            compacted, limited = prices.read_bytes(), readings.read_bytes()
            for file, config in (prices, limited), (readings, compacted), (orders, compacted):
                file.write_bytes(config)
            for name in WRITERS:
                getattr(self, name)(language)
            self.assertEqual(orders.read_bytes(), compacted)

    def test_writers_keep_the_records_of_a_broker(self):
        self.unpack("kafka-4.4.0-broker")
        before = contents(self.data, "*-[0-9]/*.log")
        for language, name in itertools.product(LANGUAGES, WRITERS):
            getattr(self, name)(language)
        self.assertEqual([file for file, data in before.items() if file.read_bytes() != data], [])
        configured = {file.parent.name for file in self.data.glob("*/klog.properties")}
        self.assertEqual(configured, {"orders-0", "sample-prices-0", "sample-readings-0"})

    def test_fetch_reads_every_partition_of_a_broker(self):
        self.assertEqual(len(dumped("kafka-4.4.0-broker")), 25)
        self.fetch_fixture("kafka-4.4.0-broker", dumped("kafka-4.4.0-broker"))

    def test_fetch_reads_old_formats_gaps_and_empty_batches(self):
        self.fetch_fixture("kafka-legacy", ["old-mixed-0", "old-m0-gaps-0"])
        self.fetch_fixture("kafka-4.4.0-mixed", ["mix-compacted-0", "mix-gaps-0"])

    def test_fetch_waits_for_count_records(self):
        for language in LANGUAGES:
            self.data = self.scratch / language
            self.append("c")
            with subprocess.Popen(command(language, "fetch", self.data, "7"), stdout=subprocess.PIPE, text=True) as fetch:
                watchdog = threading.Timer(TIMEOUT, fetch.kill)
                watchdog.start()
                lines = [fetch.stdout.readline() for _ in range(6)]
                self.append("go")
                lines += fetch.stdout.readlines()
                watchdog.cancel()
            self.assertEqual(fetch.returncode, 0, language)
            self.assertIn("end offset 5; waiting for the first 7 records", lines[0])
            self.assertEqual(lines[1:], [f"{n} {ORDERS[n % 5]}\n" for n in range(7)])

    def test_fetch_reports_a_missing_partition(self):
        for language, directory in itertools.product(LANGUAGES, [self.data, self.scratch]):
            result = self.run_sample(language, "fetch", directory, "1")
            self.assertEqual(result.stderr, f"fetch: no partition orders-0 in {directory} yet; append creates it\n")
            result = self.run_sample(language, "fetch", directory, "all", "absent", "3", status=1)
            self.assertEqual(result.stderr, f"fetch: no partition absent-3 in {directory}\n")
        self.assertEqual(list(self.scratch.iterdir()), [])

    def replay(self, language, time_ms):
        """Returns the timestamp and the text of each line."""
        lines = (line.split(" ", 1) for line in self.lines(language, "replay", str(time_ms)))
        return [(int(timestamp), text) for timestamp, text in lines]

    def test_a_recorder_keeps_the_newest_lines_within_its_limit(self):
        for language in LANGUAGES:
            self.data = self.scratch / language
            lines = [f"{n:01000}" for n in range(25000)]
            self.assertEqual(self.run_sample(language, "recorder", self.data, stdin="\n".join(lines)).stderr, "")
            self.assertTrue(7_000_000 <= disk_bytes(self.data) <= 10_000_000, f"{language}: {disk_bytes(self.data)}")
            kept = [text for _, text in self.replay(language, 0)]
            self.assertTrue(len(kept) > 6500 and kept == lines[-len(kept):], language)

    def test_a_history_keeps_what_the_recorder_has_deleted_and_reports_a_gap_once(self):
        lines = [f"{n:01000}" for n in range(30000)]
        for language in LANGUAGES:
            source, history = self.scratch / language, self.scratch / f"{language}-history"
            for first in range(0, 15000, 5000):
                self.run_sample("c", "recorder", source, stdin="\n".join(lines[first:first + 5000]))
                self.assertEqual(self.run_sample(language, "history", source, history).stderr, "")
            self.run_sample("c", "recorder", source, stdin="\n".join(lines[15000:]))
            self.assertRegex(self.run_sample(language, "history", source, history, status=1).stderr, "^history: .*15000")
            self.run_sample(language, "history", source, history)
            self.data = source
            newest = [text for _, text in self.replay("c", 0)]
            self.data = history
            self.assertTrue([text for _, text in self.replay("c", 0)] == lines[:15000] + newest, language)

    def test_a_follower_fails_once_at_a_corrupt_batch_of_an_older_segment(self):
        for language in LANGUAGES:
            self.data = self.scratch / language
            self.run_sample("c", "recorder", self.data, stdin="first\nsecond\nthird\n" + ("x" * 100_000 + "\n") * 20)
            segment = min(self.data.glob("sample-lines-0/*.log"))
            segment.write_bytes(segment.read_bytes().replace(b"second", b"sec0nd"))
            stopped = self.run_sample(language, "follow", self.data, status=1)
            self.assertEqual(stopped.stdout, "0 0 first\n", language)
            self.assertIn("offset 1 is unreadable", stopped.stderr)
            with subprocess.Popen(command(language, "follow", self.data), stdout=subprocess.PIPE, text=True) as follower:
                line = follower.stdout.readline()
                follower.kill()
            self.assertEqual(line, "0 2 third\n", language)

    def test_a_killed_recorder_loses_no_appended_line(self):
        self.run_sample("c", "recorder", self.data, stdin="first\n\n")
        expected = ["first", ""]
        for language in LANGUAGES:
            expected.append(language)
            with subprocess.Popen(command(language, "recorder", self.data), stdin=subprocess.PIPE, stderr=subprocess.DEVNULL) as recorder:
                recorder.stdin.write(f"{language}\n".encode())
                recorder.stdin.flush()
                deadline = time.monotonic() + TIMEOUT
                while len(self.replay("c", 0)) < len(expected) and time.monotonic() < deadline:
                    time.sleep(0.05)
                recorder.kill()
        self.run_sample("c", "recorder", self.data, stdin="last\n")
        for language in LANGUAGES:
            self.assertEqual([text for _, text in self.replay(language, 0)], [*expected, "last"])

    def test_a_follower_reports_what_it_has_missed_and_gets_new_lines(self):
        def read_until(follower, text):
            lines = [""]
            while not lines[-1].endswith(f" {text}\n"):
                lines.append(follower.stdout.readline())
                self.assertTrue(lines[-1], lines[-3:])
            return lines[1:]

        for language in LANGUAGES:
            self.data, runs = self.scratch / language, []
            for recorded in ["old\n", ("x" * 100_000 + "\n") * 200]:
                self.run_sample("c", "recorder", self.data, stdin=recorded)
                pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
                with subprocess.Popen(command(language, "follow", self.data), **pipes) as follower:
                    watchdog = threading.Timer(TIMEOUT, follower.kill)
                    watchdog.start()
                    runs.append([])
                    # The follower has committed the first line once it prints the second.
                    for text in ["first", "second"]:
                        self.run_sample("c", "recorder", self.data, stdin=text)
                        runs[-1] += read_until(follower, text)
                    watchdog.cancel()
                    follower.kill()
            self.assertEqual(runs[0], ["0 0 old\n", "0 1 first\n", "0 2 second\n"], language)
            gap = re.search(r"offsets [23]\.\.(\d+) were deleted before they were read", runs[1][0])
            self.assertEqual([int(line.split()[1]) for line in runs[1][1:]], list(range(int(gap[1]), 205)), language)

    def test_a_recorder_and_a_replay_keep_every_byte_of_a_line(self):
        lines = [b"carriage\rreturn\r", b"\xff\xfe not UTF-8", b"", b"zero\0byte", "caf\u00e9".encode()]
        for language in LANGUAGES:
            subprocess.run(command(language, "recorder", self.data), input=b"\n".join(lines), check=True, timeout=TIMEOUT)
        for language in LANGUAGES:
            printed = subprocess.check_output(command(language, "replay", self.data, "0"), timeout=TIMEOUT)
            replayed = [line.split(b" ", 1)[1] for line in printed.split(b"\n")[:-1]]
            self.assertEqual(replayed, lines * len(LANGUAGES), language)

    @unittest.skipUnless(Path("/dev/full").exists(), "needs /dev/full")
    def test_printing_records_to_a_full_disk_fails(self):
        self.run_sample("c", "recorder", self.data, stdin="line")
        self.append("c")
        for language, (name, *words) in itertools.product(LANGUAGES, [["replay", "0"], ["changelog", "key", "value"], ["fetch"]]):
            with open("/dev/full", "wb") as full:
                result = subprocess.run(command(language, name, self.data, *words), stdout=full, stderr=subprocess.PIPE, timeout=TIMEOUT)
            self.assertEqual(result.returncode, 1, f"{language} {name}")
            self.assertRegex(result.stderr.decode(), f"^{name}: .+\n$")

    def test_replay_starts_at_the_first_line_of_its_time(self):
        for language in LANGUAGES:
            self.run_sample(language, "recorder", self.data, stdin=f"{language} 1\n{language} 2\n")
        lines = self.replay("c", 0)
        self.assertEqual(len(lines), 6)
        for language, time_ms in itertools.product(LANGUAGES, [lines[2][0], lines[3][0] + 1, lines[5][0] + 1]):
            self.assertEqual(self.replay(language, time_ms), [line for line in lines if line[0] >= time_ms], language)

    def test_a_changelog_restores_its_settings_and_stays_small(self):
        for language in LANGUAGES:
            self.data = self.scratch / language
            self.lines(language, "changelog", "deleted", "1")
            self.assertEqual(sorted(self.lines(language, "changelog", "empty", "")), ["deleted=1", "empty="])
            self.assertEqual(self.lines(language, "changelog", "deleted"), ["empty="])
            self.assertIn("override.cleanup.policy=compact", (self.data / "sample-settings-0/klog.properties").read_text())
        for n in range(100):
            self.lines("c", "changelog", "large", f"{n:0120000}")
        self.assertLess(disk_bytes(self.data), 3 * 120_000 + (8 << 20))
        for language in LANGUAGES:
            self.assertTrue(sorted(self.lines(language, "changelog")) == ["empty=", f"large={99:0120000}"], language)

    def test_wrong_arguments_print_the_usage(self):
        cases = [[name, *words] for name in [*WRITERS, "fetch"] for words in ([], ["--help"], ["data", "1x"])]
        cases += [["fetch", "data", *words.split()] for words in ["-1", "1 orders 4294967296", "1 orders 0 0"]]
        cases += [["recorder"], ["changelog", "--help"], ["follow"], ["history", "data"], ["replay", "data"], ["replay", "data", "-1"]]
        for language, words in itertools.product(LANGUAGES, cases):
            result = self.run_sample(language, *words, status=2)
            self.assertRegex(result.stderr, f"(?i)^usage: {words[0]} DIR")
            self.assertEqual(result.stdout, "")

    def test_an_error_is_one_line(self):
        self.data.write_text("not a directory")
        for language in LANGUAGES:
            for name in WRITERS:
                self.assertRegex(self.run_sample(language, name, self.data, status=1).stderr, f"^{name}: .+\n$")
        self.data.unlink()
        self.append("c")
        segment = next(self.data.glob("orders-0/*.log"))
        segment.write_bytes(segment.read_bytes().replace(b"paid", b"lost"))
        for language in LANGUAGES:
            self.assertRegex(self.run_sample(language, "fetch", self.data, status=1).stderr, "^fetch: .+\n$")


if __name__ == "__main__":
    outcome = unittest.main(argv=sys.argv[:1], exit=False).result
    failed = len(outcome.failures + outcome.errors)
    print(f"test result: {'FAILED' if failed else 'ok'}. {outcome.testsRun - failed} passed; {failed} failed")
    sys.exit(bool(failed))
