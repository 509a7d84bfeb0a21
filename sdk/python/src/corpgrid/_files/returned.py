"""Remembers which files calls have returned, so that a later run can replace them unless somebody has edited them."""

import contextlib
import functools
import hashlib
import os
from pathlib import Path

from .._scan_cache import cache_file
from .._worker.scan import digest_of

_ENTRY_BYTES = 32
"""Half of the hash of a path, and half of that of its content. A later entry replaces an earlier one."""


def _key_of(path: Path) -> bytes:
    return hashlib.sha256(os.fsencode(path)).digest()[:16]


def _digest_of(path: Path) -> bytes:
    return link_digest(os.fsencode(os.readlink(path))) if path.is_symlink() else digest_of(path)


def link_digest(target: bytes) -> bytes:
    """No file has it, so a link gives no right to replace its target."""
    return hashlib.sha512(target).digest()


class ReturnedFiles:
    def __init__(self, project: Path, job: str = "") -> None:
        """With `job`, it has only the files of that detached map."""
        self._project = project
        self._job = job

    def _key(self, path: Path) -> bytes:
        return _key_of(path.relative_to(self._project) / self._job)

    @functools.cached_property
    def _lists(self) -> list[Path]:
        """By the project's inode, which survives a renaming, and by its path, because some file systems change their inodes."""
        return [cache_file(f"python-outputs/{name}") for name in (self._project.stat().st_ino, _key_of(self._project).hex())]

    @functools.cached_property
    def _digests(self) -> dict[bytes, bytes]:
        with contextlib.suppress(OSError, RuntimeError):
            data = b"".join(each.read_bytes() for each in self._lists if each.exists())
            return {data[at : at + 16]: data[at + 16 : at + _ENTRY_BYTES] for at in range(0, len(data), _ENTRY_BYTES)}
        return {}

    def has(self, path: Path) -> bool:
        with contextlib.suppress(OSError, ValueError):
            known = self._digests.get(self._key(path))
            return known is not None and _digest_of(path).startswith(known)
        return False

    def had(self, path: Path) -> bool:
        """Also if the file was edited since."""
        return path.is_relative_to(self._project) and self._key(path) in self._digests

    def add(self, path: Path, digest: bytes) -> None:
        if self._digests.get(key := self._key(path)) != digest[:16]:
            self._digests[key] = digest[:16]
            # Without the entry, a later run only refuses to replace the file.
            with contextlib.suppress(OSError, RuntimeError):
                for each in self._lists:
                    each.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                    with each.open("ab") as file:
                        file.write(key + digest[:16])
