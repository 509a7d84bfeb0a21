"""Remembers the file sets of unchanged files between runs, as sdk/client/pack/scan/scan.ts does. Every failure counts as a cache miss."""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

_SETTLED_NS = 2 * 10**9
"""A second write within the resolution of a file's times (2 s on FAT) would go unnoticed."""
_SHOWS_CHANGES = sys.platform == "linux"
"""Windows reports no ctime, and only Linux shows a write through a memory map (`Flusher`)."""
_WRITEBACK_NS = 15 * 60 * 10**9
_MAX_SINGLE_FLUSHES = 16
_SYNC_TIMEOUT_SECONDS = 10
_SCANS = "python-scans.json"
_MAX_RECORDS = 4_096


def cache_file(name: str) -> Path:
    if given := os.environ.get("CORPGRID_CACHE_DIR"):
        return Path(given, name)
    default = "~/Library/Caches" if sys.platform == "darwin" else "~/.cache"
    base = os.environ.get("XDG_CACHE_HOME", "")
    return Path(base if os.path.isabs(base) else default, "corpgrid", name).expanduser()


def key_of(files: Mapping[str, os.stat_result], context: object, folder: str) -> str | None:
    """Differs after any change of the files. None if a change might not show: they are too new, or the system does not show it."""
    newest = max((max(each.st_mtime_ns, each.st_ctime_ns) for each in files.values()), default=0)
    if not _SHOWS_CHANGES or newest > time.time_ns() - _SETTLED_NS:
        return None
    versions = [(name, s.st_dev, s.st_ino, s.st_mode, s.st_size, s.st_mtime_ns, s.st_ctime_ns) for name, s in files.items()]
    # A real inode with a precise ctime identifies a file wherever its folder has moved. FAT and some network drives have neither.
    is_identified = all(each.st_ino and each.st_ctime_ns % 10**6 for each in files.values())
    return hashlib.sha256(json.dumps([context, versions, "" if is_identified else folder]).encode()).hexdigest()


class Flusher:
    """Flushes recently changed files, so that a later write by `numpy.memmap` shows in their times (runtime/files/mapped-writes.ts)."""

    def __init__(self) -> None:
        self._count = 0
        self._flushed_devices: dict[int, bool] = {}
        self._tmpfs_devices: set[int] = set()
        with contextlib.suppress(OSError):
            mounts = re.findall(rb"(?m)^\d+ \d+ (\d+):(\d+) .* - tmpfs ", Path("/proc/self/mountinfo").read_bytes())
            self._tmpfs_devices = {os.makedev(int(major), int(minor)) for major, minor in mounts}

    def flush(self, file: Path) -> bool:
        """Returns whether each later write shows."""
        try:
            status = file.stat()
            if status.st_dev in self._tmpfs_devices:
                return False
            return status.st_ctime_ns < time.time_ns() - _WRITEBACK_NS or self._flush(file, status.st_dev)
        except (OSError, subprocess.SubprocessError):
            return False

    def _flush(self, file: Path, device: int) -> bool:
        self._count += 1
        if self._count > _MAX_SINGLE_FLUSHES and device not in self._flushed_devices:
            self._flushed_devices[device] = False
            subprocess.run(["/bin/sh", "-c", 'sync -f -- "$0" >/dev/null 2>&1 & wait $!', file], timeout=_SYNC_TIMEOUT_SECONDS, check=True)
            self._flushed_devices[device] = True
        if device not in self._flushed_devices:
            with file.open("rb") as opened:
                os.fsync(opened.fileno())
        return self._flushed_devices.get(device, True)


def read_scans() -> dict[str, dict[str, Any]]:
    """References to file sets by their keys, the most recently used last."""
    try:
        digest, _, records = cache_file(_SCANS).read_bytes().partition(b"\n")
    except (OSError, RuntimeError):
        return {}
    # The file is neither flushed nor locked.
    return dict(json.loads(records)) if digest == hashlib.sha256(records).hexdigest().encode() else {}


def write_scans(used: Mapping[str, dict[str, Any]]) -> None:
    others = [record for record in read_scans().items() if record[0] not in used]
    records = json.dumps([*others, *used.items()][-_MAX_RECORDS:]).encode()
    with contextlib.suppress(OSError, RuntimeError):
        cache_file(_SCANS).parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        cache_file(_SCANS).write_bytes(hashlib.sha256(records).hexdigest().encode() + b"\n" + records)
