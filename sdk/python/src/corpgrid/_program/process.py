"""The logging, warning filters, `decimal` context and environment variables of the client's process."""

import contextlib
import decimal
import logging
import os
import re
import sys
from collections.abc import Collection, Iterable
from pathlib import Path

from .._environment.own_code import main_sources
from .._file_patterns import shared_pattern
from .._worker.messages import LoggerSetting, OutputSetting
from .imports import Imported, initial_environment


def loggers() -> list[logging.Logger]:
    return [logging.root, *(each for each in list(logging.root.manager.loggerDict.values()) if isinstance(each, logging.Logger))]


def logger_settings(problems: dict[str, str]) -> list[LoggerSetting]:
    """Of the loggers that differ from a new one."""
    settings = []
    for logger in loggers():
        streams = [each for each in logger.handlers if isinstance(each, logging.StreamHandler)]
        files = [each for each in streams if isinstance(each, logging.FileHandler) and each.baseFilename != os.path.abspath(os.devnull)]
        consoles = [each for each in streams if getattr(each, "stream", None) in (sys.stdout, sys.stderr)]
        for each in files:
            problems[f"the log file {each.baseFilename}"] = "the calls' lines appear on stderr instead"
        others = [each for each in logger.handlers if not isinstance(each, logging.NullHandler)]
        outputs = [_output_of(each) for each in consoles or others[:1]]
        is_root = logger is logging.root
        if outputs or logger.level != (logging.WARNING if is_root else logging.NOTSET) or not logger.propagate or logger.disabled:
            settings.append(LoggerSetting("" if is_root else logger.name, logger.level, logger.propagate, logger.disabled, outputs))
    return settings


def _output_of(handler: logging.Handler) -> OutputSetting:
    formatter = handler.formatter if type(handler.formatter) is logging.Formatter else logging.Formatter()
    style = {logging.StrFormatStyle: "{", logging.StringTemplateStyle: "$"}.get(type(formatter._style), "%")
    return OutputSetting(getattr(handler, "stream", None) is sys.stdout, handler.level, (formatter._fmt, formatter.datefmt, style))


def context_arguments(context: decimal.Context) -> tuple[object, ...]:
    """The value of `Settings.decimal_context`. The flags are left out, because every calculation may set them."""
    traps = [signal for signal, is_set in context.traps.items() if is_set]
    return context.prec, context.rounding, context.Emin, context.Emax, context.capitals, context.clamp, None, traps


def is_unsent(name: str, given: Collection[str]) -> bool:
    """Whether the workers lack this environment variable of the program, and have no value of their own for it."""
    is_replaced = shared_pattern("providedVariable").search(name) or shared_pattern("sessionVariable").search(name)
    return bool(os.environ.get(name)) and name not in given and not is_replaced


def variables_read(records: Iterable[Imported], given: Collection[str]) -> list[str]:
    """The unsent environment variables that the user's modules appear to read. A worker imports these modules again."""
    names = set(os.environ)
    read: set[str] = set()
    for record in records:
        if mentioned := {name for name in record.words & names if is_unsent(name, given)}:
            code = re.sub(r"(?m)^[ \t]*#.*", "", record.source.decode(errors="replace"))
            if shared_pattern("usesEnvironment").search(code):
                read |= mentioned & {match[0] for match in shared_pattern("variableRead").finditer(code)}
    return sorted(read)


def variables_set(records: Iterable[Imported], given: Collection[str]) -> list[str]:
    """The environment variables that the program has set. Libraries set some too, so the program or its .env file must mention the name."""
    main = "\n".join(main_sources())
    initial = dict(initial_environment)
    try:
        entries = Path("/proc/self/environ").read_bytes().split(b"\0")
        initial = dict(os.fsdecode(entry).partition("=")[::2] for entry in entries)
    except OSError:
        for name in re.findall(r"""environ\[["'](\w+)["']\]\s*=(?!=)""", main):
            initial.pop(name, None)
    changed = [name for name, value in os.environ.items() if initial.get(name) != value and name not in given]
    with contextlib.suppress(OSError):
        main += Path(".env").read_text(errors="replace") if changed else ""
    words = [set(re.findall(r"\w+", main)), *(record.words for record in records)] if changed else []
    return [name for name in changed if not name.startswith("CORPGRID_") and any(name in each for each in words)]
