"""Looks up paths that another machine has chosen. A look-up on a network drive could tell a server of it, or send it credentials."""

import contextlib
import os
import re
import sys
from pathlib import Path

from .._program.secrets import is_secret_file

_LOCAL_TYPES = re.compile(r"ext\d|xfs|btrfs|zfs|f2fs|bcachefs|jfs|(tmp|ram|root|squash|ero|ecrypt)fs|overlay|(v|ex)fat|ntfs3?|fuseblk")
_MAX_LINKS = 40
"""As in Linux."""


def _mounts() -> dict[str, bool]:
    """Mount points, each with whether its file system is local. On Windows, any drive may be a share."""
    if sys.platform == "darwin":
        return {"/": True} | dict.fromkeys(("/net", "/network", "/volumes", "/home", "/system/volumes", "/dev"), False)
    mounts = {}
    with contextlib.suppress(OSError):
        for line in Path("/proc/self/mounts").read_bytes().splitlines():
            _, point, kind, *_ = os.fsdecode(line).split(" ")
            mounts[re.sub(r"\\(\d{3})", lambda code: chr(int(code[1], 8)), point)] = bool(_LOCAL_TYPES.fullmatch(kind))
    return mounts


class LocalDisk:
    def __init__(self, project: Path) -> None:
        """The user has chosen the `project`, so it is searched wherever it is."""
        self._project = project
        self._mounts = _mounts()

    def find(self, path: Path, links: int = 0, link: Path | None = None) -> Path | None:
        """The real path of an existing one that is absolute and normalized. It follows links itself, so that each step is checked first.

        A `link` of the project that leads to nothing counts as itself.
        """
        real = Path()
        for at, part in enumerate(path.parts):
            real /= part
            if self._project.is_relative_to(real):
                continue
            if not self._is_local(real):
                return None
            if links > _MAX_LINKS or not os.path.lexists(real):
                return link
            with contextlib.suppress(OSError, ValueError):  # It is no link.
                target = real.parent.joinpath(os.readlink(real), *path.parts[at + 1 :])
                is_own = real == path and self._project in path.parents
                return self.find(Path(os.path.normpath(target)), links + 1, link or (path if is_own else None))
        return real

    def is_private(self, path: Path) -> bool:
        """Whether it looks secret, or is hidden and outside the project. A machine may name such a file only to have the user send it."""
        for each in (path, self.find(path) or path):
            parts = Path(os.path.relpath(each, self._project)).parts
            is_hidden = any(part.startswith(".") and part != ".." for part in parts)
            if is_secret_file("/".join(parts)) or (is_hidden and ".." in parts):
                return True
        return False

    def _is_local(self, path: Path) -> bool:
        for folder in (path, *path.parents):
            is_local = self._mounts.get(str(folder).lower() if sys.platform == "darwin" else str(folder))
            if folder == self._project or is_local is not None:
                return folder == self._project or bool(is_local)
        return False
