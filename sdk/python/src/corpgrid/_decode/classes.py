"""Builders of exceptions, enumeration members and named tuples.

Their classes are looked up among those that the client has already loaded. No constructor or other method of such a class is called.
"""

import contextlib
import enum
import functools
import importlib
import re
import sys
import types
from collections.abc import Iterator
from typing import Any

from .._errors import not_data
from .._worker.encode import builtin_base, class_name
from .._worker.objects import may_set, slots_of
from .checks import Builders, Library, exact, require, scope

_MAX_BASES = 32
_BASE_TYPE = 1 << 10  # Py_TPFLAGS_BASETYPE
_PLAIN = (type(None), bool, int, float, str, bytes, bytearray, tuple, list)
_STORING = (OSError, StopIteration, SystemExit)
"""Their constructors only store the arguments in fields, such as a path in `filename`."""


def _descendants(root: type) -> Iterator[type]:
    children: list[type] = type.__subclasses__(root)
    for child in children:
        yield child
        yield from _descendants(child)


def in_usual_place(module: str, qualified: str, tracked: str | None) -> Any:
    """The class that was pickled with this id, or else the one in its module, or None. Listing all loaded classes takes milliseconds."""
    kind: Any = sys.modules.get(module)
    for part in qualified.split("."):
        # Any ordinary access would load a lazy module.
        with contextlib.suppress(AttributeError):
            kind = (vars(kind) if issubclass(type(kind), type) else object.__getattribute__(kind, "__dict__")).get(part)
    kind = importlib.import_module("cloudpickle.cloudpickle")._DYNAMIC_CLASS_TRACKER_BY_ID.get(tracked or "", kind)
    return kind if issubclass(type(kind), type) else None


def _is_allowed(kind: type) -> bool:
    """A finalizer would run without being asked to, on attributes that the worker chose."""
    return not any("__del__" in vars(base) or "_corpgrid_substitute" in vars(base) for base in kind.__mro__)


def loaded(root: type, name: Any) -> Any:
    """The subclass of `root` that `class_name` described, or the newest of that name; None if there is none."""
    module, short, tracked = exact(name, tuple)
    require(type(module) is type(short) is str and (tracked is None or type(tracked) is str), "the name of a class is invalid")
    kind = in_usual_place(module, short, tracked)
    is_named = kind is not None and issubclass(kind, root) and kind.__module__ == module and short in (kind.__name__, kind.__qualname__)
    if is_named and _is_allowed(kind):
        return kind
    known = scope.get().classes
    if root not in known:
        known[root] = {}
        for kind in {id(each): each for each in (root, *_descendants(root))}.values():
            for each in {kind.__name__, kind.__qualname__}:
                known[root].setdefault((str(kind.__module__), each), []).append(kind)
    # A class that was pickled by value has lost the first parts of its qualified name.
    found = sorted(filter(_is_allowed, known[root].get((module, short), [])), key=lambda kind: kind.__qualname__ == short)
    return next((kind for kind in found if tracked and class_name(kind)[2] == tracked), found[-1] if found else None)


def _enum(name: Any, member: Any) -> object:
    kind = loaded(enum.Enum, name)
    if kind is None or exact(member, str) not in kind._member_map_:
        raise not_data(f"a member of the enumeration {name[1][:100]!r}, which the client has not imported")
    return kind._member_map_[member]


def _flags(name: Any, bits: Any) -> object:
    if (kind := loaded(enum.Flag, name)) is None:
        raise not_data(f"flags of the enumeration {name[1][:100]!r}, which the client has not imported")
    require(exact(bits, int).bit_length() <= 1024, "there are too many flags")
    return kind._value2member_map_[bits] if bits in kind._value2member_map_ else vars(enum.Flag)["_missing_"].__func__(kind, bits)


def _namedtuple(name: Any, fields: Any, items: Any) -> object:
    kind = loaded(tuple, name)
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
def _substitute(module: str, name: str, bases: tuple[type, ...]) -> type[BaseException]:
    """A class with the remote name, whose instances show the remote message."""
    namespace = {"__module__": module, "_corpgrid_substitute": True, "__str__": lambda self: vars(self)["_corpgrid_message"]}
    return type(name.rpartition(".")[2], bases, namespace)


