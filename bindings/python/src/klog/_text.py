"""Reads the text that the library returns: events, the status, metrics and jobs."""

import re
from collections.abc import Callable

from ._arguments import Duration
from ._calls import request
from ._errors import BufferTooSmall
from ._native import ffi

_ESCAPE = re.compile(r"\\(.)")
_ESCAPED = {"t": "\t", "n": "\n", "r": "\r"}


def fetch(function: Callable[..., int], store: object, timeout: Duration | None, *args: object) -> str:
    needed = ffi.new("size_t *", 4096)
    while True:
        buffer = ffi.new("char[]", 2 * needed[0])
        try:
            request(function, store, *args, timeout=timeout, out=(buffer, len(buffer), needed))
        except BufferTooSmall:
            continue
        return str(ffi.buffer(buffer, needed[0])[:].rstrip(b"\0"), errors="replace")


def lines(text: str) -> list[list[str]]:
    return [
        [_ESCAPE.sub(lambda found: _ESCAPED.get(found[1], found[1]), field) for field in line.split("\t")]
        for line in text.split("\n")
        if line
    ]
