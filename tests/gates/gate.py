"""Shared code of the interface gates.

A gate compares the working tree with a baseline in released/: additions pass, removals and changes fail. It then checks
itself against planted breaks and additions. `GATE --write [TREE]` records a new baseline when a release is made.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
RELEASED = ROOT / "tests/gates/released"
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
_scratch = tempfile.TemporaryDirectory()


def scratch():
    """Returns a new directory that is removed at exit."""
    return Path(tempfile.mkdtemp(dir=_scratch.name))


def run(*command, ok=(0,), cwd=ROOT, **env):
    """Returns a command's standard output. A tool that fails ends the gate, so that it cannot pass for a detected break."""
    done = subprocess.run(command, cwd=cwd, env={**os.environ, **env}, capture_output=True, text=True)
    if done.returncode not in ok:
        sys.exit(f"{command[0]} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def edited(text, old, new):
    """Plants a change in a text."""
    if old not in text:
        sys.exit(f"cannot plant a change: {old!r} was not found")
    return text.replace(old, new, 1)


def write_lines(path, lines):
    path.write_text("".join(f"{line}\n" for line in sorted(lines)))


def missing(released, current):
    """Returns the released lines that no longer hold. In a line `X requires: A B`, the list may shrink."""
    required = dict(line.split(" requires:") for line in current if " requires:" in line)

    def holds(line):
        name, found, items = line.partition(" requires:")
        return line in current or (found and name in required and set(required[name].split()) <= set(items.split()))

    return "\n".join(f"removed or changed: {line}" for line in sorted(released) if not holds(line))


def main(write, check, check_planted, breaks, additions):
    """Runs a gate. `check` and `check_planted` return a description of the breaks, which is empty if there are none."""
    if sys.argv[1:2] == ["--write"]:
        write(Path(sys.argv[2]).resolve() if sys.argv[2:] else ROOT)
        return
    if problems := check():
        sys.exit(f"{problems}\nerror: a released interface changed; restore it and add the new form beside it")
    for name, plant in breaks.items():
        if not check_planted(*plant):
            sys.exit(f"error: the gate missed a planted break: {name}")
        print(f"rejected: {name}")
    for name, plant in additions.items():
        if problems := check_planted(*plant):
            sys.exit(f"{problems}\nerror: the gate rejected a planted addition: {name}")
        print(f"accepted: {name}")
