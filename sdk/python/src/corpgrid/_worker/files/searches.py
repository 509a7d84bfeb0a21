"""Notes the searches of calls for files, which may find too little.

The record of the sandbox lacks the patterns of searches, does not say which call of a shard made one, and exists only on Linux.
"""

import contextlib
import functools
import genericpath
import glob
import os
import pathlib
import sys
import types
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from ..messages import Search
from ..patterns import found_by, has_wildcard
from ..scan import Version, unrecorded
from ..withheld import is_own_caller
from .places import Places

STANDARD = ("corpgrid", *sys.stdlib_module_names - {"importlib", "tempfile", "threading", "traceback", "linecache"})
"""The modules that use a path because their caller has named it."""


def _except_package_searches(listdir: Callable[..., Any]) -> Callable[..., Any]:
    """Keeps the listings of `sys.path` out of the record, which many libraries make through `importlib.metadata`."""

    @functools.wraps(listdir)
    def listing(path: Any = None) -> Any:
        with unrecorded(path) if type(path) is str and path in sys.path else contextlib.nullcontext(path) as opened:
            return listdir(opened)

    return listing


class Searches:
    def __init__(self, places: Places, stand_ins: Mapping[str, Version]) -> None:
        self._places = places
        self._stand_ins = stand_ins
        self.pending: dict[str, tuple[bool, bool] | None] = {}
        """By pattern, with the last fields of its `Search`."""
        self.checked: set[str] = set()
        """The paths that the program has looked for without writing to them, and has not found."""
        self._watch_searches()
        self._watch_checks()
        sys.meta_path.append(types.SimpleNamespace(find_spec=self._note_import))

    def note_path(self, path: str) -> None:
        self.pending[glob.escape(self._places.name_of(path))] = None

    def note_missing(self, given: str, is_check: bool = True) -> None:
        """Libraries look for many settings in the home, so only the program's own look-ups count there."""
        if not (path := os.path.abspath(given)).startswith(self._places.own):
            is_setting = self._places.is_private(path) and is_own_caller(*STANDARD)
            name = f"~{path.removeprefix(self._places.home or '')}" if is_setting else self._places.name_of(given)
            self.pending[glob.escape(name)] = None
            self.checked.update([path] if is_check else [])

    def _note_import(self, name: str, folders: Sequence[str] | None = None, _: object = None) -> None:
        """No finder has the module. The project may have it, if the program has computed its name."""
        for folder in (folders or sys.path) if is_own_caller("importlib", "_frozen_importlib") else ():
            if type(folder) is str and (path := os.path.abspath(f"{folder}/{name.rpartition('.')[2]}")).startswith(self._places.cwd):
                self.pending.update(dict.fromkeys(glob.escape(self._places.name_of(path)) + end for end in (".py", "/*.py")))

    def take(self, counts: bool) -> list[Search]:
        """Call it before the outputs are removed. A folder that the call has made was not missed."""
        searches, self.pending = [Search(pattern, None, *kind or ()) for pattern, kind in self.pending.items()], {}

        def counted(search: Search, pattern: str) -> Search:
            found = [*found_by(pattern, search.has_hidden)]
            return search._replace(matches=len(found if has_wildcard(search.pattern) else {*found} - self._stand_ins.keys()))

        whole = [(each, os.path.join(glob.escape(self._places.cwd), each.pattern)) for each in searches]
        return [counted(each, pattern) if counts else each for each, pattern in whole if not os.path.isdir(pattern)]

    def _note_search(self, pattern_of: Callable[..., Any], is_own: bool, has_hidden: bool, /, *args: Any, **kwargs: Any) -> None:
        with contextlib.suppress(OSError, TypeError, ValueError):
            if not (pattern := os.fsdecode(pattern_of(*args, **kwargs))).startswith(self._places.own):
                kind = is_own, is_own and (has_hidden or bool(kwargs.get("include_hidden")))
                name = self._places.name_of(pattern)
                self.pending[name] = max(kind, self.pending.get(name) or kind)

    def _watch_searches(self) -> None:
        """A search in a folder that was not sent raises nothing. Those of libraries count only if they find nothing."""

        def below(folder: Any = ".", *rest: Any) -> str:
            return os.path.join(glob.escape(os.fsdecode(folder or ".")), *map(os.fsdecode, rest))

        def watched(search: Callable[..., Any], pattern_of: Callable[..., str], has_hidden: bool = False) -> Callable[..., Any]:
            def results(found: Iterator[Any], note: Callable[[], None]) -> Iterator[Any]:
                is_empty = True
                for each in found:
                    is_empty = False
                    yield each
                if is_empty:
                    note()

            @functools.wraps(search)
            def searching(*args: Any, **kwargs: Any) -> Any:
                is_own = is_own_caller("glob", "shutil", "corpgrid")
                note = functools.partial(self._note_search, pattern_of, is_own, has_hidden, *args, **kwargs)
                if is_own:
                    note()
                return results(search(*args, **kwargs), note)

            return searching

        def listing(search: Callable[..., Any]) -> Callable[..., Any]:
            @functools.wraps(search)
            def searching(path: Any = None) -> Any:
                if is_own_caller("shutil", "tarfile"):
                    self._note_search(below, True, True, path, "*")
                return search(path)

            return searching

        def walking(walk: Callable[..., Any]) -> Callable[..., Any]:
            """The program may skip folders, so each one counts by itself."""

            def steps(found: Iterator[Any]) -> Iterator[Any]:
                for step in found:
                    self._note_search(below, True, True, step[0], "*")
                    yield step

            @functools.wraps(walk)
            def searching(top: Any, *args: Any, **kwargs: Any) -> Any:
                is_own = is_own_caller("shutil", "pathlib", "corpgrid")
                if is_own or not os.path.isdir(top):
                    self._note_search(below, False, False, top, "**", "*")
                return steps(walk(top, *args, **kwargs)) if is_own else walk(top, *args, **kwargs)

            return searching

        os.scandir = listing(os.scandir)
        os.supports_fd.update([os.scandir] if os.name == "posix" else [])
        os.listdir = listing(_except_package_searches(os.listdir))
        glob.iglob = watched(glob.iglob, lambda pathname, root_dir=None, **_: below(root_dir, pathname))
        os.walk = walking(os.walk)
        if sys.version_info[:2] == (3, 12):  # Later versions call `os.walk`.
            pathlib.Path.walk = walking(pathlib.Path.walk)  # type: ignore[method-assign]
        pathlib.Path.iterdir = watched(pathlib.Path.iterdir, lambda path: below(path, "*"), True)  # type: ignore[method-assign]
        for name, middle in (("glob", ""), ("rglob", "**")):
            search = getattr(pathlib.Path, name)
            setattr(pathlib.Path, name, watched(search, lambda path, pattern, middle=middle, **_: below(path, middle, pattern), True))

    def _watch_checks(self) -> None:
        """Only the program's own checks count, because libraries look for many files that they do not need."""

        def watch(owner: Any, name: str) -> None:
            check = getattr(owner, name)

            @functools.wraps(check)
            def watched(path: Any, *args: Any, **options: Any) -> Any:
                found = check(path, *args, **options)
                if (
                    not found
                    and is_own_caller()
                    and (not os.path.lexists(path) or (owner is os and os.path.abspath(path) in self._stand_ins))
                ):
                    with contextlib.suppress(TypeError, ValueError):
                        self.note_missing(os.fsdecode(path))
                return found

            if owner is os.path and check.__module__ == "genericpath":
                setattr(genericpath, name, watched)  # A pickle names the function by that module.
            elif owner is os.path:
                watched.__module__ = owner.__name__
            setattr(owner, name, watched)

        supporting = [each for each in (os.supports_dir_fd, os.supports_effective_ids, os.supports_follow_symlinks) if os.access in each]
        watch(os, "access")
        for each in supporting:
            each.add(os.access)
        for name in ("exists", "isfile", "isdir", "lexists", "islink"):
            watch(os.path, name)
        for name in ("exists", "is_file", "is_dir", "is_symlink"):
            watch(pathlib.Path, name)
