"""Writes file sets, the format of a job's bundles (runtime/files/file-set.ts)."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ._connection import Connection


def upload_file_set(connection: Connection, files: Mapping[str, Path | bytes]) -> dict[str, Any]:
    """Uploads the files, each under its key, and returns the reference to the set. Equal files give the same object on every system."""
    contents = {path: file if isinstance(file := files[path], bytes) else file.read_bytes() for path in sorted(files)}
    entries = [
        {"type": "file", "path": path, "size": len(data), "sha256": hashlib.sha256(data).hexdigest(), "executable": False}
        for path, data in contents.items()
    ]
    listing = json.dumps(entries, separators=(",", ":"), ensure_ascii=False)
    data = b"".join([f"corpgrid.files.v1\n{listing}\n".encode(), *contents.values()])
    return {"sha256": connection.upload(data), "size": len(data)}
