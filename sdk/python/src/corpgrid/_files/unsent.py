"""Lists the files of the project that a detached map lacks, so that a program in another folder can tell its misses."""

import glob
import hashlib
import itertools
import os
from collections.abc import Set
from pathlib import Path
from urllib.parse import quote

from .._environment.own_code import not_ignored
from .._program.secrets import is_secret_file
from .._worker.patterns import TOOL_CACHE, matches
from .inputs import is_project
from .record import Origin

_MAX_CHARACTERS = 16_000


def _hash_of(pattern: str) -> str:
    return "." + hashlib.sha256(pattern.encode(errors="replace")).hexdigest()[:12]


def describe(origin: Origin) -> str:
    """Of a file that `run` would not send, it has only the hashes of its name and of the pattern for its suffix."""
    project = origin.project
    folders = sorted({project, *(each for each in origin.sent if project in each.parents and each.is_dir())})
    listings = [[each for each in folder.glob("[!.]*") if each not in origin.sent] for folder in folders]
    # The folders take turns, so that a large one does not fill the list.
    paths = itertools.islice(filter(None, itertools.chain.from_iterable(itertools.zip_longest(*listings))), _MAX_CHARACTERS)
    names = {path: name for path in paths if not TOOL_CACHE.search(name := path.relative_to(project).as_posix())}
    public = {*not_ignored(project, [path for path, name in names.items() if not is_secret_file(name)])} if is_project(project) else set()
    words = []
    for path, name in names.items():
        alike = name if path in origin.stand_ins else f"{name.removesuffix(path.name)}*{path.suffix}"
        words += [quote(os.fsencode(name))] if path in public else [_hash_of(name), _hash_of(alike)]
    return " ".join([*dict.fromkeys(words), ""])[:_MAX_CHARACTERS].rpartition(" ")[0]


def lacking(described: Set[str], folder: Path, pattern: str) -> list[str]:
    """Takes the unquoted words of `describe`, and returns the matching files that the folder lacks."""
    if _hash_of(pattern) in described and not any(folder.glob(pattern)):
        return [pattern]
    candidates = described if glob.has_magic(pattern) else described & {pattern}
    names = (name for name in candidates if name[0] != "." and ("**" in pattern or name.count("/") == pattern.count("/")))
    return [name for name in names if matches(pattern, name) and not (folder / name).exists()]
