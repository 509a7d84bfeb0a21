"""Rebuilds a result that a machine without trust has written (`corpgrid._worker.encode` describes the format).

No byte chooses a function to call or a module to import: a tag selects one of the builders of this package, which checks its parts.
Time and memory are proportional to the number of bytes. Decision 0070 has the argument, and its limits.
"""

from __future__ import annotations

import collections
import struct
from typing import Any

from .._console import printable
from .._errors import ResultError
from .._worker.encode import MAX_DEPTH
from .._worker.objects import describes_memory, is_shared
from . import arrow, classes, objects, scientific, standard
from .checks import Scope, exact, require, scope

_BUILDERS = {**standard.BUILDERS, **classes.BUILDERS, **objects.BUILDERS, **scientific.BUILDERS, **arrow.BUILDERS}
_COUNT = struct.Struct("<I").unpack_from
_INTEGER = struct.Struct("<q").unpack_from
_FLOAT = struct.Struct("<d").unpack_from
_CONSTANTS = {"N": None, "T": True, "F": False}
_MAX_EQUAL_HASHES = 256
_MAX_REPEATED_IN_ERRORS = 2**22


def decode(data: bytes) -> Any:
    """The value that `data` describes. Raises ResultError, and nothing else, if it is malformed or cannot be rebuilt here."""
    token = scope.set(Scope())
    try:
        value, end = _read(data, 0, 0, False)
        require(end == len(data), "bytes follow the value")
    except ResultError:
        raise
    except ImportError as error:
        raise ResultError("RESULT_NOT_DATA", f"The result needs the package {error.name}.", fix="Install it on the client.") from None
    except Exception as error:
        reason = "it ends early" if isinstance(error, struct.error) else str(error)[:200]
        raise malformed(reason) from None
    finally:
        scope.reset(token)
    return value


def malformed(reason: str) -> ResultError:
    """Hashes protect a result on its way, so the same call on the same worker would fail again."""
    fix = "Return plain data, and check that the workers have your versions of its classes. If plain data fails too, tell the grid's admin."
    return ResultError("RESULT_MALFORMED", f"The client cannot rebuild the result, or it is malformed: {reason!r}.", fix=fix)


def _read(data: bytes, at: int, depth: int, is_shown: bool) -> tuple[Any, int]:
    """`is_shown`: the value is part of an exception, so a traceback may write its text to the terminal."""
    require(at < len(data), "it ends early")
    tag = chr(data[at])
    if tag == "i":
        return _INTEGER(data, at + 1)[0], at + 9
    if tag == "f":
        return _FLOAT(data, at + 1)[0], at + 9
    if tag in _CONSTANTS:
        return _CONSTANTS[tag], at + 1
    (count,) = _COUNT(data, at + 1)
    at += 5
    require(count <= len(data) - at, "it ends early")
    if tag == "s":
        text = data[at : at + count].decode("utf-8", "surrogatepass")
        return printable(text) if is_shown else text, at + count
    if tag == "b":
        return data[at : at + count], at + count
    if tag == "I":
        return int.from_bytes(data[at : at + count], "little", signed=True), at + count
    if tag in "DQ":
        return list(struct.unpack_from(f"<{count}{tag.lower()}", data, at)), at + 8 * count
    require(tag in "ltSZdx", "a tag is unknown")
    require(depth < MAX_DEPTH, "it has too many levels")
    name, start = "", at - 5
    if tag == "x":
        end = at + 1 + data[at]
        name, at = data[at + 1 : end].decode(), end
        require(name in _BUILDERS, "a kind of value is unknown")
    items, known = [], scope.get()
    repeated = known.repeated
    for _ in range(2 * count if tag == "d" else count):
        item, at = _read(data, at, depth + 1, is_shown or name in ("exception", "ValidationError"))
        items.append(item)
    if name == "same" and not _count_reference(known, items[0], is_shown):
        return "<a repeated object>", at
    try:
        value: Any = _BUILDERS[name](*items) if tag == "x" else _collection(tag, items)
    except (ResultError, ImportError):
        if not is_shown:
            raise
        # The exception must arrive, so that it can be caught by its class.
        value = f"<{name} that the client cannot rebuild>"
        known.objects[start], known.sizes[start] = value, len(value)
        return value, at
    if name == "object" and is_shared(type(value)):
        known.objects[start], known.sizes[start] = value, min(at - start + known.repeated - repeated, 2**40)
    if is_shown and name == "numpy.array" and value.dtype.kind == "U":
        value.flat = [printable(text) for text in value.ravel().tolist()]
    return value, at


def _count_reference(known: Scope, position: Any, is_shown: bool) -> bool:
    """Whether the reference may stay. A traceback prints an object once for each, so a chain of them has a text of exponential size."""
    size = known.sizes[exact(position, int)]
    if is_shown:
        if known.repeated_in_errors + size > _MAX_REPEATED_IN_ERRORS:
            return False
        known.repeated_in_errors += size
    known.repeated += size
    return True


def _collection(tag: str, items: list[Any]) -> object:
    if tag == "l":
        return items
    if tag == "t":
        return tuple(items)
    keys = items[::2] if tag == "d" else items
    # The hashes of numbers are predictable, and many equal ones take quadratic time to insert.
    if len(keys) > _MAX_EQUAL_HASHES:
        require(max(collections.Counter(map(hash, keys)).values()) <= _MAX_EQUAL_HASHES, "too many keys have the same hash")
    if tag == "d":
        value = dict(zip(keys, items[1::2], strict=True))
        require(not describes_memory(value), "a dict describes memory")
        return value
    return set(keys) if tag == "S" else frozenset(keys)
