#!/usr/bin/env python3
"""Prints the licences of the third-party code in a build.

Usage: licenses.py TARGET [CARGO-FEATURE-FLAG...]
"""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

LICENCE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice)(?!.*\.(rs|pm|py|sh)$)", re.I)
# Directories of bundled C libraries whose code is not linked.
NOT_LINKED = {"build", "contrib", "examples", "external", "packaging", "programs", "tests", "util"}
# The crates of these repositories ship no licence file, so a directory here has that of the repository.
NOTICES = {"https://github.com/quickwit-oss/tantivy": Path(__file__).parent / "notices/tantivy"}


def cargo(*arguments):
    return subprocess.check_output(["cargo", *arguments, "--quiet", "--locked"], text=True)


def linked_crates(target, features):
    def tree(edges):
        lines = cargo("tree", "--prefix=none", "--target", target, "--edges", edges, *features).splitlines()
        return {tuple(line.split()[:2]) for line in lines[1:]}

    # A build dependency such as openssl-src holds C code that is linked.
    linked = tree("normal,no-proc-macro") | {crate for crate in tree("no-dev") if crate[0].endswith("-src")}
    packages = json.loads(cargo("metadata", "--format-version=1", "--filter-platform", target, *features))["packages"]
    return [package for package in packages if (package["name"], "v" + package["version"]) in linked]


def components(target, features):
    """Yields each component's title, directory and licence files."""
    for crate in linked_crates(target, features):
        root = Path(crate["manifest_path"]).parent
        files = [path.relative_to(root) for path in root.rglob("*") if LICENCE_FILE.match(path.name) and path.is_file()]
        if not files and crate["repository"] in NOTICES:
            root = NOTICES[crate["repository"]]
            files = [path.relative_to(root) for path in root.iterdir()]
        # Apache-2.0 is klog's own licence, so its text is in every package.
        if not files and "Apache-2.0" not in (crate["license"] or ""):
            sys.exit(f"{crate['name']} has no licence file in {root}")
        yield f"{crate['name']} {crate['version']} ({crate['license']})", root, [f for f in files if NOT_LINKED.isdisjoint(f.parts)]
    zig = shutil.which("zig")
    root = zig and Path(zig).parent
    if root and (root / "lib/libunwind").is_dir():
        musl = ["lib/libc/musl/COPYRIGHT"] if target.endswith("musl") else []
        yield "Runtime code that Zig links", root, ["LICENSE", "lib/libunwind/LICENSE.TXT", *musl]


def main(target, *features):
    sys.stdout.reconfigure(encoding="utf-8")
    print("klog contains the Rust standard library, under Apache-2.0 (see LICENSE), and the following components.")
    printed = {}
    for title, root, files in components(target, features):
        print(f"\n==== {title}")
        for file in sorted(files):
            text = (root / file).read_text(encoding="utf-8", errors="replace")
            print(f"\n---- {file}\n{printed.get(text, text)}")
            printed.setdefault(text, f"The same text as {file} of {title}.")


main(*sys.argv[1:])
