"""Builders of exceptions, enumeration members and named tuples.

Their classes are looked up among those that the client has already loaded. No constructor or other method of such a class is called.
"""

from __future__ import annotations

import enum
import functools
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from .._errors import not_data
from .._worker.encode import builtin_base, class_name
from .checks import Builders, exact, require

_MAX_BASES = 32
_BASE_TYPE = 1 << 10  # Py_TPFLAGS_BASETYPE
_PLAIN = (type(None), bool, int, float, str, bytes, bytearray, tuple, list)
_STORING = (OSError, StopIteration, SystemExit)
"""Their constructors only store the arguments in fields, such as a path in `filename`."""

by_name: ContextVar[dict[type, dict[tuple[str, str], list[type]]]] = ContextVar("by_name")
"""The subclasses of each root by module and name. They are listed once for each `decode`."""


def _descendants(root: type) -> Iterator[type]:
    children: list[type] = type.__subclasses__(root)
    for child in children:
        yield child
        yield from _descendants(child)


def _loaded(root: type, name: Any) -> Any:
    """The subclass of `root` that `class_name` described, or the newest of that name; None if there is none."""
    module, short, tracked = exact(name, tuple)
    require(type(module) is type(short) is str and (tracked is None or type(tracked) is str), "the name of a class is invalid")
    known = by_name.get()
    if root not in known:
        known[root] = {}
        for kind in (root, *_descendants(root)):
            known[root].setdefault((str(kind.__module__), kind.__name__), []).append(kind)
    found = known[root].get((module, short), [])
    # A finalizer would run without being asked to, on attributes that the worker chose.
    found = [kind for kind in found if not any("__del__" in vars(base) or "_corpgrid_substitute" in vars(base) for base in kind.__mro__)]
    return next((kind for kind in found if tracked and class_name(kind)[2] == tracked), found[-1] if found else None)


def _enum(name: Any, member: Any) -> object:
    kind = _loaded(enum.Enum, name)
    if kind is None or exact(member, str) not in kind._member_map_:
        raise not_data(f"a member of the enumeration {name[1][:100]!r}, which the client has not imported")
    return kind._member_map_[member]


def _namedtuple(name: Any, fields: Any, items: Any) -> object:
    kind = _loaded(tuple, name)
    require(all(type(field) is str for field in exact(fields, tuple)) and len(fields) == len(exact(items, tuple)), "fields are invalid")
    if kind is None or kind.__bases__ != (tuple,) or vars(kind).get("_fields") != fields:
        raise not_data(f"a named tuple of type {name[1][:100]!r}, which the client has not imported")
    return tuple.__new__(kind, items)


def _can_be_extended(kind: type) -> bool:
    """Whether a subclass can be made without running code of the class or its metaclass."""
    return (
        type(kind) is type
        and bool(kind.__flags__ & _BASE_TYPE)
        and not any("__init_subclass__" in vars(base) for base in kind.__mro__[:-1])
    )


@functools.lru_cache(maxsize=256)
def _substitute(module: str, name: str, base: type[BaseException]) -> type[BaseException]:
    """A class with the remote name, whose instances show the remote message."""
    namespace = {"__module__": module, "_corpgrid_substitute": True, "__str__": lambda self: vars(self)["_corpgrid_message"]}
    return type(name, (base,), namespace)


def _instance(kind: type[BaseException], arguments: tuple[Any, ...]) -> BaseException:
    base = builtin_base(kind)
    if issubclass(base, SyntaxError) and len(arguments) == 2:
        # IPython reads the named file, and a traceback has one character for each column up to the end position.
        message, place = arguments
        arguments = (message, ("<remote>", *place[1:4])) if type(place) in (tuple, list) else (message,)
    if not issubclass(base, _STORING) and not all(type(item) in _PLAIN for item in arguments):
        # Built-in constructors iterate over some arguments, and a range or an empty array can have any length.
        error = base.__new__(kind)
        BaseException.__init__(error, *arguments)
        return error
    error = base.__new__(kind, *arguments)
    try:
        base.__init__(error, *arguments)
    except TypeError:
        # A subclass of UnicodeError, for example, may have had other arguments than its base.
        BaseException.__init__(error, *arguments)
    return error


def _exception(names: Any, arguments: Any, attributes: Any, message: Any, complete: Any) -> BaseException:
    require(exact(names, list), "an exception has no class")
    for position, name in enumerate(names[:_MAX_BASES]):
        kind = _loaded(BaseException, name)
        if kind is None:
            continue
        # A `__str__` of the class may need an attribute that did not travel.
        if position > 0 or not (exact(complete, bool) or kind.__str__ is builtin_base(kind).__str__):
            if not _can_be_extended(kind):
                continue
            attributes = {**exact(attributes, dict), "_corpgrid_message": exact(message, str)}
            kind = _substitute(names[0][0][:200], names[0][1][:200], kind)
        try:
            error = _instance(kind, exact(arguments, tuple))
        except TypeError:
            continue  # The class is implemented in C, and only its own constructor can create it.
        _set_attributes(error, exact(attributes, dict))
        return error
    raise ValueError("an exception has no known class")


def _set_attributes(error: BaseException, attributes: dict[Any, Any]) -> None:
    for name, value in attributes.items():
        if exact(name, str) == "__notes__":
            vars(error)[name] = [note for note in exact(value, list) if type(note) is str]
        elif isinstance(error, ImportError) and name in ("name", "path"):
            vars(ImportError)[name].__set__(error, value)
        # Libraries obey attributes such as `__array_interface__`, which holds a memory address.
        elif not name.startswith("__") and not any(callable(vars(base).get(name)) for base in type(error).__mro__):
            vars(error)[name] = value


BUILDERS: Builders = {"enum": _enum, "namedtuple": _namedtuple, "exception": _exception}
