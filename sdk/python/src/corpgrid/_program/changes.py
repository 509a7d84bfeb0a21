"""Finds what the program has changed since it imported its modules, as the `Settings` that travel with its calls."""

import functools
import gc
import itertools
import logging
import operator
import os
import pickle
import sys
import threading
import types
import warnings
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import Any

import cloudpickle

from .._errors import NotReproducibleError, UnpicklableError
from .._pickling import pickle_whole
from .._worker.libraries import LIBRARIES, read_libraries
from .._worker.messages import Change, Settings, State, portable_filter
from .._worker.module_values import ATOMS, Key, can_be_refilled, is_data, is_dispatcher, is_user_class, namespace_of
from .._worker.withheld import SECRET_FIX, Withheld
from . import process
from .earlier import autoreloader, catch_up
from .fingerprint import Fingerprint
from .imports import Imported, record_of, records
from .secrets import holds_secret, is_secret_file
from .top import Top

_MAX_VALUE_BYTES = 16 * 2**20
_WATCHED_ITEMS = 1000
"""A value with more parts is compared by its fingerprint, which then takes less memory and time."""
_BORDER = [object()]
_level_of = operator.attrgetter("level")


class Changes:
    """`is_unchanged` is for every call. It compares identities where that suffices, and tells whether `settings` is needed."""

    def __init__(self, given: Collection[str], top: Top | None = None) -> None:
        """`given` are the environment variables of the job."""
        self._given = given
        self._top = top
        self.variables = process.variables(given)
        """As they were at the first call."""
        self._environment: tuple[object, list[tuple[str, str | bool]]] = _environment(), []
        self._sent: dict[str, bytes] = {}
        self._known: set[str] = set()
        self._pickles: dict[tuple[str, Key], tuple[Fingerprint, bytes | None]] = {}
        self._hashed: list[tuple[object, Fingerprint]] = []
        self._thread = threading.current_thread()
        self._libraries = read_libraries()
        self._pickled_libraries: tuple[object, list[tuple[str, bytes]]] = None, []
        self._watch([])

    def note_sent(self, files: Mapping[str, Path]) -> None:
        """The workers have just been given these files."""
        modules = {path.removesuffix(".py").removesuffix("/__init__").replace("/", "."): path for path in files if path.endswith(".py")}
        loaded = {name: record_of(name) for name in modules}
        self._sent = {name: record.source if record else files[modules[name]].read_bytes() for name, record in loaded.items()}
        self._known = set(records)

    def is_unchanged(self) -> bool:
        is_same = _are_identical(self._held(), self._items) and self._marks() == self._last_marks
        return is_same and all(before.matches(Fingerprint(value)) for value, before in self._hashed)

    def settings(self) -> tuple[Settings, bool]:
        """Also returns whether the program has loaded other code than the workers have."""
        # The workers get a module that was imported later as soon as a call needs it.
        names = {*self._sent, *(name for name in records.keys() - self._known if not is_secret_file(name.replace(".", "/")))}
        own = [record for name in sorted(names - cloudpickle.list_registry_pickle_by_value()) if (record := record_of(name))]
        own = [*map(self._top.at_guard, own)] if self._top else own
        if lost := next((each.name for each in own if not catch_up(each)), None):
            message = f"The file of {lost} has been edited since its import, so workers cannot get the code that is loaded."
            raise NotReproducibleError("NOT_SENT", message, fix="Reload the module, or import corpgrid before it.")
        # First, because the program's thread may change a variable while another one examines it.
        opaque = self._watch(own)
        self._hashed = []
        changes = [change for record in self._watched for change in self._changes_of(record, opaque)]
        # A module that copied a variable before it was changed must do so on the workers too.
        first = [each.name for each in own if any(key[-1] in each.words and (module, key) not in each.saw for module, key, *_ in changes)]
        state = State(changes, self._changed_libraries(), self._changed_variables(), self._arguments)
        settings = Settings(
            state, first, process.logger_settings(), logging.root.manager.disable, [*map(portable_filter, warnings.filters)]
        )
        edited = {record.name: record.source for record in own if self._sent.get(record.name, record.source) != record.source}
        self._sent.update(edited)
        return settings, bool(edited)

    def _changed_variables(self) -> list[tuple[str, str | bool]]:
        if self._environment[0] != (environment := _environment()):
            now = dict.fromkeys(self.variables, False) | process.variables(self._given)
            self._environment = environment, sorted(now.items() - self.variables.items())
        return self._environment[1]

    def _changed_libraries(self) -> list[tuple[str, bytes]]:
        if self._pickled_libraries[0] != self._libraries:
            pickles = []
            for name, values in self._libraries.items():
                library = LIBRARIES[name]
                base = {**library.defaults(sys.modules[library.module]), **(self._top.libraries.get(name, {}) if self._top else {})}
                if changed := {key: value for key, value in values.items() if base.get(key, value) != value}:
                    pickles.append((name, pickle_whole(changed, f"the settings of {name}", self._top)))
            self._pickled_libraries = self._libraries, pickles
        return self._pickled_libraries[1]

    def _variables_of(self, record: Imported) -> dict[Key, Any]:
        """Of the script, only the parts of its unchanged classes and functions, because its globals travel with the calls."""
        variables = dict(record.variables())
        if self._top and record is self._top.script:
            return {key: each for key, each in variables.items() if len(key) > 1 and self._top.ids.get(key[0]) == id(variables[key[:1]])}
        return variables

    def _changes_of(self, record: Imported, opaque: set[int]) -> Iterable[Change]:
        variables, namespace = self._variables_of(record), namespace_of(record.module)

        def has_owner(key: Key) -> bool:
            if len(key) == 1:
                return record.name != "__main__"
            return key[:1] in record.baseline and record.baseline[key[:1]].id == id(namespace.get(key[0]))

        for key, value in variables.items():
            now = Fingerprint(value)
            if id(value) in opaque:
                opaque.remove(id(value))
                self._hashed.append((value, now))
            if record.is_changed(key, now) and has_owner(key):
                known = self._pickles.get((record.name, key))
                if known is None or not known[0].matches(now):
                    known = self._pickles[record.name, key] = now, _pickled(record, key, value, self._top)
                if known[1] is not None:
                    yield Change(record.name, key, known[1], key in record.baseline and record.baseline[key].id == id(value))
        yield from (Change(record.name, key, None, False) for key in record.baseline if key not in variables and has_owner(key))

    def _watch(self, own: list[Imported]) -> set[int]:
        """Notes what the namespaces and their containers hold. Returns the ids of the values in which that does not show every change."""
        self._watched = [*own, *([self._top.script] if self._top else [])]
        self._names = [record.name for record in own]
        self._loggers = process.loggers()
        script = namespace_of(self._top and self._top.script.module)
        definitions = [each for each in list(script.values()) if issubclass(type(each), type | types.FunctionType)]
        values = [value for record in self._watched for value in self._variables_of(record).values()]
        holders = {id(value): _holders_in(value) for value in values}
        self._holders: list[Any] = [namespace_of(record.module) for record in own]
        self._holders += [each for found in (*holders.values(), *map(_holders_of_parts, definitions + values)) for each in found or ()]
        self._dicts = [each for each in self._holders if type(each) is dict]
        # Otherwise an item could move from the end of one container to the start of the next.
        self._holders = [each for holder in self._holders for each in (holder, _BORDER)]
        self._items = self._held()
        self._last_marks = self._marks()
        self._arguments = process.arguments()
        return {key for key, found in holders.items() if found is None}

    def _held(self) -> list[object]:
        """The garbage collector leaves out keys that are strings."""
        return [*gc.get_referents(*self._holders), *itertools.chain.from_iterable(self._dicts)]

    def _marks(self) -> tuple[object, ...]:
        reloader, manager = autoreloader(), logging.root.manager
        reloads = reloader and [*map(reloader.modules_mtimes.get, self._names)]
        levels = [*map(_level_of, self._loggers)]
        logs = len(manager.loggerDict), manager.disable, levels, [*logging.root.handlers]
        # Most of these are per thread. Those of the first one to submit count, because joblib submits later calls from other threads.
        if threading.current_thread() is self._thread:
            self._libraries = read_libraries()
        return len(sys.modules), logs, [*warnings.filters], self._libraries, reloads, _environment(), [*sys.argv]


