"""Loads the functions and arguments that the client has pickled.

cloudpickle gives each function that it loads its own copy of the globals, so a model that an initializer stores in a global would be lost.
Here the functions of one module share their globals, and the client's value does not replace one that the worker has set.
"""

from __future__ import annotations

import functools
import hashlib
import io
import mmap
import pickle
import types
from collections.abc import Callable, Mapping
from typing import Any

import cloudpickle

from .messages import MODULE_MARK, Part, Pickled
from .paths import to_worker
from .script import define

_ABSENT = object()


class _Module:
    def __init__(self, namespace: dict[str, Any]) -> None:
        self.namespace = namespace
        self.received: dict[str, Any] = dict(namespace)
        """The values that came from the client. A global that differs from its entry was set on the worker."""


_modules: dict[str, _Module] = {}


def _make_function(code: types.CodeType, namespace: dict[str, Any], *rest: Any) -> Any:
    if MODULE_MARK in namespace:
        name = namespace[MODULE_MARK]
        if name not in _modules and "__file__" in namespace:
            namespace["__file__"] = to_worker(namespace["__file__"])
        namespace = (_modules.get(name) or _modules.setdefault(name, _Module(namespace))).namespace
    return cloudpickle.cloudpickle._make_function(code, namespace, *rest)


def _function_setstate(function: types.FunctionType, state: tuple[dict[str, Any], dict[str, Any]]) -> None:
    module = _modules.get(function.__globals__.get(MODULE_MARK, ""))
    if module is not None and module.namespace is function.__globals__:
        sent = state[1]["__globals__"]
        for name in list(sent):
            if module.namespace.get(name, _ABSENT) is module.received.get(name, _ABSENT):
                module.received[name] = sent[name] = to_worker(sent[name])
            else:
                del sent[name]
    cloudpickle.cloudpickle._function_setstate(function, state)
    define(function)


def _class_setstate(kind: type, state: Any) -> None:
    cloudpickle.cloudpickle._class_setstate(kind, state)
    define(kind)


def cached(function: Callable[..., object], parameters: dict[str, Any]) -> object:
    wrapper = functools.lru_cache(**parameters)(function)
    define(wrapper)
    return wrapper


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        if module == "cloudpickle.cloudpickle" and name in ("_make_function", "_function_setstate", "_class_setstate"):
            return globals()[name]
        return super().find_class(module, name)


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
    for part in [part for part in _recent_bytes if part not in arguments[2]]:
        del _recent_bytes[part]


def _open(part: Part, files: Mapping[str, str]) -> bytearray | memoryview:
    if isinstance(part, bytes):
        return bytearray(part)
    name, offset, size = part
    # A private mapping costs no copy, and a call that writes to its array changes nothing for the next call.
    with open(files[name], "rb") as file:
        mapping = _Mapping(file.fileno(), 0, access=mmap.ACCESS_COPY)
    mapping.part = part
    return memoryview(mapping)[offset : offset + size]


def load(pickled: Pickled, files: Mapping[str, str]) -> Any:
    count, stream, buffers = pickled
    data = b"".join([part if isinstance(part, bytes) else _open(part, files) for part in stream])
    unpickler = _Unpickler(io.BytesIO(data), buffers=[_open(part, files) for part in buffers])
    for _ in range(count - 1):
        unpickler.load()
    return unpickler.load()


def load_bytes(data: bytes) -> Any:
    return to_worker(_Unpickler(io.BytesIO(data)).load())


def _fingerprint(value: object) -> bytes | None:
    try:
        return hashlib.sha256(cloudpickle.dumps(value)).digest()
    except Exception:
        return None


@functools.cache
def _event_loop() -> Any:
    """One for all calls, so that they can use what the initializer has bound to it."""
    import asyncio

    return asyncio.new_event_loop()


def awaited(value: Any) -> Any:
    return _event_loop().run_until_complete(value) if type(value) is types.CoroutineType else value


def initialize(data: bytes) -> None:
    """Runs the initializer. The globals that it has changed in place, such as a dict, count as set on the worker."""
    initializer: Callable[..., object]
    initializer, arguments = load_bytes(data)
    before = [
        (module, name, _fingerprint(value))
        for module in _modules.values()
        for name, value in module.received.items()
        if not isinstance(value, types.FunctionType | types.ModuleType | type)
    ]
    awaited(initializer(*arguments))
    for module, name, fingerprint in before:
        if _fingerprint(module.received[name]) != fingerprint:
            del module.received[name]
