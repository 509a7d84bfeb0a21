"""Finds the files that calls write, and their searches for files that may find too little.

The record of the sandbox lacks the patterns of searches, arrives after the results, and exists only on Linux.
"""

import contextlib
import functools
import glob
import hashlib
import os
import pathlib
import sys
import tempfile
from collections.abc import Callable, Iterator
from typing import Any

from . import paths
from .encode import OversizeError
from .messages import Layout
from .objects import is_own_module
from .patterns import literal_start, matches
from .scan import scan, unrecorded
from .searches import count_matches, is_own_search
from .system import remove_unless_open

_MAX_REPORTED = 20
MAX_SEARCHES = 1000


def digest_of(path: str | pathlib.Path) -> bytes:
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").digest()


def _own_home() -> str | None:
    """The sandbox's /tmp, which is also its home. Temporary files move to a hidden folder in it, so that the others can be reported."""
    home = os.environ.get("HOME")
    if not home or home != os.environ.get("TMPDIR"):
        return None
    with contextlib.suppress(OSError):
        os.environ["TMPDIR"] = tempfile.tempdir = tempfile.mkdtemp(prefix=".", dir=home)
        return home
    return None


def _except_package_searches(listdir: Callable[..., Any]) -> Callable[..., Any]:
    """Keeps the listings of `sys.path` out of the record, which many libraries make through `importlib.metadata`."""

    @functools.wraps(listdir)
    def listing(path: Any = None) -> Any:
        with unrecorded(path) if type(path) is str and path in sys.path else contextlib.nullcontext(path) as opened:
            return listdir(opened)

    return listing


