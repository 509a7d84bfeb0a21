"""Finds what the program has changed since it imported its modules, as the `Settings` that travel with its calls."""

import decimal
import functools
import itertools
import logging
import operator
import os
import sys
import threading
import types
import warnings
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import cloudpickle

from .._errors import NotReproducibleWarning, UnpicklableError, warn
from .._pickling import pickle_whole
from .._worker.messages import Change, Settings, portable_filter
from .._worker.module_values import FrozenDict, Key, is_dispatcher, is_user_class, namespace_of
from .._worker.remarks import is_generator
from . import process
from .earlier import autoreloader, catch_up
from .fingerprint import Fingerprint
from .imports import Imported, record_of, records
from .secrets import holds_secret, is_secret_file

_MAX_VALUE_BYTES = 16 * 2**20
_WATCHED_ITEMS = 256
"""A change inside a larger container, or in an array, is found only by `settings`."""
_level_of = operator.attrgetter("level")


class Changes:
    """`seems_unchanged` is quick enough for every call, and `settings` examines everything."""

    def __init__(self, variables: Collection[str]) -> None:
        self._variables = variables
        """The environment variables that the workers get."""
        self._sent: dict[str, bytes] = {}
        self._known: set[str] = set()
        self._warned: set[str] = set()
        self._pickles: dict[tuple[str, Key], tuple[Fingerprint, bytes | str]] = {}
        self._examined: dict[tuple[str, Key], tuple[Fingerprint, list[object]]] = {}
        self.hidden: list[str] = []
        """The variables in which the last `settings` found a change that `seems_unchanged` cannot see."""
        self._environment: dict[str, str] = {}
        self._thread = threading.current_thread()
        self._context = decimal.getcontext()
        self._watch([])

    def note_sent(self, files: Mapping[str, Path]) -> None:
        """The workers have just been given these files."""
        modules = {path.removesuffix(".py").removesuffix("/__init__").replace("/", "."): path for path in files if path.endswith(".py")}
        loaded = {name: record_of(name) for name in modules}
        self._sent = {name: record.source if record else files[modules[name]].read_bytes() for name, record in loaded.items()}
        self._known = set(records)

    def seems_unchanged(self) -> bool:
        return _are_identical(list(itertools.chain.from_iterable(self._views)), self._items) and self._marks() == self._last_marks

    def find_hidden(self) -> list[str]:
        """Like `hidden` after `settings`, but nothing is sent or named, so any thread may call it after the last call was submitted."""
        self.hidden = []
        for record in self._own:
            for key, value in record.variables():
                self._fingerprint(record.name, key, value, is_thorough=True)
        return self.hidden

    def settings(self, is_thorough: bool = True) -> tuple[Settings, bool]:
        """Also returns whether the program has loaded other code than the workers have. Warns of what cannot be sent.

        Unless `is_thorough`, it reads only the variables in which `seems_unchanged` can see a change.
        """
        # The workers get a module that was imported later as soon as a call needs it.
        names = {*self._sent, *(name for name in records.keys() - self._known if not is_secret_file(name.replace(".", "/")))}
        own = [record for name in sorted(names - cloudpickle.list_registry_pickle_by_value()) if (record := record_of(name))]
        problems: dict[str, str] = {}
        for record in own:
            if not catch_up(record):
                problems[f"the loaded version of {record.name}"] = "its file has been edited, so they may differ. Reload the module"
        # First, because the program's thread may change a variable while another one examines it.
        self._watch(own)
        self.hidden = []
        changes = [change for record in own for change in self._changes_of(record, problems, is_thorough)]
        # A module that copied a variable before it was changed must do so on the workers too.
        first = [each.name for each in own if any(key[-1] in each.words and (module, key) not in each.saw for module, key, *_ in changes)]
        filters = [*map(portable_filter, warnings.filters)]
        loggers = process.logger_settings(problems)
        settings = Settings(first, changes, loggers, logging.root.manager.disable, filters, self._decimal_context())
        environment = dict(os.environ)
        assigned = process.variables_set(own, self._variables) if environment != self._environment else []
        self._warn(problems | _lacking([*assigned, *process.variables_read(own, self._variables)]))
        self._environment = environment
        edited = {record.name: record.source for record in own if self._sent.get(record.name, record.source) != record.source}
        self._sent.update(edited)
        return settings, bool(edited)

    def warn_of_variables(self, read: Iterable[str]) -> None:
        self._warn(_lacking(name for name in read if process.is_unsent(name, self._variables)))

    def _decimal_context(self) -> tuple[object, ...]:
        """Each thread has its own. That of the first one to submit counts, because joblib submits later calls from other threads."""
        if threading.current_thread() is self._thread:
            self._context = decimal.getcontext()
        return process.context_arguments(self._context)

    def _warn(self, problems: Mapping[str, str]) -> None:
        if lines := [f"{name}: {why}." for name, why in problems.items() if name not in self._warned]:
            warn("the workers will not have " + "\n  nor ".join(lines), NotReproducibleWarning)
            self._warned.update(problems)

    def _changes_of(self, record: Imported, problems: dict[str, str], is_thorough: bool) -> Iterable[Change]:
        variables = dict(record.variables())
        for key, value in variables.items():
            now = self._fingerprint(record.name, key, value, is_thorough)
            if not record.is_changed(key, now) or (len(key) > 1 and not _is_as_imported(record, key[:1], variables)):
                continue
            known = self._pickles.get((record.name, key))
            if known is None or not known[0].matches(now):
                known = self._pickles[record.name, key] = now, _pickled(record.name, key, value)
            if isinstance(known[1], str):
                problems[f"your change of {'.'.join((record.name, *key))}"] = known[1]
            else:
                yield Change(record.name, key, known[1], key in record.baseline and record.baseline[key].id == id(value))
        yield from (
            Change(record.name, key, None, False)
            for key in record.baseline
            if key not in variables and (len(key) == 1 or _is_as_imported(record, key[:1], variables))
        )

    def _fingerprint(self, module: str, key: Key, value: object, is_thorough: bool) -> Fingerprint:
        items = _items_of(value)
        before, known = self._examined.get((module, key), (None, []))
        seems_unchanged = _are_identical(items, known)
        now = before if before is not None and seems_unchanged and not is_thorough else Fingerprint(value)
        self._examined[module, key] = now, items
        has_changed = before is not None and before.digest != now.digest
        # Another thread may have assigned an item meanwhile. Calls that use a generator get a warning of their own.
        if has_changed and seems_unchanged and _are_identical(_items_of(value), known) and not is_generator(value):
            self.hidden.append(".".join((module, *key)))
        return now

    def _watch(self, own: list[Imported]) -> None:
        """Keeps live views of the namespaces and of their small containers, whose items are then compared by identity."""
        self._own = own
        self._names = [record.name for record in own]
        self._loggers = process.loggers()
        self._views: list[Iterable[object]] = [namespace_of(record.module).values() for record in own]
        self._views += _views_of([value for record in own for _, value in record.variables()])
        self._items = list(itertools.chain.from_iterable(self._views))
        self._last_marks = self._marks()

    def _marks(self) -> tuple[object, ...]:
        reloader, manager = autoreloader(), logging.root.manager
        reloads = reloader and [*map(reloader.modules_mtimes.get, self._names)]
        levels = [*map(_level_of, self._loggers)]
        logs = len(manager.loggerDict), manager.disable, levels, [*logging.root.handlers]
        return len(sys.modules), logs, [*warnings.filters], self._decimal_context(), reloads


