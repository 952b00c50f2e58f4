"""Reads the lists of positions that the library returns."""

from collections.abc import Callable

from ._errors import BufferTooSmall
from ._native import ffi
from ._records import Position


def fetch(call: Callable[[tuple[object, ...]], None]) -> list[Position]:
    """`call` takes the output arguments: the array, its capacity and the count."""
    count = ffi.new("size_t *", 64)
    while True:
        array = ffi.new("klog_position[]", count[0])
        try:
            call((array, len(array), count))
        except BufferTooSmall:
            continue
        return [Position(at.partition, at.offset) for at in array[0 : count[0]]]
