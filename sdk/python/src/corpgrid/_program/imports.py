"""Records the source and the variables of each of the user's modules when its import ends (decision 0072)."""

from __future__ import annotations

import contextlib
import os
import re
import sys
import types
from collections.abc import Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from typing import Any

from .._worker.language import is_lazy
from .._worker.module_values import Key, is_user_file, namespace_of, variables_of
from .fingerprint import Fingerprint

records: dict[str, Imported] = {}
"""By the name of the module."""


class Imported:
    def __init__(self, name: str, module: object, is_exact: bool) -> None:
        self.name = name
        self.module = module
        self.file = os.path.abspath(namespace_of(module)["__file__"])
        self.is_exact = is_exact
        """False if the module was found later, so that it or its file may have been changed before."""
        self.is_checked = False
        """Its functions were compared with the source, or need not be."""
        self.baseline: dict[Key, Fingerprint] = {}
        self.saw: set[tuple[str, Key]] = set()
        """The variables of other modules that it mentions, and that had been changed before its import ended."""
        self._lazy: dict[Key, Any] = {}
        self.read_source()

    def read_source(self) -> None:
        self.modified = os.stat(self.file).st_mtime
        with open(self.file, "rb") as file:
            self.source = file.read()
        self.words = frozenset(re.findall(r"\w+", self.source.decode(errors="replace")))

    def variables(self) -> Iterator[tuple[Key, Any]]:
        for key, value in variables_of(self.module):
            if is_lazy(value):
                self._lazy[key] = value
            elif (not issubclass(type(value), types.ModuleType) or key in self.baseline) and not self._is_resolved(key, value):
                yield key, value

    def _is_resolved(self, key: Key, value: object) -> bool:
        """The first use of a lazy import assigns the variable, which is no change."""
        with contextlib.suppress(Exception):
            return key in self._lazy and self._lazy[key].resolve() is value
        return False

    def is_changed(self, key: Key, now: Fingerprint) -> bool:
        return key not in self.baseline or not self.baseline[key].matches(now)

    def is_filled_lazily(self, key: Key) -> bool:
        """Whether it was None, and a function of the module assigns it. A worker then makes its own connection or model."""
        was_none = key in self.baseline and self.baseline[key].id == id(None)
        return was_none and bool(re.search(rb"\bglobal [\w, ]*\b%s\b" % key[0].encode(), self.source))

    def take_baseline(self) -> Imported:
        self.baseline = {key: Fingerprint(value) for key, value in self.variables()}
        return self


def _finish(record: Imported) -> None:
    earlier = records.get(record.name)
    is_reload = earlier is not None and earlier.module is record.module
    # Python takes a cached file for current if the source was edited within a second and has kept its size.
    record.is_checked = earlier is None
    records[record.name] = record.take_baseline()
    for other in [each for each in list(records.values()) if each is not record]:
        if other.name.rpartition(".")[2] in record.words:
            mentioned = ((key, value) for key, value in other.variables() if key[-1] in record.words)
            record.saw.update((other.name, key) for key, value in mentioned if other.is_changed(key, Fingerprint(value)))
        if earlier is not None and earlier.source != record.source and record.name.rpartition(".")[2] in other.words:
            # What `from module import name` gave to the other module is no longer what a new import would give.
            for key in earlier.baseline.keys() & other.baseline.keys() & record.baseline.keys():
                if other.baseline[key].digest == earlier.baseline[key].digest != record.baseline[key].digest:
                    del other.baseline[key]
    if earlier is not None and is_reload and b"import *" not in record.source:
        # A reload keeps the variables that the program has added.
        for key in [key for key in record.baseline if key[0] not in record.words and key not in earlier.baseline]:
            del record.baseline[key]


class _RecordingLoader(SourceFileLoader):
    def exec_module(self, module: types.ModuleType) -> None:
        record = None
        with contextlib.suppress(OSError, KeyError):
            record = Imported(module.__name__, module, is_exact=True)
        super().exec_module(module)
        if record is not None:
            # The import must not fail because of this. Without a record, the module is treated like one that was imported earlier.
            with contextlib.suppress(Exception):
                _finish(record)


class _Finder:
    def find_spec(self, name: str, path: Sequence[str] | None = None, target: types.ModuleType | None = None) -> ModuleSpec | None:
        for finder in sys.meta_path[sys.meta_path.index(self) + 1 :]:
            if hasattr(finder, "find_spec") and (spec := finder.find_spec(name, path, target)) is not None:
                if type(spec.loader) is SourceFileLoader and is_user_file(spec.origin):
                    spec.loader = _RecordingLoader(spec.loader.name, spec.loader.path)
                return spec
        return None


def is_plainly_loaded(record: Imported) -> bool:
    """Other loaders, such as that of pytest, change the code."""
    return type(namespace_of(record.module).get("__loader__")) in (SourceFileLoader, _RecordingLoader)


def record_of(name: str) -> Imported | None:
    """None unless the module is loaded, and is the user's."""
    module = sys.modules.get(name)
    if (record := records.get(name)) is not None and record.module is module:
        return record
    namespace = namespace_of(module)
    if not is_user_file(namespace.get("__file__")) or getattr(namespace.get("__spec__"), "_initializing", False):
        return None
    with contextlib.suppress(OSError):
        records[name] = Imported(name, module, is_exact=False).take_baseline()
        return records[name]
    return None


def loaded_sources() -> dict[str, bytes]:
    """By the absolute path of the file, which may have been edited since."""
    return {record.file: record.source for record in list(records.values()) if sys.modules.get(record.name) is record.module}


def watch() -> None:
    for name in sys.modules.keys() - {"__main__", "__mp_main__"}:
        record_of(name)
    finders: list[Any] = sys.meta_path
    finders.insert(finders.index(PathFinder) if PathFinder in finders else len(finders), _Finder())