def _is_as_imported(record: Imported, key: Key, variables: Mapping[Key, object]) -> bool:
    return key in variables and not record.is_changed(key, Fingerprint(variables[key]))


def _lacking(variables: Iterable[str]) -> dict[str, str]:
    fix = 'pass it with Executor(env={{"{}": ...}}), or as a secret of the job'
    return {f"the environment variable {name}": fix.format(name) for name in variables}


def _are_identical(some: list[object], others: list[object]) -> bool:
    return len(some) == len(others) and all(map(operator.is_, some, others, strict=True))


def _items_of(value: object) -> list[object]:
    return [value, *itertools.chain.from_iterable(_views_of([value]))]


def _views_of(level: list[object]) -> Iterator[Collection[object]]:
    for _ in range(3):
        views = [view for view in map(_view_of, {id(value): value for value in level}.values()) if view is not None]
        yield from views
        level = list(itertools.chain.from_iterable(views))


def _view_of(value: Any) -> Collection[object] | None:
    kind = type(value)
    if issubclass(kind, type):
        return vars(value).values() if is_user_class(value) else None
    if is_dispatcher(value):
        return value.registry.values()  # type: ignore[no-any-return]
    if kind in (types.SimpleNamespace, types.FunctionType) or kind.__name__ == "Namespace" or is_user_class(kind):
        value = namespace_of(value)
    view = dict.values(value) if issubclass(type(value), dict) else value if kind in (list, set) else None
    view = value.values() if kind is FrozenDict else view
    return view if view is not None and len(view) <= _WATCHED_ITEMS else None


def _pickled(module: str, key: Key, value: Any) -> bytes | str:
    """The pickle, or why there is none."""
    fix = "Pass it as an argument, or set it in an initializer"
    inner = value.__func__ if type(value) in (staticmethod, classmethod) else value
    if callable(inner) and (getattr(inner, "__module__", None), getattr(inner, "__qualname__", None)) == (module, ".".join(key)):
        # It would be pickled by its name, under which the workers have the original.
        if type(value) is not types.FunctionType:
            return f"it has replaced a definition of the same name. {fix}"
        copy = types.FunctionType(value.__code__, value.__globals__, value.__name__, value.__defaults__, value.__closure__)
        copy.__kwdefaults__ = value.__kwdefaults__
        value = functools.update_wrapper(copy, value)
        del value.__wrapped__
    try:
        data = pickle_whole(value, "it")
    except UnpicklableError as error:
        return f"it cannot be pickled ({error.__cause__}). Set it in an initializer"
    if len(data) > _MAX_VALUE_BYTES:
        return f"it is larger than {_MAX_VALUE_BYTES >> 20} MiB. {fix}"
    if holds_secret(key[-1], data):
        return 'it looks like a secret. Use Executor(job={"secrets": [...]}), or if it is none, pass it as an argument'
    return data
