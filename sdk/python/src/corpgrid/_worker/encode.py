"""Writes a result as data, which `corpgrid._decode` checks and rebuilds.

A value is a tag of one byte and its content. Numbers are little-endian, and a count has four bytes.

    N T F      None, True, False
    i f        an integer or a float of eight bytes
    I s b      a count, and the bytes of a signed integer, of UTF-8 text or of a bytes object
    l t S Z    a count, and the items of a list, tuple, set or frozenset
    d          a count, and the keys and values of a dict in turn
    D Q        a count, and the floats or integers of a list, eight bytes each
    x          a count, the name of a kind (one byte of length), and the parts from which that kind is rebuilt
"""

import builtins
import collections
import datetime
import decimal
import enum
import fractions
import json
import pathlib
import struct
import sys
import uuid
from collections.abc import Callable, Collection
from contextvars import ContextVar
from typing import Any

from .arrow import arrow_parts, polars_parts
from .module_values import FrozenDict
from .objects import CONSTANTS, describes_memory, is_own, is_shared, object_parts, slot_values, tracked_id
from .scientific import Parts, UnsupportedError, numpy_parts, pandas_parts, scipy_parts, time_zone, type_name
from .withheld import Withheld, refuse

MAX_DEPTH = 200
DEFAULT_FACTORIES = {kind.__name__: kind for kind in (list, set, dict, int, float, str)}

_COUNTED = struct.Struct("<cI").pack
_INTEGER = struct.Struct("<cq").pack
_FLOAT = struct.Struct("<cd").pack
_COLLECTIONS: dict[type, bytes] = {list: b"l", tuple: b"t", set: b"S", frozenset: b"Z"}
_LIBRARIES = {"numpy": numpy_parts, "scipy": scipy_parts, "pandas": pandas_parts, "pyarrow": arrow_parts, "polars": polars_parts}
_open_errors: ContextVar[tuple[int, ...]] = ContextVar("open_errors", default=())
"""The ids of the exceptions whose attributes are being checked. An attribute may lead back to one of them."""
named_classes: dict[tuple[str, str, str | None], None] = {}
"""Those that encoded values have named. Whoever decodes them must have loaded these."""


class _Output(bytearray):
    def __init__(self) -> None:
        self.objects: dict[int, tuple[int, object]] = {}
        """By id: the position of each object that later parts can refer to, and the object, which keeps the id in use."""


class OversizeError(Exception):
    """The encoded value would exceed the limit."""


def encode(value: object, limit: int) -> bytearray:
    """At most `limit` bytes. Raises UnsupportedError for a value that is not data, and OversizeError."""
    out = _Output()
    _write(value, out, 0, limit)
    return out