class WorkFolder:
    def __init__(self, layout: Layout) -> None:
        self._top = os.getcwd()
        self._cwd = os.path.normpath(os.path.join(self._top, layout.cwd))
        self.patterns = layout.outputs
        for folder in ("", *layout.folders):
            os.makedirs(os.path.join(self._cwd, folder), exist_ok=True)
        os.chdir(self._cwd)
        paths.roots[:] = [(client, os.path.normpath(os.path.join(self._top, place))) for client, place in layout.roots]
        self._home = _own_home()
        self._known = self._scan_all()
        self._sent = set(self._known)
        named = {name: os.path.join(self._cwd, name) for name in self.patterns}
        self._digests = {name: digest_of(path) for name, path in named.items() if os.path.isfile(path)}
        self._keeps_content: dict[str, bool] = {}
        """For each path that the call has opened, whether it first did so without truncating the file."""
        if self.patterns:  # An audit hook slows down every `id()`.
            sys.addaudithook(self._note_open)
        self._searches: dict[str, None] = {}
        self._counted: set[str] = set()
        self._watch_searches()
        self._watch_checks()

    def _note_open(self, event: str, args: tuple[Any, ...]) -> None:
        if event == "open":
            with contextlib.suppress(OSError, TypeError):  # A descriptor has no path.
                self._keeps_content.setdefault(os.path.abspath(os.fsdecode(args[0])), not args[2] & (os.O_TRUNC | os.O_EXCL))

    def take_outputs(self, limit: int) -> tuple[dict[str, bytes], dict[str, bytes], list[str]]:
        """The contents, the earlier hashes of the files that `outputs` names exactly, and the files that were appended to or read first.

        Removes the new ones, so that what a call finds does not depend on the calls that its worker ran before.
        """
        found = {
            path: version
            for pattern in self.patterns
            for path, version in scan(os.path.normpath(os.path.join(self._cwd, literal_start(pattern))))
            if self._known.get(path) != version and matches(pattern, self._name_of(path)) and os.path.isfile(path)
        }
        self._known.update(found)
        updated = [self._name_of(path) for path in found if self._keeps_content.get(path)]
        is_small = sum(map(os.path.getsize, found)) <= limit
        contents = {self._name_of(path): pathlib.Path(path).read_bytes() for path in found if is_small}
        # What is still written to a removed file would be lost.
        for path in remove_unless_open(found.keys() - self._sent):
            del self._known[path]
        self._keeps_content.clear()
        if not is_small:
            raise OversizeError
        bases = {name: digest for name, digest in self._digests.items() if name in contents}
        self._digests.update((name, hashlib.sha256(contents[name]).digest()) for name in bases)
        return contents, bases, updated

    def take_remarks(self) -> tuple[list[str], list[str]]:
        """The other files that were created or changed since the last time, and the patterns that found nothing."""
        searches, self._searches = list(self._searches), {}
        before, self._known = self._known, self._scan_all()
        changed = [path for path, version in self._known.items() if before.get(path) != version]
        return [self._name_of(path) for path in changed[:_MAX_REPORTED]], searches

    def _scan_all(self) -> dict[str, tuple[int, int]]:
        """Without the hidden entries of the home, where libraries keep their caches."""
        found = dict(scan(self._top))
        with contextlib.suppress(OSError):
            for entry in list(os.scandir(self._home)) if self._home else ():
                if not entry.name.startswith(".") and not entry.is_symlink():
                    found.update(scan(entry.path))
        return found

    def _name_of(self, path: str) -> str:
        return os.path.relpath(path, self._cwd).replace(os.sep, "/") if path.startswith(os.path.join(self._top, "")) else path

    def _count(self, pattern_of: Callable[[], str]) -> None:
        """Reports a pattern once, with the number of its matches after a NUL."""
        with contextlib.suppress(OSError, TypeError, ValueError):
            if (pattern := os.fsdecode(pattern_of())) not in self._counted and len(self._searches) < MAX_SEARCHES // 2:
                self._counted.add(pattern)
                self._searches.setdefault(f"{paths.to_client(pattern)}\0{count_matches(pathlib.Path(os.path.abspath(pattern)))}")

    def _watch_searches(self) -> None:
        """A search in a folder that was not sent raises nothing. An audit hook would see it too, but slows down every `id()`."""

        def watched(search: Callable[..., Any], pattern_of: Callable[..., str]) -> Callable[..., Any]:
            def results(found: Iterator[Any], args: tuple[Any, ...], kwargs: dict[str, Any], is_own: bool) -> Iterator[Any]:
                is_empty = True
                for each in found:
                    if is_empty and is_own:
                        self._count(lambda: pattern_of(*args, **kwargs))
                    is_empty = False
                    yield each
                if is_empty and len(self._searches) <= MAX_SEARCHES:
                    with contextlib.suppress(TypeError):
                        self._searches.setdefault(paths.to_client(os.fsdecode(pattern_of(*args, **kwargs))))

            return functools.wraps(search)(lambda *args, **kwargs: results(search(*args, **kwargs), args, kwargs, is_own_search("glob")))

        def counted(search: Callable[..., Any]) -> Callable[..., Any]:
            @functools.wraps(search)
            def listing(*args: Any, **kwargs: Any) -> Any:
                if is_own_search():
                    self._count(lambda: join(os.fsdecode((*args, kwargs.get("path", "."))[0]), "*"))
                return search(*args, **kwargs)

            return listing

        join = os.path.join
        os.scandir = counted(os.scandir)
        os.supports_fd.update([os.scandir] if os.name == "posix" else [])
        glob.iglob = watched(glob.iglob, lambda pathname, root_dir=None, **_: join(root_dir or "", pathname))
        os.walk = watched(os.walk, lambda top, *_, **__: join(top, "*"))
        listdir = watched(_except_package_searches(os.listdir), lambda path=".": join(os.fsdecode(path), "*"))
        os.listdir = counted(functools.wraps(listdir)(lambda *args, **kwargs: list(listdir(*args, **kwargs))))
        pathlib.Path.iterdir = watched(pathlib.Path.iterdir, lambda path: join(path, "*"))  # type: ignore[method-assign]
        for name, middle in (("glob", ""), ("rglob", "**")):
            search = getattr(pathlib.Path, name)
            setattr(pathlib.Path, name, watched(search, lambda path, pattern, middle=middle, **_: join(path, middle, pattern)))

    def _watch_checks(self) -> None:
        """Only the program's own checks count, because libraries look for many files that they do not need."""

        def watch(owner: Any, name: str) -> None:
            check = getattr(owner, name)

            @functools.wraps(check)
            def watched(path: Any, **options: Any) -> Any:
                found = check(path, **options)
                if not found and len(self._searches) <= MAX_SEARCHES:
                    with contextlib.suppress(TypeError, ValueError):
                        if is_own_module(str(sys._getframe(1).f_globals.get("__name__"))) and not os.path.lexists(path):
                            self._searches.setdefault(paths.to_client(os.fsdecode(path)))
                return found

            if owner is os.path:
                watched.__module__ = owner.__name__  # A pickle names the function by its module.
            setattr(owner, name, watched)

        for owner, names in ((os.path, ("exists", "isfile", "isdir")), (pathlib.Path, ("exists", "is_file", "is_dir"))):
            for name in names:
                watch(owner, name)
