"""Lists the files that a detached map lacks, so that a program in another folder can tell its misses.

The list has the unsent entries of each sent folder and of those above the project. What lies below an unsent folder counts as missed.
"""

import contextlib
import fnmatch
import glob
import hashlib
import json
import os
import posixpath
import zlib
from collections.abc import Iterator
from pathlib import Path

from .._environment.own_code import not_ignored
from .._pickler import source_files
from .._program.secrets import is_secret_file
from .._worker.patterns import TOOL_CACHE, has_wildcard
from .inputs import is_project
from .record import Origin

FILE = ".corpgrid-unsent"


def _hash_of(name: str) -> str:
    """No name has a slash."""
    return "/" + hashlib.sha256(name.encode(errors="replace")).hexdigest()[:12]


def _kind_of(name: str) -> str:
    """The pattern for the names with its suffix. That of a pattern matches all that the pattern does."""
    suffix = Path(name).suffix
    return f"{'.' * name.startswith('.')}*{'' if glob.has_magic(suffix) or ']' in suffix else suffix}"


def _name_in(project: Path, path: Path) -> str:
    return Path(os.path.relpath(path, project)).as_posix()


def describe(origin: Origin, script: str) -> bytes:
    """Of a file that `run` would not send, it has only the hashes of its name and of the patterns for its kind."""
    project = origin.project
    names: dict[Path, str] = {}
    for folder in {project, *project.parents, *(each for each in origin.sent if project in each.parents and each.is_dir())}:
        with contextlib.suppress(OSError):
            unsent = (path for path in folder.iterdir() if path not in origin.sent and not project.is_relative_to(path))
            names |= {path: _name_in(project, path) for path in unsent}
    names = {path: name for path, name in names.items() if not TOOL_CACHE.search(name)}
    plain = [path for path, name in names.items() if "/." not in f"/{name}" and not is_secret_file(name)]
    public = {*not_ignored(project, plain)} if is_project(project) else set()
    folders: dict[str, set[str]] = {}
    for path, name in names.items():
        kinds = [] if path in origin.stand_ins else [_kind_of(path.name), _kind_of(path.name[0])]
        words = [path.name] if path in public else map(_hash_of, [path.name, *kinds])
        folders.setdefault(posixpath.dirname(name), set()).update(words)
    sources = [_name_in(project, Path(each)) for each in (script, *source_files) if project in Path(each).parents]
    places = [(start, _name_in(project, folder)) for start, folder in origin.places if folder.anchor == project.anchor]
    places.append((f"{project.as_posix()}/", "."))
    return zlib.compress(json.dumps([{folder: sorted(words) for folder, words in folders.items()}, places, sources]).encode())


class Unsent:
    def __init__(self, described: bytes, folder: Path) -> None:
        """`folder` is the one in which the map is collected. The files that it has are judged as for any other call."""
        folders, self._places, self._sources = json.loads(zlib.decompress(described))
        self._folders: dict[str, set[str]] = {name: {*words} for name, words in folders.items()}
        self._folder = folder

    def of_search(self, pattern: str, has_hidden: bool = False) -> Iterator[str]:
        """The names or patterns of the unsent files that the search may have needed."""
        project = self._places[-1][0]
        # Libraries look for their own files by absolute paths too, but only at the root or under hidden names.
        if pattern.startswith("/".join(project.split("/")[:2]) + "/") and "/." not in pattern:
            pattern = posixpath.relpath(pattern, project)
        parts = pattern.split("/")
        for folder in self._folders if has_wildcard(pattern) else self._folders.keys() & {"/".join(parts[:at]) for at in range(len(parts))}:
            for at in _reached(parts, folder.split("/") if folder else []):
                # A link or a folder with a name that is hidden from this list cannot be told from a file.
                if at == len(parts) - 1 or not has_wildcard(parts[at]):
                    yield from self._matching(folder, parts[at], has_hidden)

    def of_record(self, kind: str, subject: str, detail: str = "") -> Iterator[str]:
        """For an observation of a sandbox, whose home is also its /tmp."""
        subject = f"/tmp{subject[1:]}" if subject.startswith("~/") else subject
        places = [(start, folder) for start, folder in self._places if f"{subject}/".startswith(start) and (start or subject[0] != "/")]
        # Any absolute path has the place "/", so it would count as a miss if a folder above the project has an `etc` or a `tmp`.
        for start, folder in sorted((place for place in places if place[0] != "/"), key=lambda place: -len(place[0]))[:1]:
            name = posixpath.normpath(posixpath.join(folder, subject[len(start) :]))
            own = self._places[-1][0].split("/")[-2]
            name = posixpath.normpath(f"./{name.removeprefix(f'../{own}')}") if f"{name}/".startswith(f"../{own}/") else name
            if kind == "missing" and name not in self._sources and not name.endswith("pyvenv.cfg") and ".git" not in name.split("/"):
                yield from self.of_search(glob.escape(name))
            elif kind in ("searched", "walked") and (subject != "." or detail):
                yield from self.of_search(posixpath.normpath(f"{glob.escape(name)}/{'**/*' if detail else '*'}"))
            elif kind == "listed" and subject != "." and name != "..":
                found = self._matching("" if name == "." else name, "*", False)
                yield from (each for each in found if not each.endswith((".py", ".ipynb")))

    def _matching(self, folder: str, part: str, has_hidden: bool) -> Iterator[str]:
        words, here = self._folders.get(folder, set()), self._folder / folder
        if has_wildcard(part):
            names = [word for word in fnmatch.filter(words, part) if word[0] != "/"]
            kinds = {_kind_of(part), *([f".{_kind_of(part)}"] if has_hidden and part[0] == "*" else [])}
            names += [kind for kind in kinds if _hash_of(kind) in words and not any(glob.iglob(kind, root_dir=here))]
        else:
            name = part.replace("[*]", "*").replace("[?]", "?").replace("[[]", "[")
            names = [name] if words & {name, _hash_of(name)} else []
        return (posixpath.join(folder, name) for name in names if not os.path.lexists(here / name))


def _reached(parts: list[str], folders: list[str]) -> set[int]:
    """The places of the parts of a pattern that apply to the entries of a folder."""
    reached = {0}
    for name in (*folders, None):
        for at, part in enumerate(parts):
            reached |= {at + 1} if at in reached and part == "**" else set()
        reached -= {len(parts)}
        if name is not None:
            matching = (at for at in reached if fnmatch.fnmatchcase(name, parts[at]) and (name != ".." or parts[at] == name))
            reached = {at + (parts[at] != "**") for at in matching}
    return reached
