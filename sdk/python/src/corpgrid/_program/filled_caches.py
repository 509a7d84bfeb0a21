"""Decides which entries of the program's cached functions travel with its calls.

Data travels. A worker computes anything else again, such as a model for its own device, unless the program may have changed a global that
the function reads. The entries then travel too, or the function raises.
"""

import contextlib
import enum
import os
import pickle
import sys
import tempfile
import types
from collections.abc import Collection, Iterator, Sequence
from typing import Any, NamedTuple

from .._errors import UnpicklableError
from .._pickler import names_in, sent_globals, texts_in
from .._pickling import pickle_whole
from .._worker.cache_entries import CachedFunction, Entry, GlobalName, caches_in, entries_of
from .._worker.messages import FilledCache
from .._worker.module_values import ATOMS, Key, is_user_class, is_user_file, namespace_of
from .._worker.sources import reassigned_in
from .._worker.withheld import Refusal
from .fingerprint import Fingerprint
from .imports import Imported, main_sources
from .secrets import holds_secret, is_secret_source
from .top import MAX_COPY, Top, is_device


class _Decision(NamedTuple):
    marks: object
    sent: Fingerprint | None
    data: bytes | None


class FilledCaches:
    def __init__(self, top: Top | None) -> None:
        self._top = top
        self._own: Sequence[Imported] = ()
        self._changed: frozenset[str] = frozenset()
        self._found: list[tuple[str, Key, Any, Fingerprint | None]] = []
        self._decisions: dict[Any, _Decision] = {}
        self._reached: dict[Any, set[str]] = {}

    def find(self, own: Sequence[Imported], changed: Collection[str]) -> None:
        """Of the script, only those that calls have needed. `changed` are the names of the modules' changed variables."""
        self._own, self._changed, self._reached = own, frozenset(changed), {}
        script = namespace_of(sys.modules.get("__main__"))
        names = sorted(name for module, name in list(sent_globals) if module == "__main__")
        self._found = [("__main__", *found, None) for name in names for found in caches_in(script.get(name), "__main__", (name,))]
        self._found += [(record.name, path, cache, entries) for record in own for path, (cache, entries) in record.caches.items()]
        self._decisions = {cache: self._decisions[cache] for _, _, cache, _ in self._found if cache in self._decisions}

    def current(self) -> list[FilledCache]:
        found = [(module, path, self._pickled(cache, at_import)) for module, path, cache, at_import in self._found]
        return [FilledCache(module, path, data) for module, path, data in found if data is not None]

    def _pickled(self, cache: Any, at_import: Fingerprint | None) -> bytes | None:
        """None if the worker keeps its own entries."""
        entries = entries_of(cache)
        changed = self._changed_source(cache) if entries else None
        marks = changed, len(sent_globals), cache.cache_info().misses, sum(id(result) for *_, result in entries)
        known = self._decisions.get(cache)
        if known is None or known.marks != marks or (known.sent and not known.sent.matches(Fingerprint(entries))):
            now = Fingerprint(entries)
            changed = None if self._top and self._top.has_left(cache, now) else changed
            data = None if at_import and at_import.matches(now) else self._decide(cache, entries, changed)
            known = self._decisions[cache] = _Decision(marks, now if now.size < MAX_COPY else None, data)
        return known.data

    def _decide(self, cache: Any, entries: list[Entry], changed: str | None) -> bytes | None:
        name, entries = cache.__qualname__, [*self._addressable(entries)]
        if not entries:
            return pickle.dumps([], 5)
        words, namespaces = self._words_of(cache), self._namespaces()
        values = [*(word[1:] for word in words if word[0] == "'"), *(each.get(word) for each in namespaces for word in words)]
        has_device = any(map(is_device, values)) or "cuda" in words
        if changed is None and (has_device or not Fingerprint([result for *_, result in entries]).is_data):
            return None
        if not has_device and not any(map(is_secret_source, words)) and Fingerprint(entries, is_deep=True).size < MAX_COPY:
            with contextlib.suppress(UnpicklableError):
                data = pickle_whole(entries, "it", self._top)
                folders = (os.getcwd(), os.path.expanduser("~"), tempfile.gettempdir() + os.sep)
                is_local = changed is None and any(len(each) > 1 and os.fsencode(each) in data for each in folders)
                if not (is_local or holds_secret(name.rpartition(".")[2], data)):
                    return data
        if changed is None:
            return None
        message = f"The cache of {name} cannot be sent to the worker, and your program may have changed {changed} since it filled it."
        return pickle.dumps(Refusal(message, f"Call {name}.cache_clear() before you submit calls."), 5)

    def _namespaces(self) -> list[dict[str, Any]]:
        return [namespace_of(each) for each in (sys.modules.get("__main__"), *(record.module for record in self._own))]

    def _addressable(self, entries: list[Entry]) -> Iterator[Entry]:
        """A call can have an argument that equals only itself only if it is a global."""
        modules = [(str(each.get("__name__")), each) for each in self._namespaces()]
        names: dict[int, GlobalName] = {}
        for given, kwargs, result in entries:
            if not names and any(map(_equals_only_itself, given)):
                names = {id(value): GlobalName(module, name) for module, each in modules for name, value in list(each.items())}
            args = tuple(names.get(id(each), each) if _equals_only_itself(each) else each for each in given)
            if not any(map(_equals_only_itself, (*args, *kwargs.values()))):
                yield args, kwargs, result

    def _words_of(self, cache: Any) -> set[str]:
        """The names, and the texts after a quote, in its code and in the user's code that has one of these names."""
        if cache not in self._reached:
            words, namespaces = set[str](), self._namespaces()
            for value in (waiting := [cache]):
                for code in _codes_in(value):
                    waiting += [each[name] for name in names_in(code) - words for each in namespaces if name in each]
                    words.update(names_in(code), (f"'{text}" for text in texts_in(code)))
            self._reached[cache] = words
        return self._reached[cache]

    def _changed_source(self, cache: Any) -> str | None:
        words, script = self._words_of(cache), namespace_of(sys.modules.get("__main__"))
        of_script = words & script.keys() & reassigned_in(tuple(main_sources())) if cache.__module__ == "__main__" else set()
        of_script = {name for name in of_script if not self._top or self._top.has_changed(name, script[name])}
        return min(of_script | (words & self._changed), default=None)


def _equals_only_itself(value: object) -> bool:
    return type(value) not in ATOMS and type(value).__eq__ is object.__eq__ and not isinstance(value, type | types.FunctionType | enum.Enum)


def _codes_in(value: Any, depth: int = 4) -> Iterator[types.CodeType]:
    kind = type(value)
    parts: list[object] = []
    if kind is types.FunctionType:
        yield from [value.__code__] if value.__module__ == "__main__" or is_user_file(value.__code__.co_filename) else []
        parts = [cell.cell_contents for cell in value.__closure__ or () if cell != types.CellType()]
    elif kind in (CachedFunction, staticmethod, classmethod, property):
        parts = [value.fget if kind is property else value.__wrapped__]
    else:
        classes = (value if issubclass(kind, type) else kind).__mro__
        parts = [part for each in filter(is_user_class, classes) for part in vars(each).values()]
    for part in parts if depth else ():
        yield from _codes_in(part, depth - 1)