def _instance(kind: type[BaseException], arguments: tuple[Any, ...]) -> BaseException:
    base = builtin_base(kind)
    if issubclass(base, SyntaxError) and len(arguments) == 2:
        # IPython reads the named file, and a traceback has one character for each column up to the end position.
        message, place = arguments
        arguments = (message, ("<remote>", *place[1:4])) if type(place) in (tuple, list) else (message,)
    if not issubclass(base, _STORING) and not all(type(item) in _PLAIN for item in arguments):
        # Built-in constructors iterate over some arguments, and a range or an empty array can have any length.
        plain = base.__new__(kind)
        BaseException.__init__(plain, *arguments)
        return plain
    # `ssl.SSLError` and others have a `__new__` in C, without which Python refuses to create them.
    creator = next(new for each in kind.__mro__ if type(new := vars(each).get("__new__")) is types.BuiltinFunctionType)
    error: BaseException = (creator if issubclass(base, OSError) else base.__new__)(kind, *arguments)
    try:
        base.__init__(error, *arguments)
    except TypeError:
        # A subclass of UnicodeError, for example, may have had other arguments than its base.
        BaseException.__init__(error, *arguments)
    return error


def _exception(names: Any, arguments: Any, attributes: Any, message: Any, complete: Any) -> BaseException:
    found = [loaded(BaseException, name) for name in exact(names, list)[:_MAX_BASES]]
    # A `__str__` of the class may need an attribute that did not travel.
    is_usable = found[0] is not None and (exact(complete, bool) or found[0].__str__ is builtin_base(found[0]).__str__)
    candidates = found[:1] if is_usable or (found[0] is not None and not _can_be_extended(found[0])) else []
    bases = tuple(dict.fromkeys(kind for kind in found if kind is not None and _can_be_extended(kind)))
    for at in range(-len(candidates), len(bases)):
        # A class that is implemented in C may be created only by its own constructor, or be incompatible with another base.
        with contextlib.suppress(TypeError):
            kind = candidates[at] if at < 0 else _substitute(names[0][0][:200], names[0][1][:200], bases[at:])
            error = _instance(kind, exact(arguments, tuple))
            _set_attributes(error, {**exact(attributes, dict), **({} if at < 0 else {"_corpgrid_message": exact(message, str)})})
            return error
    raise ValueError("an exception has no known class")


def _validation_error(title: Any, problems: Any) -> object:
    """pydantic's class cannot be extended or filled in. Each problem keeps its type and message, and the library looks up neither."""
    core = Library("pydantic_core")
    details = [
        {
            "type": core.PydanticCustomError(each["type"], each["msg"], _context(each)),
            "loc": tuple(exact(each["loc"], list)),
            "input": each["input"],
        }
        for each in exact(problems, list)
        if exact(each, dict)
    ]
    return core.ValidationError.from_exception_data(exact(title, str), details)


def _context(problem: dict[str, Any]) -> object:
    """pydantic replaces `{key}` in the message by each value in turn, and values that name the next key grow exponentially."""
    names = set(re.findall(r"\{([^{}]*)\}", exact(problem["msg"], str)))
    context = exact(problem.get("ctx", {}), dict)
    return {key: value for key, value in context.items() if exact(key, str).isidentifier() and key not in names} or None


def _set_attributes(error: BaseException, attributes: dict[Any, Any]) -> None:
    slots = slots_of(type(error))
    for name, value in attributes.items():
        if exact(name, str) == "__notes__":
            vars(error)[name] = [note for note in exact(value, list) if type(note) is str]
        elif isinstance(error, ImportError) and name in ("name", "path"):
            vars(ImportError)[name].__set__(error, value)
        elif name in slots:
            slots[name].__set__(error, value)
        elif may_set(type(error), name):
            vars(error)[name] = value


BUILDERS: Builders = {
    "enum": _enum,
    "namedtuple": _namedtuple,
    "flags": _flags,
    "exception": _exception,
    "ValidationError": _validation_error,
}
