"""The patterns of `outputs`. As in a shell, a wildcard does not match a leading dot. A pattern that matches a folder takes its files."""

import glob
import itertools
import os
import re
import stat
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path

from .._file_patterns import shared_pattern

REPLACED_FOLDER = ".corpgrid-replaced-by-apply"
"""As in contract/jobs/results-layout.ts. It is no part of the project."""
TOOL_CACHE = re.compile(
    r"(^|/)(__pycache__|node_modules|\.cache/huggingface"
    r"|\.((mypy|pytest|ruff)_cache|hypothesis|ipynb_checkpoints|gradle|snakemake|ninja_(log|deps)|corpgrid-[^/]*))(/|$)"
)
"""Only names that a certain tool has chosen. A program may keep its results in any other, also in `.cache`."""
_CACHE_MARKS = ("CACHEDIR.TAG", "pyvenv.cfg", "func_code.py")
"""A folder with one of these is a cache. `joblib.Memory` writes the last."""
_search, _search_hidden = glob.iglob, Path.glob  # Before the worker wraps them.


def is_cache(folder: str, name: str) -> bool:
    """Whether a path below the folder holds what a tool makes again if it is missing. `name` has slashes."""
    parts = name.split("/")
    folders = (os.path.join(folder, *parts[:length]) for length in range(1, len(parts) + 1) if parts[length - 1] != "..")
    is_known = TOOL_CACHE.search(name) or (parts[-1] == ".gitignore" and is_of_joblib(os.path.join(folder, name)))
    return bool(is_known) or any(os.access(os.path.join(each, mark), os.F_OK) for each in folders for mark in _CACHE_MARKS)


def is_of_joblib(file: str) -> bool:
    """`joblib.Memory` writes a .gitignore above its cache."""
    return (
        os.path.isfile(file) and bool(os.stat(file).st_mode & stat.S_IRUSR) and Path(file).read_bytes().startswith(b"# Created by joblib")
    )


def is_home_cache(home: str, name: str) -> bool:
    """Nobody keeps results in the `.cache` of a home."""
    return bool(shared_pattern("toolCache").search(name)) or is_cache(home, name)


def found_by(pattern: str, has_hidden: bool = False) -> Iterator[str]:
    """Takes an absolute pattern."""
    start = Path(literal_start(pattern.replace(os.sep, "/")) or "/")
    rest = os.path.relpath(pattern, start)
    found = map(str, _search_hidden(start, rest)) if has_hidden and rest != "." else _search(pattern, recursive=True)
    return (os.path.normpath(path) for path in found if "__pycache__" not in path and REPLACED_FOLDER not in path)


def has_wildcard(pattern: str) -> bool:
    return bool(re.search(r"[*?[]", re.sub(r"\[[*?[]\]", "", pattern)))


def literal_start(pattern: str) -> str:
    """The parts before the first wildcard."""
    return "/".join(itertools.takewhile(lambda part: not re.search(r"[*?[]", part), pattern.split("/")))


def matches(pattern: str, path: str) -> bool:
    names = path.split("/")
    reached = {0}
    for part in [*filter(None, pattern.split("/")), "**"]:
        if part == "**":
            for at, name in enumerate(names):
                if at in reached and not name.startswith("."):
                    reached.add(at + 1)
        else:
            reached = {at + 1 for at in reached if at < len(names) and _matches_name(part, names[at])}
    return len(names) in reached


def _matches_name(part: str, name: str) -> bool:
    return part == name or (fnmatchcase(name, part) and (part.startswith(".") or not name.startswith(".")))
