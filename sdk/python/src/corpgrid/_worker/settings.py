"""Gives the worker what the client's program has changed: its modules' variables, its libraries' settings, logging and warning filters."""

import builtins
import contextlib
import functools
import importlib
import logging
import os
import sys
import time
import warnings
from collections.abc import Iterator, Sequence
from typing import Any, TextIO

from .libraries import LIBRARIES
from .messages import Change, LoggerSetting, Settings, State, portable_filter
from .module_values import ABSENT, assign_part, can_be_refilled, is_user_class, part_of, refill
from .output import ClientHandlers, handlers_for
from .paths import in_mirror, to_worker
from .seeds import ImportsKeepSeeds
from .unpickling import load_bytes
from .withheld import SECRET_FIX, Withheld, withhold_variables

_IGNORE = ("ignore", None, Warning, None, 0)


class _ByName(type):
    """A category of warnings that matches by name, so that the worker need not import its module."""

    def __subclasscheck__(cls, kind: type) -> bool:
        return any((base.__module__, base.__qualname__) == (cls.__module__, cls.__qualname__) for base in kind.__mro__)


def set_environment(initial: Sequence[tuple[str, str | bool]], state: State) -> None:
    """The variables of the job, its environment and its sandbox stay."""
    variables = dict([*initial, *state.variables])
    own_path = os.environ.get("PATH", "")
    own = {name for name in os.environ if name not in ("TZ", "USER", "LOGNAME") and not name.endswith("_THREADS")}
    os.environ.update({name: to_worker(value) for name, value in variables.items() if type(value) is str and name not in {*own, "PATH"}})
    if type(path := variables.get("PATH")) is str and os.name == "posix":
        os.environ["PATH"] = ":".join(map(in_mirror, path.split(":"))).replace("\0", own_path)
    if type(path := variables.get("PYTHONPATH")) is str and os.name == "posix":
        own_path, path = os.environ.get("PYTHONPATH", ""), ":".join(map(in_mirror, path.split(":")))
        os.environ["PYTHONPATH"] = path
        os.putenv("PYTHONPATH", f"{own_path}:{path}")  # A subprocess that inherits it also needs the sent packages.
    withhold_variables({name for name, value in variables.items() if value is True})
    if (zone := os.environ.get("TZ")) and sys.platform != "win32":
        if not os.path.exists(f"/usr/share/zoneinfo/{zone}"):
            os.environ["TZDIR"] = f"{sys.prefix}/share/zoneinfo"
        time.tzset()
    hidden = "Argument {} of the script looks secret, so it was not sent to the worker."
    arguments: Any = [
        Withheld(hidden.format(at), SECRET_FIX) if each is None else to_worker(each) for at, each in enumerate(state.arguments)
    ]
    sys.argv[:] = arguments or sys.argv[:1]


