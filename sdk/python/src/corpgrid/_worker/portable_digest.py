"""Digests of data that are the same in every process and on every machine."""

import contextlib
import enum
import hashlib
import itertools
import marshal
import operator
import os
import pathlib
import pickle
import re
import types
from collections.abc import Collection
from typing import Any

from .module_values import ATOMS, FrozenDict, is_data, is_memmap, is_user_class, large_mapping_of
from .remarks import is_generator

_DEPTH = 12
"""It also ends cycles, in a way that does not depend on the order of a set."""
_MANY_ROWS = 10_000
_SEPARATOR = re.compile(r"[/\\]")
_FOLDERS = re.compile(r"""(?<![\w./\\])(?:[A-Za-z]:)?[/\\](?:[^\n"]*[/\\])?""")


class PortableDigests:
    """For the values of the module in this file. Objects that are no data, such as functions, locks and generators, do not count."""

    def __init__(self, file: str) -> None:
        self._local_names = {*pathlib.Path(file).absolute().parts, os.path.basename(os.getcwd())}
        self._known: dict[tuple[int, int], tuple[object, bytes]] = {}

    def of(self, value: Any, depth: int = _DEPTH) -> bytes:
        if type(value) in ATOMS:
            return marshal.dumps(self._without_folders(value) if type(value) is str else value, 2)
        if (known := self._known.get((id(value), depth))) is None:
            digest = hashlib.sha256()
            with contextlib.suppress(Exception):
                digest.update(self._content_of(value, depth - 1) if depth else b"")
            known = self._known[id(value), depth] = value, digest.digest()[:8]
        return known[1]

    def _without_folders(self, text: str) -> str:
        """Of an absolute path, only a last name that is not one of the project's folders is the same everywhere."""
        if not _SEPARATOR.search(text):
            return text
        rest, count = _FOLDERS.subn("", text)
        return "" if count and rest in self._local_names else rest

    def _content_of(self, value: Any, depth: int) -> Any:
        kind = type(value)
        if kind is pickle.PickleBuffer or kind is bytearray:
            return value if kind is bytearray else value.raw()
        if issubclass(kind, dict | FrozenDict | types.MappingProxyType):
            return b"".join(
                sorted(map(operator.add, self._each_of(value.keys(), depth), self._each_of(value.values(), depth), strict=True))
            )
        if issubclass(kind, set | frozenset):
            return b"".join(sorted(self._each_of(value, depth)))
        return b"".join(self._each_of(value if issubclass(kind, list | tuple) else _parts_of(value), depth))

    def _each_of(self, items: Collection[Any], depth: int) -> list[bytes]:
        kinds = set(map(type, items))
        # Only to save time in large tables.
        if kinds.issubset(ATOMS) and (str not in kinds or (len(kinds) == 1 and not _SEPARATOR.search("".join(items)))):
            return list(map(marshal.dumps, items, itertools.repeat(2)))
        # The rows of a long table are compared exactly, with their paths and their order.
        if len(items) >= _MANY_ROWS and kinds.issubset((dict, list, tuple)):
            with contextlib.suppress(ValueError):
                return list(map(marshal.dumps, items, itertools.repeat(2)))
        return [self.of(item, depth) for item in items]


def _parts_of(value: Any) -> list[object]:
    kind = type(value)
    if issubclass(kind, pathlib.PurePath):
        return [value.as_posix()]
    if kind is re.Pattern:
        return [value.pattern]
    if issubclass(kind, enum.EnumMeta):
        return [{name: member.value for name, member in value.__members__.items()}] if is_user_class(value) else []
    if large_mapping_of(value) is not None:
        return [value.shape, value.dtype]
    if is_memmap(value):
        return [value.__array__()]
    if not is_data(value) or is_generator(value) or hasattr(kind, "parse_args"):
        return []
    reduced = value.__reduce_ex__(5)
    return [] if type(reduced) is str else [*reduced[1:3], *(list(each or ()) for each in reduced[3:5])]
