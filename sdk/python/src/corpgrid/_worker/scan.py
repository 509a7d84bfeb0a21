"""Scans the worker's folders after each batch, without the sandbox taking that for a search by a call."""

import contextlib
import hashlib
import os
import stat
import struct
import sys
from collections.abc import Iterator
from os import scandir  # Before the worker wraps it.

_SKIPPED = (".packages", "__pycache__")
_AT_FDCWD = -100
_AT_SYMLINK_NOFOLLOW = 0x100
_AT_EMPTY_PATH = 0x1000
_STATX_MODE_MTIME_AND_SIZE = 0x243
_STATX_BTIME = 0x800
_STATX = struct.Struct("=28xH10xQ64xqI132x")

Version = tuple[int, int, int]
"""A file's mtime, size and mode."""
FOLDER: Version = 0, 0, 0
mount_points: set[str] = set()
"""Both paths of each folder that is mounted twice. A scan from above skips them."""

_statx = None
if sys.platform == "linux":
    with contextlib.suppress(ImportError, OSError, AttributeError):
        import ctypes

        _buffer = ctypes.create_string_buffer(_STATX.size)
        _statx = ctypes.CDLL(None).statx


def digest_of(path: str | os.PathLike[str]) -> bytes:
    digest = hashlib.sha256()
    with open(path, "rb") as file:
        while block := file.read(2**20):
            digest.update(block)
    return digest.digest()


def stamp_of(version: Version | None) -> bytes:
    """Stands for the hash of a sent file that was replaced before the worker could hash it. Sent times have only microseconds."""
    return b"%d %d" % (version[0] // 1000, version[1]) if version and version[2] & stat.S_IRUSR else b""


def _version_of(entry: os.DirEntry[str], path: str) -> Version:
    # AT_EMPTY_PATH has no effect with a path, but the sandbox does not watch such a call. A watched one is several times as slow.
    if _statx and _statx(_AT_FDCWD, os.fsencode(path), _AT_SYMLINK_NOFOLLOW | _AT_EMPTY_PATH, _STATX_MODE_MTIME_AND_SIZE, _buffer) == 0:
        mode, size, seconds, nanoseconds = _STATX.unpack_from(_buffer)
        return seconds * 10**9 + nanoseconds, size, mode
    status = entry.stat(follow_symlinks=False)
    return status.st_mtime_ns, status.st_size, status.st_mode


def mode_of(path: str) -> int:
    """Zero if nothing is there."""
    if _statx is None:
        return os.lstat(path).st_mode if os.path.lexists(path) else 0
    is_found = _statx(_AT_FDCWD, os.fsencode(path), _AT_SYMLINK_NOFOLLOW | _AT_EMPTY_PATH, _STATX_MODE_MTIME_AND_SIZE, _buffer) == 0
    return _STATX.unpack_from(_buffer)[0] if is_found else 0


def birth_time(path: str | os.PathLike[str]) -> int:
    """In nanoseconds. Zero if it is unknown, as outside Linux."""
    if _statx is None:
        return 0
    buffer = ctypes.create_string_buffer(_STATX.size)  # The client calls it from several threads.
    _statx(_AT_FDCWD, os.fsencode(path), 0, _STATX_BTIME, buffer)
    seconds, nanoseconds = struct.unpack_from("=80xqI", buffer)
    return int(seconds * 10**9 + nanoseconds)


def exists_unrecorded(path: str) -> bool:
    return _statx(_AT_FDCWD, os.fsencode(path), _AT_EMPTY_PATH, 0, _buffer) == 0 if _statx else os.access(path, os.F_OK)


@contextlib.contextmanager
def unrecorded(folder: str) -> Iterator[str | int]:
    """What to list in place of the folder. The sandbox does not record the listing of one that was opened with O_APPEND."""
    if sys.platform != "linux":
        yield folder
        return
    opened = os.open(folder, os.O_DIRECTORY | os.O_APPEND)
    try:
        yield opened
    finally:
        os.close(opened)


def _below(folder: str) -> Iterator[tuple[str, Version]]:
    start = os.path.join(folder, "")
    with contextlib.suppress(OSError), unrecorded(folder) as opened:
        if not (entries := list(scandir(opened))):
            yield start, FOLDER
        for entry in entries:
            path = start + entry.name
            if not entry.is_dir(follow_symlinks=False):
                with contextlib.suppress(FileNotFoundError):
                    yield path, _version_of(entry, path)
            elif entry.name not in _SKIPPED and path not in mount_points:
                yield from _below(path)


def scan(path: str) -> Iterator[tuple[str, Version]]:
    """The files at or below a path, with their versions. An empty folder counts as one whose path ends with a separator."""
    if stat.S_ISDIR(mode_of(path)):
        yield from _below(path)
        return
    with contextlib.suppress(OSError):
        status = os.lstat(path)
        yield path, (status.st_mtime_ns, status.st_size, status.st_mode)
