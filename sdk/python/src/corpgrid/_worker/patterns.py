"""The patterns of `outputs`. As in a shell, a wildcard does not match a leading dot. A pattern that matches a folder takes its files."""

import itertools
import re
from fnmatch import fnmatchcase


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