class AppliedSettings:
    """Logging and filters follow the client. Only differences are applied, so what a call or the initializer has set stays."""

    def __init__(self) -> None:
        self._settings = Settings()
        self._seeds = ImportsKeepSeeds()
        self._modules = 0
        self._has_errors = False
        self._filters: list[Any] = list(warnings.filters)
        self._handled: list[logging.Logger] = []
        self._unused_streams: list[TextIO] = []
        self._replaced: dict[str, list[logging.Handler]] = {}
        self._early_loggers: list[LoggerSetting] = []
        """Those that did not exist yet. The library that creates one may set its level at import, which on the client came first."""

    def start(self, settings: Settings) -> None:
        """Once in a process, after the top of the script."""
        self.follow(settings)
        with self.loading():
            for name in settings.first:
                # A call that needs the module gets the error itself.
                with contextlib.suppress(Exception, SystemExit):
                    importlib.import_module(name)
            for change in settings.state.changes:
                _change(change)
            for name, values in settings.state.libraries:
                with contextlib.suppress(ImportError):
                    LIBRARIES[name].write(importlib.import_module(LIBRARIES[name].module), load_bytes(values))

    def follow(self, settings: Settings) -> None:
        before, self._settings = self._settings, settings
        self._set_logging(before, settings)
        if settings.filters != before.filters:
            self._set_filters()

    @contextlib.contextmanager
    def loading(self) -> Iterator[None]:
        """For imports that the client has done too. It has their handlers and streams, and has made warnings errors only after them."""
        filters: Any = warnings.filters
        streams = sys.stdout, sys.stderr
        handlers = [[*logger.handlers] for logger in self._handled]
        if self._has_errors:
            filters.insert(0, _IGNORE)
        try:
            with self._seeds:
                yield
        finally:
            if self._has_errors:
                filters[:] = [each for each in filters if each is not _IGNORE]
            if self._modules != len(sys.modules):
                self._modules = len(sys.modules)
                self._set_filters()
                sys.stdout, sys.stderr = map(self._restored, streams, (sys.stdout, sys.stderr))
                for logger, earlier in zip(self._handled, handlers, strict=True):
                    logger.handlers = earlier
                for each in [each for each in self._early_loggers if each.name.partition(".")[0] in sys.modules]:
                    self._early_loggers.remove(each)
                    logging.getLogger(each.name).setLevel(each.level)

    def _restored(self, earlier: TextIO, present: TextIO) -> TextIO:
        """The client passes the text to its own tee. A file stays, because it may have taken the buffer of the earlier stream."""
        if present is earlier or not is_user_class(type(present)):
            return present
        self._unused_streams.append(present)  # Freeing it may close the earlier one.
        return earlier

    def _set_filters(self) -> None:
        """In the client's order, after those that only the worker has, such as the initializer's."""
        sent = self._settings.filters
        self._has_errors = any(action == "error" for action, *_ in sent)
        added: list[Any] = [each for each in warnings.filters if each not in self._filters and portable_filter(each) not in sent]
        self._filters = [(action, text, _category(*kind), module, line) for action, text, kind, module, line in sent]
        filters: Any = warnings.filters
        if filters != added + self._filters:  # After a reset, Python shows each warning again.
            warnings.resetwarnings()
            filters += added + self._filters

    def _set_logging(self, before: Settings, settings: Settings) -> None:
        if settings.disabled_level != before.disabled_level:
            logging.disable(settings.disabled_level)
        known, names = ({each.name for each in given.loggers} for given in (before, settings))
        reset = [LoggerSetting(name, 0 if name else logging.WARNING, True, False, None, False) for name in known - names]
        changed = [each for each in [*reset, *settings.loggers] if each not in before.loggers]
        self._early_loggers = [each for each in settings.loggers if each.name and each.name.partition(".")[0] not in sys.modules]
        for each in changed:
            logger = logging.getLogger(each.name)
            logger.setLevel(each.level)
            logger.propagate, logger.disabled = each.propagates, each.is_disabled
            # A logger that is new to the client's settings has the handlers of the top and of imports, which the client has too.
            is_replaced = each.name not in known and each.handler_level is not None
            own = self._replaced.setdefault(each.name, logger.handlers) if is_replaced else self._replaced.get(each.name, [])
            others = [handler for handler in logger.handlers if not isinstance(handler, ClientHandlers) and handler not in own]
            logger.handlers = [*others, *handlers_for(each, own)]
        self._handled = [logging.getLogger(each.name) for each in settings.loggers if each.handler_level is not None]


@functools.cache
def _category(module: str, name: str) -> Any:
    return getattr(builtins, name) if module == "builtins" else _ByName(name, (Warning,), {"__module__": module})


def _change(change: Change) -> None:
    try:
        owner = functools.reduce(getattr, change.key[:-1], importlib.import_module(change.module))
    except (Exception, SystemExit):
        return  # A call that needs the module gets the error itself.
    try:
        value = ABSENT if change.value is None else load_bytes(change.value)
    except Exception as error:
        name = ".".join((change.module, *change.key))
        value = Withheld(f"The worker cannot load your change of {name}: {error!r}.", "Set it in an initializer.")
    original = part_of(owner, change.key[-1])
    if change.is_in_place and type(original) is type(value) and can_be_refilled(value):
        refill(original, value)
    else:
        assign_part(owner, change.key[-1], value)
