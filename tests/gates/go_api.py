#!/usr/bin/env python3
"""The Go gate: apidiff against the export data of the released package."""

import shutil

from gate import RELEASED, ROOT, edited, main, run, scratch

WORK = scratch()


def apidiff(root, *arguments, old="", new=""):
    """Runs apidiff on a copy of the package, with `old` replaced in library.go. Nothing is linked."""
    package = WORK / "bindings/go"
    shutil.copytree(root / "include", WORK / "include", dirs_exist_ok=True)
    shutil.copytree(root / "bindings/go", package, ignore=shutil.ignore_patterns("lib", "*_test.go"), dirs_exist_ok=True)
    (package / "klog_library.h").write_text('#define KLOG_LIBRARY_SUM ""\n')
    (package / "library.go").write_text(edited((package / "library.go").read_text(), old, new))
    return run("apidiff", *arguments, ".", cwd=package, GOFLAGS="-trimpath", CGO_CFLAGS="-O0")


def check(old="", new=""):
    return apidiff(ROOT, "-incompatible", RELEASED / "go.apidiff", old=old, new=new)


VERSION = "func LibraryVersion()"
main(
    lambda root: apidiff(root, "-w", RELEASED / "go.apidiff"), check, check,
    breaks={"changed signature": (VERSION, "func LibraryVersion(...int)")},
    additions={"new function": (VERSION, "func Planted() {}\n" + VERSION)},
)
