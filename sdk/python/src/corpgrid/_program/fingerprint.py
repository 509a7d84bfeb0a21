"""Tells whether a value has changed, without keeping a copy of it."""

from __future__ import annotations

import functools
import hashlib
import os
import pickle
import sys
import types
import weakref
from collections.abc import Callable
from typing import Any

_DATA_PACKAGES = frozenset(
    {"collections", "datetime", "decimal", "fractions", "pathlib", "random", "argparse", "configparser", "array"}
    | {"numpy", "pandas", "polars", "pyarrow", "scipy", "sklearn", "omegaconf", "ml_collections"}
)
"""Their objects are compared by content, like those of the user's classes. Pickling any other object may be slow or have effects."""
_MAX_BYTES = 256 * 2**20
"""A larger value counts by its identity. It may be a mapped file."""
_LIBRARY = os.path.dirname(os.__file__) + os.sep
_CLIENT = os.path.dirname(os.path.dirname(__file__)) + os.sep


def is_user_file(file: object) -> bool:
    is_source = type(file) is str and file.endswith(".py")
    return is_source and not (str(file).startswith((_LIBRARY, _CLIENT)) or "site-packages" in str(file) or "dist-packages" in str(file))


def namespace_of(module: object) -> dict[str, Any]:
    try:
        # Any ordinary access would load a lazy module.
        return object.__getattribute__(module, "__dict__")  # type: ignore[no-any-return]
    except AttributeError:
        return {}


def is_user_class(kind: type) -> bool:
    module = vars(kind).get("__module__")
    return module == "__main__" or (type(module) is str and is_user_file(namespace_of(sys.modules.get(module)).get("__file__")))


class Fingerprint:
    def __init__(self, value: object) -> None:
        self.id = id(value)
        self._hash, self._size = hashlib.sha256(), 0
        self._identified: list[Callable[[], object]] = []
        """The objects that count by their address, which another object can get once they are freed."""
        try:
            _Pickler(self).dump(value)
        except Exception:
            self._hash = hashlib.sha256(b"%d" % self.identify(value))
        self.digest = self._hash.digest()
        del self._hash

    def write(self, data: Any) -> None:
        view = data if type(data) is bytes else pickle.PickleBuffer(data).raw()
        self._size += len(view)
        if self._size > _MAX_BYTES:
            raise OverflowError
        self._hash.update(view)

    def identify(self, value: object) -> int:
        try:
            self._identified.append(weakref.ref(value))
        except TypeError:
            self._identified.append(functools.partial(tuple, [value]))
        return id(value)

    def matches(self, later: Fingerprint) -> bool:
        return self.digest == later.digest and all(reference() is not None for reference in self._identified)


class _Pickler(pickle.Pickler):
    def __init__(self, fingerprint: Fingerprint) -> None:
        super().__init__(fingerprint, 5)
        self._fingerprint = fingerprint

    def reducer_override(self, value: Any) -> Any:
        kind = type(value)
        is_data = str(kind.__module__).partition(".")[0] in _DATA_PACKAGES or kind.__name__ in (
            "SimpleNamespace",
            "complex",
            "range",
            "slice",
            "partial",
        )
        if kind.__name__ in ("ndarray", "memmap") and is_data and value.nbytes > _MAX_BYTES:
            raise OverflowError
        if value is int or ((is_data or issubclass(kind, dict | list) or is_user_class(kind)) and not issubclass(kind, type)):
            return NotImplemented
        if kind in (types.MethodType, types.BuiltinFunctionType):
            return int, (value.__qualname__, value.__self__)  # Each access to a method creates a new object.
        return int, (self._fingerprint.identify(value),)
