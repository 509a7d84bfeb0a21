"""Uploads the user's files as bundles with parts, so that a change costs only its part (contract/data/cut-tree.ts)."""

import hashlib
import itertools
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ._connection import Connection
from ._file_set import upload_file_set
from ._scan_cache import Flusher, key_of, read_scans, write_scans

_MAX_ENTRIES = 25_000
"""A quarter of what a bundle may have, because the folders and links of the files count too."""
_MAX_PARTS = 128
_MAX_FOLDER_LENGTH = 128
_PART_WEIGHT = 2**20
_ENTRY_WEIGHT = 2**10


def upload_bundles(connection: Connection, files: Mapping[str, Path], links: Mapping[str, str] | None = None) -> list[dict[str, Any]]:
    """The `bundles` of a job spec for any number of the user's files."""
    names, bundles = sorted(files), []
    for start in range(0, len(names), _MAX_ENTRIES):
        own = {name: files[name] for name in names[start : start + _MAX_ENTRIES]}
        own_links = {path: target for path, target in (links or {}).items() if target in own}
        bundles.append(_upload_bundle(connection, own, own_links))
    return bundles


def _hash_of(name: str) -> int:
    value = 0x811C9DC5
    for unit in memoryview(name.encode("utf-16-le", "surrogatepass")).cast("H"):
        value = (value ^ unit) * 0x01000193 % 2**32
    for shift, factor in (16, 0x85EBCA6B), (13, 0xC2B2AE35):
        value = (value ^ value >> shift) * factor % 2**32
    return value


def _shared_length(*paths: str) -> int:
    """Of the folder that the paths share, with its slash."""
    one, other, length = min(paths), max(paths), 0
    while (end := one.find("/", length) + 1) and one[length:end] == other[length:end]:
        length = end
    return length


def cut(sizes: Mapping[str, int], links: Mapping[str, str]) -> list[tuple[str, list[str]]]:
    """The folder and the whole paths of each part, by the rule of `cutEntries`. `links` maps paths to those of files."""
    names = sorted([*sizes, *links])
    sums = [0, *itertools.accumulate(_ENTRY_WEIGHT + sizes.get(name, 0) for name in names)]
    shared = [0, *itertools.starmap(_shared_length, itertools.pairwise(names))]
    hashes = [_hash_of(name[length:].partition("/")[0]) for name, length in zip(names, shared, strict=True)]

    def weight_of(part: range) -> int:
        return sums[part.stop] - sums[part.start] if len(part) > 1 else 0

    def cut_of(part: range) -> int:
        length = _shared_length(names[part[0]], names[part[-1]])
        items = [part.start, *(n for n in part[1:] if shared[n] == length), part.stop]
        is_heavy = [sums[end] - sums[start] > _PART_WEIGHT for start, end in itertools.pairwise(items)]
        return min((is_heavy[n] == is_heavy[n + 1], hashes[at], at) for n, at in enumerate(items[1:-1]))[-1]

    def folder_of(own: list[str]) -> str:
        folder = own[0][: _shared_length(own[0], own[-1], *(links[name] for name in own if name in links))].removesuffix("/")
        while len(folder.encode("utf-16-le", "surrogatepass")) > 2 * _MAX_FOLDER_LENGTH:
            folder = folder.rpartition("/")[0]
        return folder

    parts = [range(len(names))]
    while len(parts) < _MAX_PARTS and weight_of(heaviest := max(parts, key=weight_of)) > _PART_WEIGHT:
        at, middle = parts.index(heaviest), cut_of(heaviest)
        parts[at : at + 1] = [range(heaviest.start, middle), range(middle, heaviest.stop)]
    groups = [names[part.start : part.stop] for part in parts]
    return [(folder_of(own) if len(groups) > 1 else "", own) for own in groups]


def _upload_bundle(connection: Connection, files: Mapping[str, Path], links: Mapping[str, str]) -> dict[str, Any]:
    statuses = {name: file.stat() for name, file in files.items()}
    sizes = {name: each.st_size for name, each in statuses.items()}
    if sum(sizes.values()) + _ENTRY_WEIGHT * (len(files) + len(links)) <= _PART_WEIGHT:
        return {"object": upload_file_set(connection, files, links)}
    parts, keys = [], []
    for folder, names in cut(sizes, links):
        start = len(folder) + bool(folder)
        own_links = {name[start:]: links[name][start:] for name in names if name in links}
        parts.append((folder, {name[start:]: files[name] for name in names if name in files}, own_links))
        keys.append(key_of({name[start:]: statuses[name] for name in names if name in files}, own_links, folder))
    known = read_scans()
    missing = connection.find_missing([known[key] for key in keys if key in known])
    references = []
    used = {key: known[key] for key in keys if key in known and known[key]["sha256"] not in missing}
    flusher = Flusher()
    for key, (folder, own, own_links) in zip(keys, parts, strict=True):
        may_cache = key is not None and key not in used and all(map(flusher.flush, own.values()))
        reference = used[key] if key in used else upload_file_set(connection, own, own_links)
        if key is not None and may_cache and key == key_of({name: file.stat() for name, file in own.items()}, own_links, folder):
            used[key] = reference
        references.append({**reference, "folder": folder} if folder else reference)
    write_scans(used)
    return {"object": references[0]} if len(references) == 1 else {"object": reference_of(references), "parts": references}


def reference_of(parts: list[dict[str, Any]]) -> dict[str, Any]:
    """As `refOfParts` in runtime/files/file-set-parts.ts."""
    text = "corpgrid.parts.v1\n"
    for part in parts:
        folder = f" {json.dumps(part['folder'], ensure_ascii=False)}" if "folder" in part else ""
        text += f"{part['sha256']} {part['size']}{folder}\n"
    return {"sha256": hashlib.sha256(text.encode()).hexdigest(), "size": sum(part["size"] for part in parts)}
