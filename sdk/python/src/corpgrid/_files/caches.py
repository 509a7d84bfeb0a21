"""Notices when the program clears a cache of `joblib.Memory`, whose entries are only on the workers."""

import contextlib
from collections.abc import Iterable
from pathlib import Path

from .._worker.patterns import is_of_joblib
from .project import InodeVersion, current_version


class Caches:
    def __init__(self, project: Path) -> None:
        self._project = project
        self._versions: dict[Path, InodeVersion | None] = {}

    def watch(self, folders: Iterable[Path]) -> None:
        """Makes the folders of the functions, so that clearing has something to remove. The device chose them."""
        for folder in {*folders} - self._versions.keys():
            with contextlib.suppress(OSError, ValueError, RuntimeError):
                for store in filter(self._is_store, folder.parents):
                    if folder.resolve().is_relative_to(store.resolve()):
                        folder.mkdir(parents=True, exist_ok=True)
                        self._versions[folder] = current_version(folder)

    def _is_store(self, folder: Path) -> bool:
        return self._project in folder.parents and folder.is_dir() and (folder.name == "joblib" or is_of_joblib(f"{folder}/.gitignore"))

    def take_cleared(self) -> set[Path]:
        cleared = {folder for folder, version in self._versions.items() if current_version(folder) != version}
        for folder in cleared:
            del self._versions[folder]
        return cleared
