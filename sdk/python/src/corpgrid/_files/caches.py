"""Notices when any process clears a cache of `joblib.Memory`, whose entries are only on the workers."""

import contextlib
import os
import re
from collections.abc import Iterable
from pathlib import Path

from .._worker.messages import HOME_START
from .._worker.patterns import is_of_joblib
from .project import InodeVersion, current_version

placeholders: set[Path] = set()
"""The folders of the caches that only calls have created. A call that looks for one has missed nothing."""
_HIDDEN = re.compile(r"(?i)(^|/)\.(?![^/]*(cache|joblib))")


class Caches:
    def __init__(self, project: Path) -> None:
        self._project = project
        self._versions: dict[Path, InodeVersion | None] = {}
        self._made: set[Path] = set()

    def watch(self, names: Iterable[str]) -> None:
        """Makes the folders of the functions, so that clearing has something to remove. The device chose them."""
        for name in names:
            is_of_home = name.startswith(f"{HOME_START}.cache/")
            root = Path(os.path.expanduser("~/.cache")) if is_of_home else self._project
            folder = Path(os.path.normpath(root / name.removeprefix(f"{HOME_START}.cache/")))
            with contextlib.suppress(OSError, ValueError, RuntimeError):
                # `Leftovers` watches those of the home.
                if folder not in self._versions and self._make(folder, root) and not is_of_home:
                    self._versions[folder] = current_version(folder)

    def _make(self, folder: Path, root: Path) -> bool:
        if root not in folder.parents:
            return False
        if not any(folder.resolve().is_relative_to(store.resolve()) for store in filter(self._is_store, folder.parents)):
            if _HIDDEN.search(folder.relative_to(root).as_posix()) or not folder.resolve().is_relative_to(root.resolve()):
                return False
            lacking = {each for each in (folder, *folder.parents) if not each.exists()}
            self._made |= lacking
            placeholders.update(lacking)
        folder.mkdir(parents=True, exist_ok=True)
        return True

    def _is_store(self, folder: Path) -> bool:
        is_marked = folder.name == "joblib" or is_of_joblib(f"{folder}/.gitignore")
        return self._project in folder.parents and folder not in placeholders and folder.is_dir() and is_marked

    def take_cleared(self) -> set[Path]:
        cleared = {folder for folder, version in self._versions.items() if current_version(folder) != version}
        for folder in cleared:
            del self._versions[folder]
        return cleared

    def remove_placeholders(self) -> None:
        """When the workers have ended. Those that are no longer empty stay."""
        for folder in sorted(self._made, reverse=True):
            with contextlib.suppress(OSError):
                folder.rmdir()
        placeholders.difference_update(self._made)
