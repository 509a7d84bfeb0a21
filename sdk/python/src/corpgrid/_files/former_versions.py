"""Keeps the files that calls replace or delete, as `run --apply` does (sdk/client/results/former-versions.ts).

A call may have moved, packed or converted such a file into one that stays on its worker. Nothing shows whether it did.
"""

import contextlib
import functools
import hashlib
import itertools
import os
import shutil
import time
import uuid
from pathlib import Path

from .._worker.patterns import REPLACED_FOLDER
from .._worker.scan import digest_of
from .._worker.system import descriptors_of


class FormerVersions:
    def __init__(self, project: Path) -> None:
        self._project = project
        self._run = f"python-{time.strftime('%Y%m%d-%H%M%S')}-{uuid.uuid4().hex[:6]}"
        self.are_needed = False
        """Whether any worker of this program may hold a written file that does not arrive."""
        self._successors: dict[Path, bytes] = {}
        """For each path with a kept version, the hash of what calls have put there since. That is not kept again."""

    def keep(self, path: Path, data: bytes) -> None:
        """Before a path of the project gets this content, or loses its own."""
        if not self.are_needed:
            return
        size = path.stat().st_size if path.is_file() else 0
        successor = self._successors.pop(path, None)
        is_of_calls = successor is not None and (not size or successor == digest_of(path))
        if not is_of_calls:
            if not size or (size <= len(data) and data.startswith(path.read_bytes())):
                return
            self._store(path.resolve(), self._free_place(path.relative_to(self._project)))
        self._successors[path] = hashlib.sha256(data).digest()

    def _free_place(self, name: Path) -> Path:
        top = self._project / REPLACED_FOLDER
        with contextlib.suppress(FileExistsError):
            top.mkdir(mode=0o700)  # The files may come from private folders.
            (top / ".gitignore").write_text("*\n")
        if top.is_symlink() or not top.is_dir():
            raise OSError(f"{REPLACED_FOLDER} must be a folder, and no link")
        places = (top / f"{self._run}{f'.{number}' if number else ''}" / name for number in itertools.count())
        return next(place for place in places if not (place.exists() or any(map(Path.is_file, place.parents))))

    def _store(self, file: Path, place: Path) -> None:
        place.parent.mkdir(parents=True, exist_ok=True)
        # Through another hard link or a descriptor, the file could still change.
        if file.stat().st_nlink == 1 and not descriptors_of([str(file)]):
            with contextlib.suppress(OSError):
                os.link(file, place)
                return
        shutil.copy2(file, place)


former_versions_of = functools.cache(FormerVersions)
"""The executors of a program share them, because one may replace what a call of another has backed up."""
