"""The Python gate: the names, base classes, arguments and defaults of `klog` and `klog.aio`, as griffe reads them from the source.

Run it with the Python of `make tools`: target/tools/python/bin/python.
"""

import shutil
from collections.abc import Iterator
from pathlib import Path

import griffe

from gate import RELEASED, ROOT, edited, main, missing, scratch, write_lines

SOURCE = "bindings/python/src"
Kind = griffe.ParameterKind


def arguments(function: griffe.Function) -> Iterator[str]:
    required = []
    for position, argument in enumerate(function.parameters):
        if argument.name in ("self", "cls"):
            continue
        if argument.kind in (Kind.var_positional, Kind.var_keyword):
            yield f"accepts {argument.kind.value} arguments"
            continue
        if argument.kind != Kind.keyword_only:
            yield f"argument {position} {argument.name}"
        if argument.kind != Kind.positional_only:
            yield f"keyword {argument.name}"
        if argument.required:
            required.append(argument.name)
        else:
            yield f"{argument.name} defaults to {argument.default}"
    yield " ".join(["requires:", *required])


def class_facts(cls: griffe.Class) -> Iterator[str]:
    bases = {str(base).split(".")[-1] for ancestor in [cls, *cls.mro()] for base in ancestor.bases}
    yield from (f"extends {base}" for base in bases if not base.startswith("_"))
    fields = [member for member in cls.members.values() if member.is_attribute]
    if "NamedTuple" in bases:
        # Programs unpack a tuple, so a new field is a break too.
        yield " ".join(["unpacks as", *(field.name for field in fields)])
    if "Enum" in bases:
        yield from (f"has {field.name} = {field.value}" for field in fields)


def is_public(name: str) -> bool:
    is_special = name.startswith("__") and name not in ("__slots__", "__repr__", "__del__")
    return is_special or not name.startswith("_")


def facts(path: str, item: griffe.Object | griffe.Alias) -> Iterator[str]:
    if item.is_function:
        yield f"{path} is {'an async' if 'async' in item.labels else 'a'} function"
        yield from (f"{path} {line}" for line in arguments(item))
    elif item.is_class:
        yield f"{path} is a class"
        yield from (f"{path} {line}" for line in class_facts(item))
        for name, member in item.all_members.items():
            if is_public(name):
                yield from facts(f"{path}.{name}", member)
    else:
        yield f"{path} is an attribute"


def describe(source: Path) -> set[str]:
    package = griffe.load("klog", search_paths=[source], allow_inspection=False)
    exported = ((module, str(name)) for module in (package, package["aio"]) for name in module.exports)
    return {line for module, name in exported for line in facts(f"{module.path}.{name}", module[name])}


def check(source: Path = ROOT / SOURCE) -> str:
    return missing((RELEASED / "python.txt").read_text().splitlines(), describe(source))


def check_planted(name: str, old: str, new: str) -> str:
    source = shutil.copytree(ROOT / SOURCE, scratch() / "src")
    file = source / "klog" / name
    file.write_text(edited(file.read_text(), old, new))
    return check(source)


REQUEUE = "def requeue(self, group: str, *,"
LAST_FIELD = "    blocked_by: str | None\n"
main(lambda root: write_lines(RELEASED / "python.txt", describe(root / SOURCE)), check, check_planted, breaks={
    "removed export": ("__init__.py", '    "FullError",\n', ""),
    "renamed method": ("_topic.py", "def requeue(", "def planted("),
    "renamed argument": ("_topic.py", REQUEUE, "def requeue(self, planted: str, *,"),
    "new required argument": ("_topic.py", REQUEUE, REQUEUE + " planted: int,"),
    "changed default": ("aio.py", "salvage: bool = False", "salvage: bool = True"),
    "no longer async": ("aio.py", "async def requeue(", "def requeue("),
    "longer tuple": ("_records.py", "    offset: int\n", "    offset: int\n    planted: int = 0\n"),
    "required dataclass field": ("_status.py", LAST_FIELD, LAST_FIELD + "    planted: int\n"),
    "moved dataclass field": ("_status.py", LAST_FIELD, "    planted: int = 0\n    blocked_by: str | None = None\n"),
    "changed enum value": ("_status.py", '"ring"', '"planted"'),
    "removed field of a record": ("_native.pyi", "def attempt(", "def planted("),
}, additions={
    "new method": ("_topic.py", "def requeue(", "def planted(self) -> None: ...\n    def requeue("),
    "new optional argument": ("_topic.py", REQUEUE, REQUEUE + " planted: int = 0,"),
    "optional dataclass field": ("_status.py", LAST_FIELD, LAST_FIELD + "    planted: int = 0\n"),
})
