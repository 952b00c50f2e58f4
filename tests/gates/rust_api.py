#!/usr/bin/env python3
"""The Rust gate: every documented path with its signature, read from rustdoc's JSON output.

Structs that can be built by literal, exhaustive enums and traits also get a line that lists their members, so that a new
field, variant or required method is a break. Types are identified by name, so an item may move if it is re-exported.
Hidden items are not part of a release.
"""

import json
import os

from gate import RELEASED, ROOT, TARGET, edited, main, missing, run, scratch, write_lines

JSON = ["-Zunstable-options", "--output-format=json", "--document-hidden-items", "--cap-lints=allow"]


def tagged(value):
    """Splits one of rustdoc's enum values into its tag and content."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def is_hidden(item):
    return any("doc(hidden)" in str(attribute) for attribute in item["attrs"])


class Api:
    def __init__(self, file):
        self.doc = json.loads(file.read_text())
        self.lines = set()
        self.visit(self.item(self.doc["root"]), "klog")

    def item(self, id):
        return self.doc["index"].get(str(id))

    def show(self, value):
        """Renders a type, bound or generic parameter without ids. Rare forms are written as tag(content)."""
        show = self.show
        match value:
            case list():
                return ", ".join(filter(None, map(show, value)))
            case {"path": written, "id": id, "args": args}:
                path = self.doc["paths"].get(str(id), {"path": ["klog", written.split("::")[-1]]})["path"]
                return ("" if path[0] == "klog" else f"{path[0]}::") + path[-1] + show(args)
            case {"angle_bracketed": {"args": args, "constraints": constraints}}:
                return f"<{show(args + constraints)}>" if args or constraints else ""
            case {"borrowed_ref": {"lifetime": lifetime, "is_mutable": mutable, "type": to}}:
                return "&" + (f"{lifetime} " if lifetime else "") + "mut " * mutable + show(to)
            case {"raw_pointer": {"is_mutable": mutable, "type": to}}:
                return ("*mut " if mutable else "*const ") + show(to)
            case {"inputs": inputs, "output": output, "is_c_variadic": _}:
                return f"({show([of for _, of in inputs])})" + (f" -> {show(output)}" if output else "")
            case {"kind": {"type": {"is_synthetic": True}}}:
                return ""
            case {"tuple": members}:
                return f"({show(members)})"
            case {"slice": of}:
                return f"[{show(of)}]"
            case dict():
                plain = {"resolved_path", "primitive", "generic", "type", "lifetime", "trait", "trait_bound", "name"}
                parts = ((tag, show(content)) for tag, content in value.items())
                return " ".join(text if tag in plain else f"{tag}({text})" for tag, text in parts if text not in ("", "none"))
        return str(value) if value else ""

    def add(self, path, *words):
        self.lines.add(" ".join(filter(None, [path, *words])))

    def members(self, item, path, ids, has_private, shape):
        members = [self.item(id) for id in ids if id is not None]
        for member in members:
            self.visit(member, f"{path}::{member['name']}")
        if not has_private and "non_exhaustive" not in item["attrs"]:
            self.add(path, "exhaustive", shape, *sorted(member["name"] for member in members))

    def visit(self, item, path):
        if is_hidden(item) or path == "klog::unstable":
            return
        kind, inner = tagged(item["inner"])
        generics = self.show(inner.get("generics")) if isinstance(inner, dict) else ""
        if kind == "function":
            self.add(path, "unsafe" * inner["header"]["is_unsafe"], "fn" + self.show(inner["sig"]), generics)
            if inner["header"]["is_const"]:
                self.add(path, "is const")
        elif kind == "struct_field":
            self.add(path, "field", self.show(inner))
        else:
            self.add(path, kind, self.show(inner.get("type")) if isinstance(inner, dict) else "", generics)
        if kind == "module":
            self.module(inner, path)
        elif kind == "enum":
            self.members(item, path, inner["variants"], inner["has_stripped_variants"], "")
        elif kind in ("struct", "variant"):
            shape, fields = tagged(inner["kind"])
            if isinstance(fields, dict):
                self.members(item, path, fields["fields"], fields["has_stripped_fields"], shape)
            else:
                self.members(item, path, fields or [], None in (fields or []), shape)
        elif kind == "trait":
            self.trait(inner, path)
        if kind in ("struct", "enum"):
            for id in inner["impls"]:
                self.impl(self.item(id)["inner"]["impl"], path)

    def module(self, module, path):
        for child in map(self.item, module["items"]):
            use = child["inner"].get("use")
            if is_hidden(child):
                continue
            if not use:
                self.visit(child, f"{path}::{child['name']}")
            elif not self.item(use["id"]):
                self.add(f"{path}::{use['name']}", "use", use["source"])
            elif use["is_glob"]:
                self.module(self.item(use["id"])["inner"]["module"], path)
            else:
                self.visit(self.item(use["id"]), f"{path}::{use['name']}")

    def trait(self, trait, path):
        required = []
        for member in map(self.item, trait["items"]):
            self.visit(member, f"{path}::{member['name']}")
            _, inner = tagged(member["inner"])
            if not (inner.get("has_body") or inner.get("value")):
                required.append(member["name"])
        self.add(path, "requires:", *sorted(required))
        self.add(path, "extends", self.show(trait["bounds"]))
        if trait["is_dyn_compatible"]:
            self.add(path, "is dyn compatible")

    def impl(self, impl, path):
        if impl["blanket_impl"] or impl["is_negative"]:
            return
        members = [self.item(id) for id in impl["items"]]
        trait = self.show(impl["trait"])
        if not trait:
            for member in members:
                self.visit(member, f"{path}::{member['name']}")
        elif not impl["is_synthetic"] or trait in ("core::Send", "core::Sync"):
            types = [member["inner"]["assoc_type"]["type"] for member in members if "assoc_type" in member["inner"]]
            self.add(path, "impl", trait, self.show(types))


def crate(root):
    # Only rustdoc gets RUSTC_BOOTSTRAP: if cargo saw it, the dependencies would be rebuilt.
    rustdoc = scratch() / "rustdoc"
    rustdoc.write_text('#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@"\n')
    rustdoc.chmod(0o755)
    for stale in ("doc/klog.json", "doc/klog/index.html"):
        (TARGET / stale).unlink(missing_ok=True)
    features = (root == ROOT and os.environ.get("FEATURES")) or "sim,test-hooks,header"
    run("cargo", "rustdoc", "--lib", "--features", features, "--target-dir", TARGET, "--", *JSON,
        cwd=root, RUSTDOC=str(rustdoc))
    return Api(TARGET / "doc/klog.json").lines


SAMPLE = """
pub mod log { pub fn open(path: &str) {} }
#[derive(Clone)] pub struct Options { pub bytes: u32, }
pub struct Log { end: u64, }
pub enum Codec { Gzip, }
#[non_exhaustive] pub enum Kind { Io, }
pub trait Clock { fn now(&self); }
#[doc(hidden)] pub mod inner { pub fn for_the_command() {} }
"""


def sample(source):
    work = scratch()
    (work / "klog.rs").write_text(source)
    run("rustdoc", "--edition=2024", *JSON, "klog.rs", cwd=work, RUSTC_BOOTSTRAP="1")
    return Api(work / "doc/klog.json").lines


main(
    lambda root: write_lines(RELEASED / "rust.txt", crate(root)),
    lambda: missing((RELEASED / "rust.txt").read_text().splitlines(), crate(ROOT)),
    lambda old, new: missing(sample(SAMPLE), sample(edited(SAMPLE, old, new))),
    breaks={
        "removed function": ("pub fn open", "fn open"),
        "hidden module": ("pub mod", "#[doc(hidden)] pub mod"),
        "changed parameter": ("&str", "&[u8]"),
        "public field in a literal struct": ("u32,", "u32, pub more: u8"),
        "private field in a literal struct": ("u32,", "u32, more: u8"),
        "variant in an exhaustive enum": ("Gzip,", "Gzip, Zstd"),
        "required trait method": ("fn now", "fn more(&self); fn now"),
        "removed trait implementation": ("#[derive(Clone)]", ""),
        "no longer Send": ("end: u64", "end: *const u8"),
    },
    additions={
        "new function": ("", "pub fn more() {}"),
        "removed hidden function": ("pub fn for_the_command() {}", ""),
        "moved and re-exported": ("pub mod log", "pub mod log { pub use crate::moved::open; } mod moved"),
        "field in an opaque struct": ("u64,", "u64, pub more: u8"),
        "variant in a non-exhaustive enum": ("Io,", "Io, More"),
        "provided trait method": ("fn now", "fn more(&self) {} fn now"),
    },
)
