#!/usr/bin/env python3
"""The C gate: functions, symbol versions and structs (libabigail), and constants.

libabigail reads a stub library compiled from the header, which saves a build of klog with full debug information.
tests/native checks that the header matches the real library's source, exports and struct layouts.
"""

import re

from gate import RELEASED, ROOT, edited, main, missing, run, scratch

STRUCT = re.compile(r"typedef struct \{(.*?)\} (\w+);", re.S)
FIELD = re.compile(r"([\w *]+?)(\w+)(?:\[(\d+)\])?;")


def declarations(root):
    store = (root / "include/klog_store.h").read_text().replace('#include "klog.h"', "")
    text = (root / "include/klog.h").read_text().replace('#include "klog_store.h"', store)
    text = re.sub(r"/\*.*?\*/", "", text, flags=re.S)
    return re.sub(r"\s*\n", "\n", re.sub(r",\n +", ", ", text)).lstrip()


def constants(header):
    return set(re.findall(r"^#define (?!KLOG_LAYOUT_HASH).*", header, re.M))


def stub(header, script, released):
    """Compiles a header into a library. Reserved and new fields become padding, so that one may replace the other."""
    kept = {name: {field[1] for field in FIELD.findall(body)} for body, name in STRUCT.findall(released)}

    def field(struct, of, name, count):
        if struct not in kept or (name in kept[struct] and not name.startswith("reserved")):
            return f"{of} {name}[{count}];" if count else f"{of} {name};"
        return f"uint64_t : 8 * sizeof({of});" * int(count or 1)

    def struct(match):
        fields = "".join(field(match[2], *found) for found in FIELD.findall(match[1]))
        return f"typedef struct {match[2]} {{{fields}}} {match[2]};"

    work = scratch()
    source = re.sub(r"^(\w.*klog_\w+\(.*\));$", r"\1 { __builtin_trap(); }", STRUCT.sub(struct, header), flags=re.M)
    (work / "stub.c").write_text(source)
    (work / "map").write_text(script)
    run("cc", "-g", "-shared", "-fPIC", "-Wl,--version-script=map", "stub.c", "-o", "stub.so", cwd=work)
    return work / "stub.so"


def check(header_edit=("", ""), script_edit=("", "")):
    released = (RELEASED / "klog.h").read_text()
    header = edited(declarations(ROOT), *header_edit)
    old = stub(released, (RELEASED / "klog.map").read_text(), released)
    new = stub(header, edited((ROOT / "packaging/klog.map").read_text(), *script_edit), released)
    # --harmless includes renamed fields, which break source code. 4 and 12 are abidiff's statuses for changes.
    report = run("abidiff", "--no-added-syms", "--harmless", old, new, ok=(0, 4, 12))
    changes = report if re.search(r"\b[1-9]\d* (Removed|Changed)", report) else ""
    layout_hash = int(re.search(r"KLOG_LAYOUT_HASH (\d+)", released)[1])
    if f"{layout_hash:_}," not in (ROOT / "src/ffi/version.rs").read_text():
        changes += f"RELEASED_LAYOUT_HASHES lacks {layout_hash:_}\n"
    return changes + missing(constants(released), constants(header))


def write(root):
    (RELEASED / "klog.h").write_text(declarations(root))
    (RELEASED / "klog.map").write_text((root / "packaging/klog.map").read_text())


FEATURES = "uint64_t klog_features(void);"
main(write, check, check, breaks={
    "removed function": [(FEATURES, "")],
    "changed parameter": [("klog_abi_check(uint32_t", "klog_abi_check(uint64_t")],
    "larger struct": [("} klog_record;", "uint64_t planted;\n} klog_record;")],
    "renamed field": [("uint64_t header_count;", "uint64_t planted;")],
    "changed constant": [("#define KLOG_OK 0", "#define KLOG_OK 1")],
    "changed symbol version": [("", ""), ("KLOG_0_1 {", "PLANTED { klog_features; };\nKLOG_0_1 {")],
}, additions={
    "new function": [(FEATURES, FEATURES + "\nint klog_planted(void);"), ("", "PLANTED { klog_planted; };\n")],
    "new constant": [("", "#define KLOG_PLANTED 1\n")],
    "reserved field put to use": [("uint64_t reserved[4];", "int64_t planted;\nuint64_t reserved[3];")],
})
