"""Tells whether a value has changed, without keeping a copy of it."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import os
import pickle
import types
import weakref
import zlib
from collections.abc import Callable
from typing import Any

from .._worker.module_values import is_data, is_memmap, large_mapping_of


class Fingerprint:
    def __init__(self, value: object, is_deep: bool = False) -> None:
        """`is_deep`: the objects of all libraries count by their content, as far as they can be pickled."""
        self.id = id(value)
        self.is_data = True
        """It holds no generator of random numbers, and no object that counts by its address other than classes, functions and modules."""
        self.size = 0
        self._hash = hashlib.sha256()
        self._identified: list[Callable[[], object]] = []
        """The objects that count by their address, which another object can get once they are freed."""
        try:
            _Pickler(self, is_deep).dump(value)
        except Exception:
            self.is_data = False
            self._hash = hashlib.sha256(b"%d" % self.identify(value))
        self.digest = self._hash.digest()
        del self._hash

    def write(self, data: Any) -> None:
        data = data if type(data) is bytes else pickle.PickleBuffer(data).raw()
        self.size += len(data)
        # A checksum of a large array takes a fraction of the time.
        self._hash.update(data if len(data) < 2**20 else b"%d %d" % (len(data), zlib.crc32(data)))

    def identify(self, value: object) -> int:
        try:
            self._identified.append(weakref.ref(value))
        except TypeError:
            self._identified.append(functools.partial(tuple, [value]))
        return id(value)

    def matches(self, later: Fingerprint) -> bool:
        return self.digest == later.digest and all(reference() is not None for reference in self._identified)


class _Pickler(pickle.Pickler):
    def __init__(self, fingerprint: Fingerprint, is_deep: bool) -> None:
        super().__init__(fingerprint, 5)
        self._fingerprint = fingerprint
        self._is_deep = is_deep

    def reducer_override(self, value: Any) -> Any:
        is_named = issubclass(type(value), type | types.FunctionType | types.BuiltinFunctionType | types.ModuleType)
        self._fingerprint.is_data &= is_named or (is_data(value) and "random" not in type(value).__module__ and not is_memmap(value))
        if (mapping := large_mapping_of(value)) is not None:
            self._fingerprint.is_data = False
            return int, (self._fingerprint.identify(mapping), value.shape, os.stat(mapping.filename).st_mtime_ns)
        if is_memmap(value):
            return int, (value.__array__(),)
        if value is int or is_data(value):
            return NotImplemented
        if type(value) in (types.MethodType, types.BuiltinFunctionType):
            return int, (value.__qualname__, value.__self__)  # Each access to a method creates a new object.
        if self._is_deep and not isinstance(value, type | types.FunctionType):
            with contextlib.suppress(Exception):
                if type(reduced := value.__reduce_ex__(5)) is tuple:
                    return int, (type(value), *reduced[1:3], *(list(items or ()) for items in reduced[3:5]))
        return int, (self._fingerprint.identify(value),)
