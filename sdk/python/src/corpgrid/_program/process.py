"""The logging, environment variables and arguments of the client's process."""

import contextlib
import itertools
import logging
import os
import re
import sys
import time
from collections.abc import Collection
from pathlib import Path

from .._file_patterns import shared_pattern
from .._worker.messages import LoggerSetting, handler_setting
from .secrets import is_secret_variable
from .top import INHERITED

_OF_THIS_PYTHON = re.compile(
    r"(PYDEVD|PYCHARM|PYENV|_?CONDA|VIRTUAL_ENV|DYLD_|XDG_)\w*|TZDIR|\w*SSL_CERT_(FILE|DIR)|\w+_CA_(BUNDLE|CERTS)"
    r"|PYTHON(EXECUTABLE|USERBASE|PLATLIBDIR|PYCACHEPREFIX|TZPATH|_GIL)|LD_(LIBRARY_PATH|PRELOAD|AUDIT|DEBUG|RUN_PATH)"
    r"|LANG|LANGUAGE|LC_(ALL|ADDRESS|COLLATE|CTYPE|IDENTIFICATION|MEASUREMENT|MESSAGES|MONETARY|NAME|NUMERIC|PAPER|TELEPHONE|TIME)"
)
"""A worker has its own Python, libraries, home and locale, unless the program sets these itself."""
_NEVER_SENT = re.compile(r"PATH|HOME|PYTHONHOME|(PYTEST|KMP)_\w+")
_OF_THIS_EDITOR = re.compile(r"MPLBACKEND=module://(matplotlib_inline|ipykernel|backend_interagg)\b")
"""Notebooks and PyCharm set these for their own display."""


def loggers() -> list[logging.Logger]:
    return [logging.root, *(each for each in list(logging.root.manager.loggerDict.values()) if isinstance(each, logging.Logger))]


def logger_settings() -> list[LoggerSetting]:
    """Of the loggers that differ from a new one."""
    settings = []
    for logger in loggers():
        handlers = [each for each in logger.handlers if not isinstance(each, logging.NullHandler)]
        is_root = logger is logging.root
        if handlers or logger.level != (logging.WARNING if is_root else logging.NOTSET) or not logger.propagate or logger.disabled:
            level = min((each.level for each in handlers), default=None)
            is_stdout = any(getattr(each, "stream", None) is sys.stdout for each in handlers)
            name, described = "" if is_root else logger.name, [*map(handler_setting, logger.handlers)]
            settings.append(LoggerSetting(name, logger.level, logger.propagate, logger.disabled, level, is_stdout, described))
    return settings


def variables(given: Collection[str]) -> dict[str, str | bool]:
    """Through the filter of `corpgrid run`, and with True for a withheld one. `given` are the names of the job's own."""
    prefix = os.path.join(sys.prefix, "")

    def is_sent(name: str, value: str) -> bool:
        is_of_machine = shared_pattern("machineVariable").search(name) or shared_pattern("machineAssignment").search(f"{name}={value}")
        is_of_machine = is_of_machine or _OF_THIS_EDITOR.match(f"{name}={value}")
        is_own = is_of_machine or _OF_THIS_PYTHON.fullmatch(name) or re.fullmatch(r"COLUMNS|LINES|\w+_THREADS", name)
        return not (name in given or (is_own and INHERITED.get(name) == value) or _NEVER_SENT.fullmatch(name) or value.startswith(prefix))

    found = {**os.environ, "TZ": _time_zone()}
    sent: dict[str, str | bool] = {
        name: is_secret_variable(name, value) or value for name, value in sorted(found.items()) if is_sent(name, value)
    }
    before, inherited, after = found.get("PATH", "").partition(INHERITED.get("PATH") or "\0")
    if inherited and before + after and os.name == "posix":
        sent["PATH"] = f"{before}\0{after}"  # The folders that the program has added, with NUL for the worker's own.
    return sent


def _time_zone() -> str:
    """Its name, or else the rule at the end of its file, or else its present offset."""
    if (given := os.environ.get("TZ", "/etc/localtime").removeprefix(":"))[:1] != "/":
        return given
    if named := re.search(r"/zoneinfo[^/]*/(?:posix/)?(.+)", os.path.realpath(given)):
        return named[1]
    with contextlib.suppress(OSError, IndexError, ValueError):
        return Path(given).read_bytes().split(b"\n")[-2].decode("ascii")
    hours, minutes = divmod(abs(offset := time.localtime().tm_gmtoff) // 60, 60)
    return f"LOC{'-' if offset > 0 else '+'}{hours}:{minutes:02}"


def arguments() -> list[str | None]:
    """None for one that looks secret by itself, or as the value of its option."""
    words = [str(each) for each in sys.argv]
    found: list[str | None] = [*words[:1]]
    for option, word in itertools.pairwise(words):
        name, _, value = word.partition("=") if re.match(r"[\w.-]+=", word) else (option if option[:1] == "-" else "", "", word)
        is_value = word[:2] != "--" or "=" in word
        is_file = bool(re.fullmatch(r"[\w/.-]+\.[a-z][a-z\d]{1,3}", value))
        found.append(None if is_value and is_secret_variable(name.lstrip("-").replace("-", "_"), value, is_file) else word)
    return found
