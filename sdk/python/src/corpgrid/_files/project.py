"""Chooses the files of a workflow's folder that a command gets besides its declared inputs."""

import contextlib
import glob
import itertools
import os
import re
import stat
from collections.abc import Container, Iterable, Mapping
from pathlib import Path

from .._program.secrets import is_secret_file
from .._worker.scan import birth_time

Version = tuple[int, int, int]
"""A file's size, mtime and ctime. The ctime shows an edit that has kept the others."""
InodeVersion = tuple[Version, int]
"""With the inode, which tells a replaced file from an edited one."""
Versions = dict[str, Version]
"""By absolute path."""

_TOOLS = re.compile(r"\.(git.*|hg|svn|snakemake.*|corpgrid-.*|DS_Store|pixi|idea|vscode|ipynb_checkpoints|_.*|\w+_cache)|__pycache__")
_MIN_FILE_BYTES = 2**10
"""What a smaller file counts for, so that a size also limits the number of files."""


def is_of_tool(name: str) -> bool:
    return bool(_TOOLS.fullmatch(name))


class Listing:
    """What the folders hold now, apart from Python environments and the state of tools."""

    def __init__(self, folders: Iterable[str]) -> None:
        self.files: Versions = {}
        self.folders: dict[str, int] = {}
        """With their modification times."""
        self.withheld: set[str] = set()
        """Hidden, unreadable and special files, those that may hold secrets, and links to folders."""
        for folder in sorted(folders):
            if folder not in self.folders:
                self._add(folder)

    def _add(self, folder: str) -> None:
        self.folders[folder] = os.stat(folder).st_mtime_ns
        for entry in list(os.scandir(folder)):
            with contextlib.suppress(FileNotFoundError):  # The workflow removes temporary files at any time.
                if is_of_tool(entry.name) or (os.path.isdir(entry) and os.path.exists(f"{entry.path}/pyvenv.cfg")):
                    continue
                is_allowed = entry.name[0] != "." and not is_secret_file(entry.name) and os.access(entry, os.R_OK)
                if is_allowed and entry.is_dir(follow_symlinks=False):
                    self._add(entry.path)
                elif is_allowed and os.path.isfile(entry):
                    self.files[entry.path] = version_of(entry.stat())
                else:
                    self.withheld.add(entry.path)


def version_of(status: os.stat_result) -> Version:
    return status.st_size, status.st_mtime_ns, status.st_ctime_ns


def current_version(path: Path, links: Container[Path] = ()) -> InodeVersion | None:
    """A folder has only its time of birth and its inode. None if nothing is there. It does not follow `links` and dangling ones."""
    try:
        status = os.stat(path, follow_symlinks=path not in links)
        return (0, 0, birth_time(path)) if stat.S_ISDIR(status.st_mode) else version_of(status), status.st_ino
    except OSError:
        return current_version(path, [path]) if path not in links and os.path.islink(path) else None


def is_same_file(path: Path, before: InodeVersion | None, now: InodeVersion | None) -> bool:
    """Linux gives a new file the inode of a removed one."""
    return before is not None and now is not None and before[1] == now[1] and birth_time(path) <= before[0][2]


def smallest(files: Mapping[str, Version], limit: int) -> Versions:
    ordered = sorted(files, key=lambda file: (files[file][0], file))
    totals = itertools.accumulate(max(files[file][0], _MIN_FILE_BYTES) for file in ordered)
    return {file: files[file] for file, total in zip(ordered, totals, strict=True) if total <= limit}


def mentioned(texts: Iterable[str]) -> set[str]:
    """The existing paths that the texts or their words name, also as a pattern. The working folder and its parents do not count."""
    # A command does not read the folder that it creates, and a compiler's option has no space before its path.
    texts = (re.sub(r"\bmkdir [^;&|\n]*|(?<!\S)-[IL]", "", text) for text in texts)
    words = {word for text in texts for word in (text, *re.split(r"""[\s"'`=,;:|&<>()]+""", text)) if re.search(r"\w", word)}
    found = {os.path.abspath(path) for word in words if "\0" not in word for path in ([word] if os.path.exists(word) else glob.glob(word))}
    return {path for path in found if not is_within(os.getcwd(), {path})}


def is_within(path: str, places: set[str]) -> bool:
    while path and path not in places:
        path = path.rpartition(os.sep)[0]
    return bool(path)
