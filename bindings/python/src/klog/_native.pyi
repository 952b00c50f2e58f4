# cffi provides ffi and lib, and native/*.c the rest. With a txn other than 0, the store is not used.

from collections.abc import Callable, MutableSequence
from typing import Any, TypeVar

from ._records import Data, Rows
from ._topic import Topic

ffi: Any
lib: Any

_M = TypeVar("_M", bound=Fields)

class Fields:
    _topic: Topic
    _headers: bytes
    _delivery: bytes
    @property
    def key(self) -> bytes | None: ...
    @property
    def value(self) -> bytes | None: ...
    @property
    def partition(self) -> int: ...
    @property
    def offset(self) -> int: ...
    @property
    def timestamp_ms(self) -> int: ...
    @property
    def missed(self) -> int: ...
    @property
    def attempt(self) -> int: ...

def invoke(function: Callable[..., int], args: tuple[object, ...], call_address: int, waits: bool, /) -> int | None: ...
def forks() -> int: ...
def on_unwinding(callback: Callable[[BaseException], None], /) -> object: ...
def set_token(token: int, /) -> int: ...
def set_main_thread(ident: int, /) -> None: ...
def send(
    store: int, txn: int, name: str, records: Rows, is_in_handler: bool, timeout_ms: int, /
) -> list[tuple[int, int]]: ...
def get(
    store: int, txn: int, name: str, key: Data, cls: type[_M], topic: Topic, timeout_ms: int, waits: bool = False, /
) -> list[_M]: ...
def receive(
    subscription: int,
    max: int,
    reads_ahead: bool,
    cls: type[_M],
    topic: Topic,
    ready: MutableSequence[_M],
    timeout_ms: int,
    /,
) -> object: ...
def unpack(packed_address: int, size: int, deliveries_address: int, cls: type[_M], topic: Topic, /) -> list[_M]: ...