def _environment() -> object:
    """Without decoding, which takes most of the time."""
    return dict(getattr(os.environ, "_data", os.environ))


def _are_identical(some: list[object], others: list[object]) -> bool:
    return len(some) == len(others) and all(map(operator.is_, some, others))


def _holders_in(value: object) -> list[object] | None:
    """The containers and plain objects in a value. None if it is large, or has a part that changes in other ways, such as an array."""
    found: dict[int, object] = {}
    for each in (parts := [value]):
        kind = type(each)
        if kind in ATOMS or id(each) in found:
            continue
        if kind in (dict, list, set, tuple, frozenset):
            if len(parts) + len(each) > _WATCHED_ITEMS:  # type: ignore[arg-type]
                return None
            parts += [*each, *each.values()] if type(each) is dict else each  # type: ignore[arg-type]
            found[id(each)] = each
        elif (kind is types.SimpleNamespace or is_user_class(kind)) and can_be_refilled(each):
            parts.append(namespace_of(each))
            found[id(each)] = each
        elif kind in (types.MethodType, types.BuiltinFunctionType):
            parts.append(each.__self__)  # type: ignore[attr-defined]
        elif kind is bytearray or is_data(each):
            return None
    return [*found.values()]


def _holders_of_parts(value: Any) -> list[object]:
    """Of a class or a function. Its parts are variables themselves."""
    if issubclass(type(value), type):
        members = vars(value) if is_user_class(value) else {}
        registries = [each.dispatcher.registry for each in list(members.values()) if type(each) is functools.singledispatchmethod]
        return gc.get_referents(members, *registries) if members else []
    if is_dispatcher(value):
        return gc.get_referents(value.registry)
    return [value, vars(value), value.__kwdefaults__, *(value.__closure__ or ())] if type(value) is types.FunctionType else []


