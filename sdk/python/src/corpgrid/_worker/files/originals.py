"""Restores the sent files that the top of the script deletes or rewrites. The client has sent them after its own run of the top."""

import os
import shutil
import tempfile
from collections.abc import Container
from typing import Any

from ..scan import Version, scan
from ..system import STAND_IN_MODE, make_stand_in, remove_unless_open

CHANGED_PATHS = {"open": 1, "os.remove": 1, "os.rmdir": 1, "os.truncate": 1, "shutil.rmtree": 1, "os.rename": 2}
"""Audit events, each with the number of its first arguments that are paths which it changes."""


class Originals:
    def __init__(self, sent: Container[str]) -> None:
        self._sent = sent
        self._saved: dict[str, tuple[Version, str | None]] = {}
        """Each with the path of its copy, which a folder and a stand-in do not need."""

    def note(self, event: str, args: tuple[Any, ...]) -> None:
        """Before a change."""
        for given in args[: CHANGED_PATHS[event]]:
            for path, version in () if isinstance(given, int) else scan(os.path.abspath(os.fsdecode(given))):
                if path in self._sent and path not in self._saved:
                    has_content = not path.endswith(os.sep) and version[2] != STAND_IN_MODE
                    copy = shutil.copy2(path, tempfile.mkdtemp(), follow_symlinks=False) if has_content else None
                    self._saved[path] = version, copy

    def restore(self) -> None:
        """Except those that the top keeps open."""
        for path, ((modified, size, mode), copy) in self._saved.items():
            os.makedirs(os.path.dirname(path), exist_ok=True)
            if copy and (not os.path.lexists(path) or remove_unless_open({path})):
                shutil.copy2(copy, path, follow_symlinks=False)
            elif mode == STAND_IN_MODE and not os.path.lexists(path):
                make_stand_in(path, size, modified)
            if copy:
                shutil.rmtree(os.path.dirname(copy))
