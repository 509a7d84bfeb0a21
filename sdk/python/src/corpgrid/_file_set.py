"""Writes file sets, the format of a job's bundles (runtime/files/file-set.ts)."""

from __future__ import annotations

import hashlib
import json
import os
import posixpath
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ._chunks import FilePart, Part, file_part, size_of
from ._connection import Connection

_HELD_BYTES = 32 * 2**20
"""So many bytes of files are read once, into memory. Further ones are read again for the upload."""
_MAX_TIMES_BYTES = 15 * 2**20


def upload_file_set(
    connection: Connection,
    files: Mapping[str, Path | bytes | memoryview],
    links: Mapping[str, str] | None = None,
    *,
    is_named_by_hash: bool = False,
) -> dict[str, Any]:
    """Uploads the files, each under its key, and returns the reference to the set. Equal files give the same object on every system.

    With `links`, which maps further paths to those of files, the files also keep their permission to be executed.
    `is_named_by_hash`: each key is the SHA-256 of its file.
    """
    contents: dict[str, Part] = {}
    room = _HELD_BYTES
    for path in sorted(files):
        if not isinstance(file := files[path], Path):
            contents[path] = file
        elif (size := file.stat().st_size) <= room:
            contents[path], room = file.read_bytes(), room - size
        else:
            contents[path] = file_part(file)
    on_disk = {path: file for path, file in files.items() if isinstance(file, Path)}
    programs = {path for path, file in on_disk.items() if links is not None and os.name != "nt" and file.stat().st_mode & 0o100}
    hashes = {path: path if is_named_by_hash else _hash_of(data) for path, data in contents.items()}
    entries: list[dict[str, Any]] = [
        {"type": "file", "path": path, "size": size_of(data), "sha256": hashes[path], "executable": path in programs}
        for path, data in contents.items()
    ]
    for path, target in (links or {}).items():
        entries.append({"type": "link", "path": path, "target": posixpath.relpath(f"/{target}", posixpath.dirname(f"/{path}"))})
    entries.sort(key=lambda entry: entry["path"])
    listing = json.dumps(entries, separators=(",", ":"), ensure_ascii=False)
    parts = [f"corpgrid.files.v1\n{listing}\n".encode(), *contents.values()]
    return {"sha256": connection.upload_parts(parts, is_of_call=is_named_by_hash), "size": sum(map(size_of, parts))}


def upload_times(connection: Connection, versions: Mapping[str, tuple[int, ...]]) -> dict[str, Any]:
    """The `fileTimes` of a job spec, from sizes and nanoseconds. If not all fit, it has the largest files, and the worker sets the rest."""
    times = [(name, max(0, versions[name][1] // 1000)) for name in sorted(versions, key=lambda name: (-versions[name][0], name))]
    while len(listing := json.dumps(times).encode()) > _MAX_TIMES_BYTES:
        del times[len(times) // 2 :]
    return upload_file_set(connection, {"times.json": listing})


def _hash_of(part: Part) -> str:
    return part.sha256 if isinstance(part, FilePart) else hashlib.sha256(part).hexdigest()
