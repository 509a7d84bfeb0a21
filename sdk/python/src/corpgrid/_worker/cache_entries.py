"""Reads and replaces the entries of `functools.cache` and `lru_cache`, for which Python has no interface."""

import functools
import gc
import sys
import types
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from .module_values import ABSENT, is_user_class, namespace_of

CachedFunction: Any = type(functools.cache(abs))
Entry = tuple[tuple[Any, ...], dict[str, Any], Any]
"""The positional and the named arguments, and the result."""


class GlobalName(NamedTuple):
    """Stands for an argument that equals only itself, such as the `self` of a method."""

    module: str
    name: str

    def value(self) -> object:
        return namespace_of(sys.modules.get(self.module)).get(self.name, ABSENT)


def caches_in(value: Any, module: str, path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], Any]]:
    """The cached functions of this module that a global is or wraps, or has as methods. The paths are equal in all processes."""
    kind = type(value)
    parts: Mapping[str, object] = {}
    if kind is CachedFunction:
        if type(value.__wrapped__) is types.FunctionType and value.__module__ == module:
            yield path, value
    elif kind is types.FunctionType:
        cells = zip(value.__code__.co_freevars, value.__closure__ or (), strict=True)
        parts = {name: cell.cell_contents for name, cell in cells if name != "__class__" and cell != types.CellType()}
    elif kind in (staticmethod, classmethod, property):
        parts = {"": value.fget if kind is property else value.__func__}
    elif issubclass(kind, type) and len(path) == 1 and is_user_class(value):
        parts = dict(vars(value))
    for name, part in parts.items():
        if len(path) < 6:  # A closure may hold its own function.
            yield from caches_in(part, module, (*path, name))


def entries_of(cache: Any) -> list[Entry]:
    """The least recently used one comes first."""
    parameters, held = cache.cache_parameters(), gc.get_referents(cache)
    mark = [each for each in held if type(each) is object][-1]
    table = [each for each in held if type(each) is dict and each is not vars(cache)][-1]
    if parameters["maxsize"] is None:
        pairs = [*table.items()]
    else:
        # The garbage collector shows the key, the result and the type of each link.
        links = [at for at, each in enumerate(held) if type(each) is type and each.__name__ == "_lru_list_elem"]
        pairs = [(held[at - 2], held[at - 1]) for at in links[:-1]]
    return [(*_arguments_in(key, mark, parameters["typed"]), result) for key, result in pairs]


def _arguments_in(key: Any, mark: object, is_typed: bool) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """A key has the positional arguments, a mark followed by names and values, and the types of all values."""
    if type(key) is not tuple:
        return (key,), {}
    at = next((at for at, each in enumerate(key) if each is mark), None)
    if at is None:
        return key[: len(key) // 2] if is_typed else key, {}
    rest = key[at + 1 :]
    named = rest[: (len(rest) - at) // 3 * 2] if is_typed else rest
    return key[:at], dict(zip(named[::2], named[1::2], strict=True))


def _stand_in(*_: object, **__: object) -> Any:
    holder: Any = "holder"
    return holder[0]()


def answer_with(function: types.FunctionType, answer: Callable[[], object]) -> None:
    """Replaces the function's code, because its cache cannot be given another function."""
    code = _stand_in.__code__
    constants = tuple([answer] if each == "holder" else each for each in code.co_consts)
    function.__code__ = code.replace(co_consts=constants, co_freevars=function.__code__.co_freevars)


def replace_entries(cache: Any, entries: list[Entry], is_same: Callable[[object, object], bool]) -> None:
    """A present result stays if it `is_same`, because globals may refer to it."""
    function, code = cache.__wrapped__, cache.__wrapped__.__code__
    result: object = None

    def stored(args: tuple[Any, ...], kwargs: dict[str, Any], fallback: object) -> object:
        nonlocal result
        result = fallback
        return cache(*(each.value() if type(each) is GlobalName else each for each in args), **kwargs)

    answer_with(function, lambda: result)
    try:
        present = [stored(args, kwargs, ABSENT) for args, kwargs, _ in entries]
        cache.cache_clear()
        for (args, kwargs, sent), own in zip(entries, present, strict=True):
            stored(args, kwargs, own if own is not ABSENT and is_same(own, sent) else sent)
    finally:
        function.__code__ = code
