"""Reads the record of an executor's job from time to time, and tells the user which files its calls have missed."""

import json
import math
import os
import subprocess
import threading
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from .._console import notice
from .._errors import FileWarning, warn
from .._options import Options
from .._worker.patterns import literal_start, matches
from .outputs import PRIVATE_FIX, Outputs
from .record import Miss, MissFinder, Origin, delay_of, named, notes_on, time_zone_note

_PAUSE_SECONDS = 5
_LEASE_SECONDS = 6
"""With `durable=False`, the record of a call arrives when its lease ends."""
_MAX_ADVISED = 8


class MissedFiles:
    def __init__(self, read: Callable[[], Mapping[str, Any] | None], origin: Origin, outputs: Outputs, options: Options) -> None:
        self._read = read
        self._finder = MissFinder(origin)
        self._outputs = outputs
        self._options = options
        self.sent_at = math.inf
        """When the last call was sent, by the wall clock."""
        self._lock = threading.Lock()
        self._complete_at: float | None = None
        """When the record has all delivered calls. None if it was read since."""
        self._due_at = -math.inf
        self._has_failed = False
        self._delay: str | None = None

    def delivered(self, error: BaseException | None) -> None:
        """A call has ended, perhaps with an error that the sandbox caused."""
        self._has_failed |= isinstance(error, OSError | subprocess.SubprocessError) and not isinstance(error, FileNotFoundError)
        if self._options.watch:
            self._complete_at = time.monotonic() + (0 if self._options.durable else _LEASE_SECONDS)

    def seconds_to_check(self) -> float:
        return math.inf if self._complete_at is None else max(0, self._due_at - time.monotonic())

    def check(self, is_last: bool = False) -> None:
        """Reads the record after the first call and the last one, and between them so rarely that it takes 2 % of the time."""
        with self._lock:
            start = time.monotonic()
            if self._complete_at is not None and (is_last or start >= self._due_at):
                self._complete_at = self._complete_at if start < self._complete_at else None
                record = self._read()
                self._due_at = start + max(_PAUSE_SECONDS, 50 * (time.monotonic() - start))
                if record is not None:
                    self._report(record)
            if is_last and self._delay and self._options.progress:
                notice(f"{self._delay}; Executor(watch=False) saves that time")

    def _report(self, record: Mapping[str, Any]) -> None:
        self._delay = delay_of(record)
        for text in notes_on(record, self._has_failed):
            notice(text)
        if "TZ" not in {*self._options.env, *(self._options.job or {}).get("env", ())} and (zone := time_zone_note(record)):
            notice(zone)
        for (how, is_private, is_doubtful), names in self._grouped(self._finder.new_misses(record, self.sent_at)).items():
            text = _describe(how, is_private, names)
            try:
                notice(text) if is_doubtful else warn(text, FileWarning)
            except Warning:
                # The program has made warnings errors. Ending the job would tell the grid that the file exists.
                notice(f"warning: {text}")

    def _grouped(self, misses: list[Miss]) -> dict[tuple[str, bool, bool], list[str]]:
        groups: dict[tuple[str, bool, bool], list[str]] = {}
        if not misses:
            return groups
        cwd = self._options.cwd
        patterns = self._options.outputs
        # The worker itself looks for the outputs, and removes those that it has delivered.
        made = {cwd / literal_start(pattern) for pattern in patterns}
        made.update(each for file in list(self._outputs.written) for each in (file, *file.parents))
        for path, how, is_private in sorted(misses, key=lambda miss: miss.how in ("companion", "listed")):
            # The worker reports the searches of Python code with their patterns, which the record lacks.
            is_searched = how in ("companion", "listed") and path.parent in self._outputs.searched
            if path in made or (is_searched and how == "listed") or not self._outputs.is_first_report(path):
                continue
            name = Path(os.path.relpath(path, cwd)).as_posix()
            is_setting = how == "system" or (how == "home" and is_private)
            is_doubtful = is_searched or is_setting or how in ("listed", "created") or any(matches(pattern, name) for pattern in patterns)
            groups.setdefault((how, is_private, is_doubtful), []).append(str(path) if is_setting else name)
        return groups


def _describe(how: str, is_private: bool, names: list[str]) -> str:
    action = "listed a folder without" if how in ("companion", "listed") else "found no"
    text = f"a call {action} {named(names)} on its worker."
    if how == "system":
        return f"{text} Your machine has it."
    if is_private:
        return f"{text} {PRIVATE_FIX}"
    # A pattern or a folder leaves out files that are hidden or look secret.
    advised = sorted(names if len(names) <= _MAX_ADVISED else set(map(_pattern_for, names)))
    listed = json.dumps(advised, ensure_ascii=not "".join(advised).isprintable())
    path = ", and open them by these relative paths" if how in ("absolute", "home") else ""
    return f"{text} To send your files, add Executor(files={listed}){path}."


def _pattern_for(name: str) -> str:
    path = Path(name)
    return path.with_stem("*").as_posix() if path.suffix and not path.name.startswith(".") and literal_start(name) == name else name