def _write(value: Any, out: _Output, depth: int, limit: int) -> None:
    kind = type(value)
    if value is None:
        out += b"N"
    elif kind is float:
        out += _FLOAT(b"f", value)
    elif kind is bool:
        out += b"T" if value else b"F"
    elif kind is int and -(2**63) <= value < 2**63:
        out += _INTEGER(b"i", value)
    elif kind is int:
        _write_bytes(b"I", value.to_bytes(value.bit_length() // 8 + 1, "little", signed=True), out, limit)
    elif kind is str:
        _write_bytes(b"s", value.encode("utf-8", "surrogatepass"), out, limit)
    elif kind is bytes or (kind is memoryview and value.format == "B" and value.ndim == 1 and value.contiguous):
        _write_bytes(b"b", value, out, limit)
    elif depth >= MAX_DEPTH:
        raise UnsupportedError(f"a value that contains itself or has more than {MAX_DEPTH} levels")
    elif kind is dict:
        if describes_memory(value):
            raise UnsupportedError('a dict with the keys "typestr" and "data", which NumPy could take for a memory address')
        out += _COUNTED(b"d", len(value))
        for key, item in value.items():
            _write(key, out, depth + 1, limit)
            _write(item, out, depth + 1, limit)
    elif kind is not list or not _write_numbers(value, out):
        name, start = "", len(out)
        items: Collection[Any] = value
        if kind in _COLLECTIONS:
            out += _COUNTED(_COLLECTIONS[kind], len(items))
        else:
            name, items = ("same", out.objects[id(value)][:1]) if id(value) in out.objects else _parts(value, limit)
            out += _COUNTED(b"x", len(items)) + bytes([len(name)]) + name.encode()
        for item in items:
            _write(item, out, depth + 1, limit)
        if name == "object" and is_shared(kind):
            out.objects[id(value)] = start, value
    if len(out) > limit:
        raise OversizeError


def _write_bytes(tag: bytes, data: bytes | memoryview, out: bytearray, limit: int) -> None:
    if len(out) + len(data) > limit:
        raise OversizeError
    out += _COUNTED(tag, len(data))
    out += data


def _write_numbers(items: list[Any], out: bytearray) -> bool:
    """Writes a long list of floats or of small integers in one step, which is about ten times as fast."""
    kinds = set(map(type, items)) if len(items) > 8 else None
    if kinds not in ({float}, {int}):
        return False
    tag, code = (b"D", "d") if kinds == {float} else (b"Q", "q")
    try:
        out += struct.pack(f"<cI{len(items)}{code}", tag, len(items), *items)
    except struct.error:
        return False
    return True


def _datetime(value: datetime.datetime) -> Parts:
    zone = time_zone(value.tzinfo)
    # pytz records which of two equal wall times is meant in the zone, and the standard library records it in `fold`.
    if zone is not value.tzinfo:
        value = value.astimezone(zone)
    return "datetime", (value.date(), value.timetz())


def _defaultdict(value: collections.defaultdict[Any, Any]) -> Parts:
    factory = value.default_factory
    if factory is not None and factory not in DEFAULT_FACTORIES.values():
        raise UnsupportedError("a defaultdict with a factory of its own")
    return "defaultdict", (factory and factory.__name__, dict(value))


_PARTS: dict[type, Callable[[Any], Parts]] = {
    bytearray: lambda value: ("bytearray", (memoryview(value),)),
    complex: lambda value: ("complex", (value.real, value.imag)),
    range: lambda value: ("range", (value.start, value.stop, value.step)),
    slice: lambda value: ("slice", (value.start, value.stop, value.step)),
    FrozenDict: lambda value: ("frozendict", (dict(value),)),
    collections.OrderedDict: lambda value: ("OrderedDict", (dict(value),)),
    collections.Counter: lambda value: ("Counter", (dict(value),)),
    collections.defaultdict: _defaultdict,
    collections.deque: lambda value: ("deque", (list(value), value.maxlen)),
    datetime.date: lambda value: ("date", (value.year, value.month, value.day)),
    datetime.time: lambda value: ("time", (value.hour, value.minute, value.second, value.microsecond, time_zone(value.tzinfo), value.fold)),
    datetime.datetime: _datetime,
    datetime.timedelta: lambda value: ("timedelta", (value.days, value.seconds, value.microseconds)),
    datetime.timezone: lambda value: ("timezone", value.__getinitargs__()),
    decimal.Decimal: lambda value: ("Decimal", (str(value),)),
    fractions.Fraction: lambda value: ("Fraction", (value.numerator, value.denominator)),
    uuid.UUID: lambda value: ("UUID", (value.bytes,)),
    pathlib.PosixPath: lambda value: ("Path", (value.as_posix(),)),
    pathlib.WindowsPath: lambda value: ("Path", (value.as_posix(),)),
    pathlib.PurePosixPath: lambda value: ("PurePosixPath", (str(value),)),
    pathlib.PureWindowsPath: lambda value: ("PureWindowsPath", (str(value),)),
}


def _parts(value: Any, limit: int) -> Parts:
    kind = type(value)
    if kind in _PARTS:
        if getattr(value, "__dict__", None):
            raise UnsupportedError(f"an object of type {type_name(value)} with attributes of its own")
        return _PARTS[kind](value)
    if kind is Withheld:
        refuse(value)
    if isinstance(value, BaseException):
        if id(value) in (outer := _open_errors.get()):
            raise UnsupportedError("an exception that contains itself")
        token = _open_errors.set((*outer, id(value)))
        try:
            return _exception(value, limit)
        finally:
            _open_errors.reset(token)
    if isinstance(value, enum.Enum) and value.name in kind.__members__:
        return "enum", (class_name(kind), value.name)
    if isinstance(value, enum.Flag):
        return "flags", (class_name(kind), value.value)
    if kind.__bases__ == (tuple,) and hasattr(kind, "_fields") and not kind.__dictoffset__:
        return "namedtuple", (class_name(kind), value._fields, tuple(value))
    if type_name(value) == "zoneinfo.ZoneInfo" and value.key is not None:
        return "ZoneInfo", (value.key,)
    library = _LIBRARIES.get(str((value if kind is type else kind).__module__).partition(".")[0])
    if library and (parts := library(value)):
        return parts
    try:
        return "object", (class_name(kind), *object_parts(value, lambda base: is_own(base) or tracked_id(base) is not None))
    except UnsupportedError:
        for name, (module, attribute) in CONSTANTS.items():
            if getattr(sys.modules.get(module), attribute, None) is value:
                return "constant", (name,)
        raise


def class_name(kind: type) -> tuple[str, str, str | None]:
    """Module, name and id. The name may not be unique."""
    name = str(kind.__module__), kind.__qualname__, tracked_id(kind)
    named_classes[name] = None
    return name


def builtin_base(kind: type[BaseException]) -> type[BaseException]:
    """The nearest of Python's own exception classes."""
    bases: list[type[BaseException]] = [base for base in kind.__mro__ if issubclass(base, BaseException)]
    return next(base for base in bases if vars(builtins).get(base.__name__) == base)


def _exception(error: BaseException, limit: int) -> Parts:
    """Arguments and attributes that are not data are replaced by their `repr`, so that every exception can travel."""
    complete = True

    def as_data(value: object) -> object:
        nonlocal complete
        try:
            encode(value, limit // 4)
        except (UnsupportedError, OversizeError, RecursionError):
            complete = False
            return _text(repr, value)
        return value

    if type_name(error) == "pydantic_core._pydantic_core.ValidationError":
        invalid: Any = error
        problems = zip(json.loads(invalid.json(include_url=False, include_input=False)), invalid.errors(), strict=True)
        return "ValidationError", (invalid.title, [{**problem, "input": as_data(whole["input"])} for problem, whole in problems])
    base = builtin_base(type(error))
    # The built-in class knows the fields that are not in `args` and `__dict__`, such as the file name of an OSError.
    reduced: Any = base.__reduce__(error)
    state = {**vars(error), **slot_values(error), **(reduced[2] if len(reduced) > 2 and base is not AttributeError else {})}
    arguments = (error.message, list(error.exceptions)) if base.__name__.endswith("ExceptionGroup") else tuple(map(as_data, reduced[1]))  # type: ignore[attr-defined]
    # An exception among the attributes may refer back to this one.
    attributes = {str(name): as_data(_text(repr, value) if isinstance(value, BaseException) else value) for name, value in state.items()}
    classes = [class_name(kind) for kind in type(error).__mro__ if issubclass(kind, BaseException)]
    return "exception", (classes, arguments, attributes, _text(str, error), complete)


def _text(convert: Callable[[object], str], value: object) -> str:
    try:
        return convert(value)[:100_000]
    except Exception:
        return f"<{type_name(value)}>"
