#!/usr/bin/env python3
"""The command's gate: subcommands, arguments, flags, their values and defaults, JSON keys and types, and `name=` fields.

COMMAND names the binary to examine.
"""

import functools
import json
import os
import re

from gate import RELEASED, ROOT, TARGET, main, missing, run, scratch, write_lines

WORK = scratch()
CONFIG = "--config cleanup.policy=compact,delete --config retention.ms=1"
SAMPLES = [
    f"stat good users-0 --json {CONFIG}", "verify torn --json", "cat good orders-0 --format json",
    "cat good payments-0 --format json", "ls good", "dump good", "stat good", "verify good", "transactions good",
    "producers good payments-0", "offsets good orders-0 --timestamp=0", f"retain good users-0 --dry-run {CONFIG}",
    f"clean good users-0 --dry-run {CONFIG}", "copy good copy",
    "du groups --json", "groups groups --json", "config groups events --json",
    "groups store --jobs --json", "status timers --json", "jobs timers --json", "get timers users --prefix user --format json",
    "get timers visits user-00 --history --format json",
]


@functools.cache
def output(arguments):
    return run(os.environ.get("COMMAND", TARGET / "debug/klog"), *arguments.split(), ok=(0, 1), cwd=WORK)


def options(text):
    usage = re.search(r"^Usage: (.*)", text, re.M)[1]
    yield " ".join(["requires:", *re.findall(r"--[\w-]+|<[\w-]+>", usage)])
    for position, name in enumerate(re.findall(r"^  [<\[]([A-Z-]+)[>\]]", text, re.M), 1):
        yield f"argument {position} {name}"
    for short, flag, value, body in re.findall(r"^  (?:(-\w), |    )(--[\w-]+)(.*)\n((?: {10}.*\n|\n)*)", text, re.M):
        yield flag + " VALUE" * bool(value)
        if short:
            yield f"{flag} is {short}"
        yield from (f"{flag} accepts {name}" for name in re.findall(r"^ +- (\w+):", body, re.M))
        yield from (f"{flag} defaults to {name}" for name in re.findall(r"^ +\[default: (\S+)\]$", body, re.M))


def keys(value, path):
    if isinstance(value, dict):
        for key, member in value.items():
            yield from keys(member, f"{path}.{key}")
    elif isinstance(value, list):
        for member in value:
            yield from keys(member, f"{path}[]")
    else:
        yield path
        if value is not None:
            yield f"{path} is {type(value).__name__}"


def describe(old="", new=""):
    def klog(arguments):
        return output(arguments).replace(old, new)

    commands = klog("--help").split("Commands:\n")[1].split("\n\n")[0]
    for command in re.findall(r"^  (?!help)([\w-]+)", commands, re.M):
        yield from (f"{command} {line}" for line in options(klog(f"{command} --help")))
    for sample in SAMPLES:
        for line in klog(sample).splitlines():
            found = keys(json.loads(line), "json") if "json" in sample else re.findall(r" ([a-z_]+=)", line)
            yield from (f"{sample.split()[0]} prints {key}" for key in found)


def check(*plant):
    return missing((RELEASED / "cli.txt").read_text().splitlines(), set(describe(*plant)))


FIXTURES = {
    "good": "data/klog-0.1.0", "groups": "data/klog-0.2.0", "store": "data/klog-0.4.0-store", "torn": "fixtures/kafka-4.4.0-torn",
    "timers": "data/klog-0.5.0-store",
}
for name, fixture in FIXTURES.items():
    run("tar", "xzf", ROOT / f"tests/{fixture}.tar.gz", "--no-same-owner", cwd=WORK)
    (WORK / fixture.split("/")[1]).rename(WORK / name)
main(lambda _: write_lines(RELEASED / "cli.txt", set(describe())), check, check, breaks={
    "renamed flag": ("--dry-run", "--planted"),
    "new required argument": ("Usage: klog ls", "Usage: klog ls <PLANTED>"),
    "renamed JSON key": ('"mend":', '"planted":'),
    "changed JSON type": ('"damaged":true', '"damaged":1'),
    "renamed field": (" segments=", " planted="),
}, additions={
    "new flag": ("Options:\n", "Options:\n      --planted\n"),
    "new JSON key": ('"mend":', '"planted":1,"mend":'),
})
