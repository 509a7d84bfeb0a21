"""Loads the functions and arguments that the client has pickled."""

import functools
import importlib
import io
import mmap
import os
import pickle
import types
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from . import script_state
from .messages import Part, Pickled, Stream
from .paths import to_worker

_results: Sequence[object] = ()


def cached(function: Callable[..., object], parameters: dict[str, Any]) -> object:
    return functools.lru_cache(**parameters)(function)


def dispatching(registry: dict[type, Callable[..., object]]) -> object:
    function = functools.singledispatch(registry[object])
    for kind, implementation in registry.items():
        function.register(kind, implementation)
    return function


def imported(module: str, name: str) -> object:
    return getattr(importlib.import_module(module), name)


def read_only(array: Any) -> Any:
    """Unpickles an array that the client has mapped, because a write to the copy would be lost."""
    array.flags.writeable = False
    return array


class _Mapping(mmap.mmap):
    part: Part


_recent_bytes: dict[Part, bytes] = {}
"""The large bytes objects among the arguments of the latest call. They are immutable, so the next call can have the same ones."""


def shared_bytes(buffer: Any) -> bytes:
    mapping = memoryview(buffer).obj
    if not isinstance(mapping, _Mapping):
        return bytes(buffer)
    return _recent_bytes.get(mapping.part) or _recent_bytes.setdefault(mapping.part, bytes(buffer))


def keep_bytes_of(arguments: Pickled) -> None:
    for part in [part for part in _recent_bytes if part not in arguments[0][2]]:
        del _recent_bytes[part]


def _open(part: Part, files: Mapping[str, str]) -> bytearray | memoryview:
    if isinstance(part, bytes):
        return bytearray(part)
    name, offset, size = part
    # A private mapping costs no copy, and a call that writes to its array changes nothing for the next call.
    with open(file_path(name, files), "rb") as file:
        mapping = _Mapping(file.fileno(), 0, access=mmap.ACCESS_COPY)
    mapping.part = part
    return memoryview(mapping)[offset : offset + size]


def file_path(name: str, files: Mapping[str, str]) -> str:
    """A file is named by its hash, and so is its path. The kept output of another machine could claim the name for other contents."""
    if os.path.basename(files[name]) != name:
        raise pickle.UnpicklingError("a result that another machine has kept on the grid is forged")
    return files[name]


def _load_stream(files: Mapping[str, str], stream: Stream) -> Any:
    count, parts, buffers = stream
    if count == len(parts) == 1 and isinstance(parts[0], bytes) and not buffers:
        return pickle.loads(parts[0])
    data = b"".join([part if isinstance(part, bytes) else _open(part, files) for part in parts])
    unpickler = pickle.Unpickler(io.BytesIO(data), buffers=[_open(part, files) for part in buffers])
    for _ in range(count - 1):
        unpickler.load()
    return unpickler.load()


def load_script(pickled: Pickled, files: Mapping[str, str]) -> None:
    if pickled[1] is not None:
        script_state.receive(pickled[1], functools.partial(_load_stream, files))


def load(pickled: Pickled, files: Mapping[str, str], results: Sequence[object] = ()) -> Any:
    """`results` are those of the futures in the value."""
    global _results
    load_script(pickled, files)
    _results = results
    try:
        return _load_stream(files, pickled[0])
    finally:
        _results = ()


def result_of_future(index: int) -> object:
    return _results[index]


def load_bytes(data: bytes) -> Any:
    return to_worker(pickle.loads(data))


@functools.cache
def _event_loop() -> Any:
    """One for all calls, so that they can use what the initializer has bound to it."""
    import asyncio

    return asyncio.new_event_loop()


def awaited(value: Any) -> Any:
    return _event_loop().run_until_complete(value) if type(value) is types.CoroutineType else value
