"""Writes file sets, the format of a job's bundles (runtime/files/file-set.ts)."""

from __future__ import annotations

import hashlib
import json
import os
import posixpath
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ._connection import Connection


def upload_file_set(connection: Connection, files: Mapping[str, Path | bytes], links: Mapping[str, str] | None = None) -> dict[str, Any]:
    """Uploads the files, each under its key, and returns the reference to the set. Equal files give the same object on every system.

    With `links`, which maps further paths to those of files, the files also keep their permission to be executed.
    """
    contents = {path: file if isinstance(file := files[path], bytes) else file.read_bytes() for path in sorted(files)}
    programs = {path for path, file in files.items() if links is not None and os.name != "nt" and os.stat(file).st_mode & 0o100}
    entries: list[dict[str, Any]] = [
        {"type": "file", "path": path, "size": len(data), "sha256": hashlib.sha256(data).hexdigest(), "executable": path in programs}
        for path, data in contents.items()
    ]
    for path, target in (links or {}).items():
        entries.append({"type": "link", "path": path, "target": posixpath.relpath(f"/{target}", posixpath.dirname(f"/{path}"))})
    entries.sort(key=lambda entry: entry["path"])
    listing = json.dumps(entries, separators=(",", ":"), ensure_ascii=False)
    data = b"".join([f"corpgrid.files.v1\n{listing}\n".encode(), *contents.values()])
    return {"sha256": connection.upload(data), "size": len(data)}
