"""Gives the worker what the client's program has changed: its modules' variables, logging, warning filters and the `decimal` context."""

import builtins
import contextlib
import copy
import decimal
import functools
import importlib
import logging
import sys
import warnings
from collections.abc import Iterator
from typing import Any

from . import script_state
from .caches import clear_caches
from .messages import IMPORTED, Change, LoggerSetting, OutputSetting, Settings, portable_filter
from .module_values import ABSENT, assign_part, part_of
from .objects import is_own_module
from .remarks import watch_generators_of
from .unpickling import load_bytes

_IGNORE = ("ignore", None, Warning, None, 0)


class _ByName(type):
    """A category of warnings that matches by name, so that the worker need not import its module."""

    def __subclasscheck__(cls, kind: type) -> bool:
        return any((base.__module__, base.__qualname__) == (cls.__module__, cls.__qualname__) for base in kind.__mro__)


class _Output(logging.StreamHandler):  # type: ignore[type-arg]
    """Stands in for a handler of the client, unless the code that added that one has run here too."""

    def __init__(self, logger: logging.Logger, setting: OutputSetting) -> None:
        super().__init__(sys.stdout if setting.is_stdout else sys.stderr)
        self.setLevel(setting.level)
        self.setFormatter(logging.Formatter(*setting.format))
        self.addFilter(lambda _: all(isinstance(each, _Output | logging.NullHandler | logging.FileHandler) for each in logger.handlers))


class AppliedSettings:
    """Only differences from the previous settings are applied, so a value that a call or the initializer has set stays."""

    def __init__(self) -> None:
        self._settings = Settings()
        self._originals: dict[tuple[str, tuple[str, ...]], tuple[object, object]] = {}
        """The value that the import gave, and a copy if it was then changed in place."""
        self._modules = 0
        self._examined: set[str] = set()
        self._has_errors = False
        self._filters: list[Any] = list(warnings.filters)
        self._early_loggers: list[LoggerSetting] = []
        """Those that did not exist yet. The library that creates one may set its level at import, which on the client came first."""

    def apply(self, settings: Settings) -> None:
        before, self._settings = self._settings, settings
        for name in settings.first:
            # A call that needs the module gets the error itself.
            with contextlib.suppress(Exception, SystemExit), self.importing():
                importlib.import_module(name)
        current = {change[:2] for change in settings.changes}
        for change in before.changes:
            if change[:2] not in current and change[:2] in self._originals:
                original, content = self._originals.pop(change[:2])
                assign_part(_owner_of(change), change.key[-1], original)
                _refill(original, content)
        for change in settings.changes:
            if change not in before.changes:
                script_state.note_change_of((change.module, change.key[0]))
                self._change(change)
        if changed := {change.key[-1] for change in {*settings.changes} ^ {*before.changes}}:
            script_state.outdate({IMPORTED})
            clear_caches(changed)
        self._set_logging(before, settings)
        if settings.filters != before.filters:
            self._set_filters()
        if settings.decimal_context != before.decimal_context:
            decimal.setcontext(decimal.Context(*settings.decimal_context))  # type: ignore[arg-type]

    def importing(self) -> contextlib.AbstractContextManager[object]:
        """The client has survived these imports, so it has made warnings errors only after them."""
        return self._without_errors() if self._has_errors else contextlib.nullcontext()

    @contextlib.contextmanager
    def _without_errors(self) -> Iterator[None]:
        filters: Any = warnings.filters
        filters.insert(0, _IGNORE)
        try:
            yield
        finally:
            filters[:] = [each for each in filters if each is not _IGNORE]

    def after_imports(self) -> None:
        if self._modules != len(sys.modules):
            self._modules = len(sys.modules)
            self._set_filters()
            for name in filter(is_own_module, sys.modules.keys() - self._examined - {"__main__", "__mp_main__"}):
                script_state.note_import(sys.modules[name])
                watch_generators_of(sys.modules[name])
            self._examined = set(sys.modules)
            for each in [each for each in self._early_loggers if each.name.partition(".")[0] in sys.modules]:
                self._early_loggers.remove(each)
                logging.getLogger(each.name).setLevel(each.level)

    def _set_filters(self) -> None:
        """In the client's order, after those that only the worker has, such as the initializer's."""
        sent = self._settings.filters
        self._has_errors = any(action == "error" for action, *_ in sent)
        added: list[Any] = [each for each in warnings.filters if each not in self._filters and portable_filter(each) not in sent]
        self._filters = [(action, text, _category(*kind), module, line) for action, text, kind, module, line in sent]
        warnings.resetwarnings()
        filters: Any = warnings.filters
        filters += added + self._filters

    def _change(self, change: Change) -> None:
        try:
            owner = _owner_of(change)
        except Exception, SystemExit:
            return
        try:
            value = ABSENT if change.value is None else load_bytes(change.value)
            original = part_of(owner, change.key[-1])
            is_refilled = change.is_in_place and type(original) is type(value) and _can_be_refilled(value)
            self._originals.setdefault(change[:2], (original, copy.copy(original) if is_refilled else None))
            if is_refilled:
                _refill(original, value)
            else:
                assign_part(owner, change.key[-1], value)
        except Exception as error:
            print(f"corpgrid: this worker lacks your change of {'.'.join((change.module, *change.key))}: {error!r}", file=sys.stderr)

    def _set_logging(self, before: Settings, settings: Settings) -> None:
        if settings.disabled_level != before.disabled_level:
            logging.disable(settings.disabled_level)
        names = {each.name for each in settings.loggers}
        reset = [LoggerSetting(name, 0 if name else logging.WARNING, True, False, []) for name, *_ in before.loggers if name not in names]
        changed = [each for each in [*reset, *settings.loggers] if each not in before.loggers]
        self._early_loggers = [each for each in settings.loggers if each.name and each.name.partition(".")[0] not in sys.modules]
        for each in changed:
            logger = logging.getLogger(each.name)
            logger.setLevel(each.level)
            logger.propagate, logger.disabled = each.propagates, each.is_disabled
            others = [handler for handler in logger.handlers if not isinstance(handler, _Output)]
            logger.handlers = [*others, *(_Output(logger, output) for output in each.outputs)]


def _category(module: str, name: str) -> Any:
    return getattr(builtins, name) if module == "builtins" else _ByName(name, (Warning,), {"__module__": module})


def _owner_of(change: Change) -> Any:
    return functools.reduce(getattr, change.key[:-1], importlib.import_module(change.module))


def _can_be_refilled(value: object) -> bool:
    kind = type(value)
    is_plain = kind.__base__ is object and kind.__new__ is object.__new__ and not hasattr(kind, "__slots__")
    return kind in (dict, list, set) or ((is_plain or kind.__name__ == "SimpleNamespace") and hasattr(value, "__dict__"))


def _refill(target: Any, source: Any) -> None:
    """Keeps the object, to which default arguments and other modules may refer."""
    if type(source) is list:
        target[:] = source
    elif source is not None and source is not target:
        target, source = (target, source) if type(source) in (dict, set) else (vars(target), vars(source))
        target.clear()
        target.update(source)
