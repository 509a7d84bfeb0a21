"""Lets the client tell whether a call's search has found fewer files on the worker than it would find in the project."""

import fnmatch
import sys
from os import listdir  # Before the worker wraps it.
from pathlib import Path

from .objects import is_own_module
from .patterns import literal_start


def count_matches(path: Path) -> int:
    """The visible entries of one folder that match the first wildcard of a pattern."""
    folder = Path(literal_start(path.as_posix()))
    wildcard = next((part for part in path.relative_to(folder).parts if part != "**"), "*")
    return sum(not name.startswith(".") and name != "__pycache__" for name in fnmatch.filter(listdir(folder), wildcard))


def is_own_search(*through: str) -> bool:
    """Whether the program itself has started the search, directly or through these modules. Libraries list many folders in vain."""
    frame = sys._getframe(2)
    while frame.f_back and str(frame.f_globals.get("__name__")).split(".")[0] in through:
        frame = frame.f_back
    return is_own_module(str(frame.f_globals.get("__name__")))
