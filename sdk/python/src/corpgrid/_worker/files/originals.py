"""Restores the sent files that the top of the script deletes or rewrites. The client has sent them after its own run of the top."""

import os
import shutil
import stat
import tempfile
from collections.abc import Iterable, Mapping
from typing import Any

from ..scan import Version, digest_of, mode_of, scan
from ..system import STAND_IN_MODE, descriptors_of, make_stand_in, remove_unless_open, writers_of

CHANGED_PATHS = {"open": 1, "os.remove": 1, "os.rmdir": 1, "os.truncate": 1, "os.chmod": 1, "shutil.rmtree": 1, "os.rename": 2}
"""Audit events, each with the number of its first arguments that are paths which it changes."""


class Originals:
    def __init__(self, sent: Mapping[str, Version]) -> None:
        self._sent = sent
        self._copies: dict[str, str] = {}
        self._targets = {path: os.readlink(path) for path, version in sent.items() if stat.S_ISLNK(version[2]) and os.path.islink(path)}

    def note(self, event: str, args: tuple[Any, ...]) -> None:
        """Before a change by Python code."""
        for given in args[: CHANGED_PATHS[event]]:
            self.save(path for path, _ in (() if isinstance(given, int) else scan(os.path.abspath(os.fsdecode(given)))))

    def save(self, paths: Iterable[str]) -> None:
        for path in paths:
            mode = self._sent.get(path, (0, 0, 0))[2]
            if stat.S_ISREG(mode) and mode != STAND_IN_MODE and path not in self._copies and dict(scan(path)).get(path) == self._sent[path]:
                self._copies[path] = shutil.copy2(path, tempfile.mkdtemp())

    def restore(self, now: Mapping[str, Version]) -> tuple[list[str], list[str]]:
        """Returns the changed files of which it has no copy, and those that are open and cannot be restored."""
        lost, opened = [], []
        changed = [path for path, version in self._sent.items() if now.get(path) != version]
        descriptors = descriptors_of(changed)
        for path in sorted(changed):
            modified, size, mode = self._sent[path]
            if mode and mode != STAND_IN_MODE and path not in self._copies and path not in self._targets:
                lost.append(path)
                continue
            if path in descriptors:
                opened += [path] if path in self._copies and not self._restore_open(path) else []
                continue
            os.makedirs(os.path.dirname(path), exist_ok=True)
            if mode and stat.S_ISDIR(mode_of(path)):
                shutil.rmtree(path)
            if not mode or (mode_of(path) and not remove_unless_open({path})):
                continue
            if path in self._targets:
                os.symlink(self._targets[path], path)
            elif path in self._copies:
                shutil.copy2(self._copies[path], path)
            else:
                make_stand_in(path, size, modified)
        for copy in self._copies.values():
            shutil.rmtree(os.path.dirname(copy), ignore_errors=True)
        return lost, opened

    def _restore_open(self, path: str) -> bool:
        """A log goes on at its end. Code that reads a file may remember its content. SQLite makes its `-shm` file from the others."""
        if path.endswith("-shm") or digest_of(path) == digest_of(self._copies[path]):
            return True
        if writers := writers_of(path):
            shutil.copy2(self._copies[path], path)
            for descriptor in writers:
                os.lseek(descriptor, 0, os.SEEK_END)
        return bool(writers)