class _Refusal:
    def __init__(self, name: str, why: str, fix: str) -> None:
        self._parts = f"Your change of {name} was not sent to the worker, because {why}.", fix

    def __reduce__(self) -> tuple[Any, ...]:
        return Withheld, self._parts


def _pickled(record: Imported, key: Key, value: Any, top: Top | None) -> bytes | None:
    """The pickle of the value, or of a stand-in that raises. None if the worker keeps its own."""
    module = record.name

    def refusal(why: str, fix: str = "Pass it as an argument, or set it in an initializer.") -> bytes:
        return pickle.dumps(_Refusal(".".join((module, *key)), why, fix), 5)

    inner = value.__func__ if type(value) in (staticmethod, classmethod) else value
    if callable(inner) and (getattr(inner, "__module__", None), getattr(inner, "__qualname__", None)) == (module, ".".join(key)):
        # It would be pickled by its name, under which the workers have the original.
        if type(value) is not types.FunctionType:
            return refusal("it has replaced a definition of the same name")
        copy = types.FunctionType(value.__code__, value.__globals__, value.__name__, value.__defaults__, value.__closure__)
        copy.__kwdefaults__ = value.__kwdefaults__
        value = functools.update_wrapper(copy, value)
        del value.__wrapped__
    try:
        data = pickle_whole(value, "it", top)
    except UnpicklableError as error:
        return None if record.is_filled_lazily(key) else refusal(f"it cannot be pickled ({error.__cause__})", "Set it in an initializer.")
    if len(data) > _MAX_VALUE_BYTES and module != "__main__":
        return None if record.is_filled_lazily(key) else refusal(f"it is larger than {_MAX_VALUE_BYTES >> 20} MiB")
    return refusal("it looks like a secret", SECRET_FIX) if holds_secret(key[-1], data) else data
