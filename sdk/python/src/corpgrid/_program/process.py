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
from .._worker.messages import LoggerSetting
from .secrets import is_secret_variable

_OF_THIS_PYTHON = re.compile(
    r"PATH|HOME|SHELL|(PYTHON|PYTEST|PYDEVD|PYCHARM|PYENV|_?CONDA|VIRTUAL_ENV|UV_|PIP_|(DY)?LD_|XDG_|LC_|LANG|KMP_)\w*|MPLBACKEND|TZDIR"
    r"|COLUMNS|LINES|\w*SSL_CERT_(FILE|DIR)|\w+_CA_(BUNDLE|CERTS)"
)
"""A worker has its own Python, home and locale."""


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
            settings.append(
                LoggerSetting("" if is_root else logger.name, logger.level, logger.propagate, logger.disabled, level, is_stdout)
            )
    return settings


def variables(given: Collection[str]) -> dict[str, str | bool]:
    """Through the filter of `corpgrid run`, and with True for a withheld one. `given` are the names of the job's own."""
    prefix = os.path.join(sys.prefix, "")

    def is_sent(name: str, value: str) -> bool:
        is_of_machine = shared_pattern("machineVariable").search(name) or shared_pattern("machineAssignment").search(f"{name}={value}")
        return not (name in given or is_of_machine or _OF_THIS_PYTHON.fullmatch(name) or value.startswith(prefix))

    found = {**os.environ, "TZ": _time_zone()}
    return {name: is_secret_variable(name, value) or value for name, value in sorted(found.items()) if is_sent(name, value)}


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
        found.append(None if is_value and is_secret_variable(name.lstrip("-").replace("-", "_"), value) else word)
    return found
