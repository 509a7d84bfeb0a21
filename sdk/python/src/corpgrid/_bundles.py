"""Uploads the user's files as bundles with parts, so that a change costs only its part (sdk/client/pack/cut-tree.ts)."""

from __future__ import annotations

import hashlib
import itertools
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ._connection import Connection
from ._file_set import upload_file_set
from ._scan_cache import key_of, read_scans, write_scans

_MAX_ENTRIES = 25_000
"""A quarter of what a bundle may have, because the folders and links of the files count too."""
_MAX_PARTS = 128
_PART_WEIGHT = 2**20
_ENTRY_WEIGHT = 2**10


def upload_bundles(connection: Connection, files: Mapping[str, Path], links: Mapping[str, str] | None = None) -> list[dict[str, Any]]:
    """The `bundles` of a job spec for any number of the user's files."""
    names, bundles = sorted(files), []
    for start in range(0, len(names), _MAX_ENTRIES):
        own = {name: files[name] for name in names[start : start + _MAX_ENTRIES]}
        bundles.append(_upload_bundle(connection, own, {path: target for path, target in (links or {}).items() if target in own}))
    return bundles


def _cut(weights: Mapping[str, int]) -> list[list[str]]:
    """Splits the heaviest range of the sorted paths again and again: beside a large file, or else at the path with the lowest hash."""
    names = sorted(weights)
    sums = [0, *itertools.accumulate(weights[name] for name in names)]
    is_large = [weights[name] > _PART_WEIGHT for name in names]
    ranks = [(is_large[n] == is_large[n - 1], hashlib.sha256(os.fsencode(name)).digest()) for n, name in enumerate(names)]

    def weight_of(part: range) -> int:
        return sums[part.stop] - sums[part.start] if len(part) > 1 else 0

    parts = [range(len(names))]
    while len(parts) < _MAX_PARTS and weight_of(heaviest := max(parts, key=weight_of)) > _PART_WEIGHT:
        cut = min(heaviest[1:], key=ranks.__getitem__)
        at = parts.index(heaviest)
        parts[at : at + 1] = [range(heaviest.start, cut), range(cut, heaviest.stop)]
    return [names[part.start : part.stop] for part in parts]


def _upload_bundle(connection: Connection, files: Mapping[str, Path], links: Mapping[str, str]) -> dict[str, Any]:
    statuses = {name: file.stat() for name, file in files.items()}
    weights = dict.fromkeys(links, _ENTRY_WEIGHT) | {name: _ENTRY_WEIGHT + each.st_size for name, each in statuses.items()}
    if sum(weights.values()) <= _PART_WEIGHT:
        return {"object": upload_file_set(connection, files, links)}
    parts = [({n: files[n] for n in names if n in files}, {n: links[n] for n in names if n in links}) for names in _cut(weights)]
    keys = [key_of({name: statuses[name] for name in own}, own_links) for own, own_links in parts]
    known = read_scans()
    missing = connection.find_missing([known[key] for key in keys if key in known])
    if missing is None:  # A coordinator up to version 0.3.0 takes no parts.
        return {"object": upload_file_set(connection, files, links)}
    references = []
    used = {key: known[key] for key in keys if key in known and known[key]["sha256"] not in missing}
    for key, (own, own_links) in zip(keys, parts, strict=True):
        references.append(used[key] if key in used else upload_file_set(connection, own, own_links))
        if key is not None and key not in used and key == key_of({name: file.stat() for name, file in own.items()}, own_links):
            used[key] = references[-1]
    write_scans(used)
    return {"object": references[0]} if len(references) == 1 else {"object": _reference_of(references), "parts": references}


def _reference_of(parts: list[dict[str, Any]]) -> dict[str, Any]:
    """As `refOfParts` in runtime/files/file-set-parts.ts."""
    lines = "".join(f"{part['sha256']} {part['size']}\n" for part in parts)
    return {"sha256": hashlib.sha256(f"corpgrid.parts.v1\n{lines}".encode()).hexdigest(), "size": sum(part["size"] for part in parts)}
