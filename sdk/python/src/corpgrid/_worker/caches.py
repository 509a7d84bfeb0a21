"""Clears the caches of `functools` in the user's modules, if they may depend on a variable that the client has changed."""

import dis
import functools
import gc
import sys
import types
from collections.abc import Iterator
from typing import Any

import cloudpickle

from .objects import is_own_module
from .script_state import note_outdated_assignment
from .unpickling import CachedFunction

_WRAPPED = {
    CachedFunction: "__wrapped__",
    staticmethod: "__func__",
    classmethod: "__func__",
    types.MethodType: "__func__",
    property: "fget",
    functools.cached_property: "func",
    functools.partial: "func",
}


def _names_in(code: types.CodeType) -> set[str]:
    return set(code.co_names).union(*(_names_in(each) for each in code.co_consts if type(each) is types.CodeType))


def _is_own(kind: type) -> bool:
    return is_own_module(str(kind.__module__))


def _parts_of(value: Any, seen: set[int]) -> Iterator[Any]:
    """The value, and the code that can run when it is used without naming an attribute."""
    kind = type(value)
    if id(value) in seen:
        return
    seen.add(id(value))
    yield value
    if kind in _WRAPPED:
        inner = [getattr(value, _WRAPPED[kind])]
    elif kind is types.FunctionType:
        inner = [*map(cloudpickle.cloudpickle._get_cell_contents, value.__closure__ or ()), *(value.__defaults__ or ())]
    elif issubclass(kind, type):
        inner = [each for base in filter(_is_own, value.__mro__) for name, each in vars(base).items() if name.startswith("__")]
    else:
        inner = [kind, *getattr(value, "__dict__", {}).values()] if _is_own(kind) else []
    for each in inner:
        if callable(each) or type(each) in _WRAPPED:
            yield from _parts_of(each, seen)


def clear_caches(changed: set[str]) -> None:
    """A function depends on all functions, classes and variables whose names it uses."""
    named = [(None, *each) for name in filter(is_own_module, list(sys.modules)) for each in vars(sys.modules[name]).items()]
    named += [(kind, *each) for _, _, kind in named if issubclass(type(kind), type) and _is_own(kind) for each in vars(kind).items()]
    variables = changed
    users = []
    for owner, name, value in named:
        parts = [*_parts_of(value, set())]
        names = set().union(*(_names_in(each.__code__) for each in parts if type(each) is types.FunctionType))
        users.append((names, owner, name, parts))
    while found := [user for user in users if not changed.isdisjoint(user[0])]:
        users = [user for user in users if changed.isdisjoint(user[0])]
        changed = {name for _, _, name, _ in found}
        for _, owner, name, parts in found:
            for cache in [each for each in parts if type(each) is CachedFunction]:
                cache.cache_clear()
            for function in [each for each in parts if type(each) is types.FunctionType and is_own_module(str(each.__module__))]:
                assigned = {each.argval for each in dis.get_instructions(function) if each.opname == "STORE_GLOBAL"}
                for variable in (assigned & function.__globals__.keys()) - variables:
                    note_outdated_assignment((function.__globals__["__name__"], variable), function.__globals__[variable])
            if owner is not None and type(parts[0]) is functools.cached_property:
                for instance in [each for each in gc.get_objects() if issubclass(type(each), owner)]:
                    vars(instance).pop(name, None)
