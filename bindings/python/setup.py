"""Builds the extension module, which contains the library.

KLOG_ARCHIVE    a libklog.a that is already built [default: cargo builds one]
KLOG_PROFILE    the cargo profile [default: release]
KLOG_LICENSES   a file of third-party licences to include
CC, LDFLAGS     the C compiler, which may be a cross compiler, and its linker flags
OBJCOPY         removes the line tables in place of the linker. Zig needs it, or it would remove the symbols too
"""

import os
import re
import shlex
import shutil
import subprocess
import sysconfig
import tempfile
from pathlib import Path

from cffi import FFI
from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
CC = shlex.split(os.environ.get("CC", "cc"))
OBJCOPY = shlex.split(os.environ.get("OBJCOPY", ""))
SOURCES = ["native/records.c", "native/cancel.c", "native/fork.c", "native/loop.c"]


def declarations() -> str:
    """Returns the constants and types of the headers, and the functions that a store needs."""
    text = (ROOT / "include/klog.h").read_text() + (ROOT / "include/klog_store.h").read_text()
    header = re.sub(r"/\*.*?\*/", "", text, flags=re.S)
    patterns = [
        r"^#define KLOG_\w+ -?\d+$",
        r"^typedef (?:struct \{[^}]*\} \w+|\w+ \w+);",
        r"^klog_status klog_(?:store|subscription|txn|cancel)_\w+\([^;]*;",
        r"^const char \*klog_(?:status_name|version_string)\([^;]*;",
    ]
    return "\n".join(re.findall("|".join(patterns), header, flags=re.M))


def archive() -> Path:
    if given := os.environ.get("KLOG_ARCHIVE"):
        return ROOT / given
    if not shutil.which(os.environ.get("CARGO", "cargo")):
        raise SystemExit("cannot build klog: cargo was not found. Install Rust, or a wheel from `make dist`.")
    # The module keeps no line tables, so they would only cost time.
    environment = {"CARGO_PROFILE_RELEASE_DEBUG": "false", **os.environ}
    subprocess.run([ROOT / "packaging/build", "--locked"], check=True, env=environment)
    profile = os.environ.get("KLOG_PROFILE", "release")
    return ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / {"dev": "debug"}.get(profile, profile) / "libklog.a"


def copy_python_headers(target: Path) -> None:
    """The stable ABI is the same on all of klog's platforms, so this machine's headers also serve a cross compiler."""
    include = Path(sysconfig.get_path("include"))
    if not (include / "Python.h").exists():
        raise SystemExit(f"cannot build klog: {include} has no Python.h. Install the headers (Debian: python3-dev).")
    shutil.copytree(include, target, dirs_exist_ok=True)
    # Debian's pyconfig.h only includes the one for the compiler's architecture.
    config = include.parent / (sysconfig.get_config_var("MULTIARCH") or "") / include.name / "pyconfig.h"
    if config.exists():
        shutil.copy(config, target)


def link(arguments: list[str], output: Path) -> None:
    """The module keeps its symbols, for profiles and backtraces."""
    is_macos = subprocess.check_output([ROOT / "packaging/platform", *CC], text=True).startswith("macos")
    if is_macos:
        flags = ["-Wl,-undefined,dynamic_lookup", "-Wl,-dead_strip"]
    else:
        flags = [f"-Wl,--version-script={HERE / 'native/exports.map'}", "-Wl,--gc-sections", "-lpthread", "-ldl", "-lm"]
        if not OBJCOPY:
            flags.append("-Wl,--strip-debug")
    flags += shlex.split(os.environ.get("LDFLAGS", ""))
    subprocess.run([*CC, "-shared", *arguments, *flags, "-o", output], check=True)
    if OBJCOPY and not is_macos:
        subprocess.run([*OBJCOPY, "--strip-debug", output], check=True)


class BuildNative(build_ext):
    """Calls the compiler directly, because the interpreter's own flags and paths do not suit a portable wheel."""

    def build_extension(self, ext: Extension) -> None:
        output = Path(self.get_ext_fullpath(ext.name))
        output.parent.mkdir(parents=True, exist_ok=True)
        ffi = FFI()
        ffi.cdef(declarations() + "\nint add_record_functions(void);")
        ffi.set_source(ext.name, '#include "klog.h"\nint add_record_functions(void);')
        with tempfile.TemporaryDirectory() as work:
            copy_python_headers(Path(work))
            ffi.emit_c_code(f"{work}/native.c")
            flags = ["-O2", "-fPIC", "-DNDEBUG", "-DPy_LIMITED_API=0x030A0000", f"-I{work}", f"-I{ROOT / 'include'}"]
            link([*flags, f"{work}/native.c", *map(str, ext.sources), str(archive())], output)
        shutil.copy(ROOT / "LICENSE", output.parent)
        if licenses := os.environ.get("KLOG_LICENSES"):
            shutil.copy(licenses, output.parent / "LICENSE-THIRD-PARTY")


with tempfile.TemporaryDirectory() as scratch:
    setup(
        version=re.findall(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), flags=re.M)[0],
        ext_modules=[Extension("klog._native", SOURCES, py_limited_api=True)],
        cmdclass={"build_ext": BuildNative},
        # A new build directory keeps the files of an earlier build out of the wheel.
        options={"bdist_wheel": {"py_limited_api": "cp310"}, "build": {"build_base": scratch}},
    )
