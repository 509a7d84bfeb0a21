"""Finds the files that calls write, and their searches for files that may find too little.

The record of the sandbox lacks the patterns of searches, does not say which call of a shard made one, and exists only on Linux.
"""

import contextlib
import functools
import glob
import hashlib
import os
import pathlib
import stat
import sys
import tempfile
from collections.abc import Callable, Iterator
from typing import Any

from . import paths
from .encode import OversizeError
from .messages import Layout
from .patterns import found_by, is_cache, literal_start, matches
from .scan import scan, unrecorded
from .system import remove_unless_open
from .withheld import is_own_caller

_MAX_STRAYS = 20
_WRITES = os.O_WRONLY | os.O_RDWR
_NEW_PATHS = {"os.mkdir": 0, "os.rename": 1, "os.link": 1, "os.symlink": 1}
"""Audit events, each with the place of the path that it creates among its arguments."""


def digest_of(path: str | pathlib.Path) -> bytes:
    digest = hashlib.sha256()
    with open(path, "rb") as file:
        while block := file.read(2**20):
            digest.update(block)
    return digest.digest()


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
        self.script = os.path.normpath(os.path.join(self._top, layout.script))
        self.patterns = layout.outputs
        for folder in ("", os.path.dirname(self.script), *layout.folders):
            os.makedirs(os.path.join(self._cwd, folder), exist_ok=True)
        paths.roots[:] = [(client, os.path.normpath(os.path.join(self._top, place))) for client, place in layout.roots]
        paths.translates = layout.translates
        self._home = _own_home()
        self._keeps_content: dict[str, bool] = {}
        """For each path that the call has opened, whether it first did so without truncating the file."""
        self.written: set[str] = set()
        """The paths that Python code has opened for writing since the last scan."""
        self._searches: dict[str, None] = {}
        self._strays: list[str] = []
        self._discarded: set[str] = set()
        self._known: dict[str, tuple[int, int]] = {}
        self.discard_writes()
        self._discarded.clear()
        self._own = (
            sys.prefix,
            os.path.join(self._top, ".packages"),
            tempfile.gettempdir() if self._home else sys.prefix,
            "/proc/",
            "/dev/",
        )
        sys.addaudithook(self._note_open)
        self._watch_searches()
        self._watch_checks()

    def discard_writes(self) -> None:
        """At the start of a process, and after the top of the script: the client has its own version of what that has written."""
        os.chdir(self._cwd)
        before, self._known = self._known, self._scan_all()
        self._discarded.update(path for path, version in self._known.items() if before.get(path) != version)
        self._sent = set(self._known)
        self._digests: dict[str, bytes] = {}
        """Of the sent files, before a call wrote to them."""
        self._digests.update(
            {name: digest_of(name) for name in self.patterns or () if os.path.normpath(f"{self._cwd}/{name}") in self._sent}
        )
        self._keeps_content.clear()
        self.written.clear()

    def discard_imports_writes(self) -> None:
        for path in self.written:
            self._known.update(scan(path))
            self._discarded.add(path)
        self.written.clear()

    def keep_files(self) -> None:
        """After the initializer, whose files all calls need. Those outside the working directory are downloads, and no results."""
        self._sent.update(now := self._scan_all())
        self._known.update({path: version for path, version in now.items() if not path.startswith(os.path.join(self._cwd, ""))})

    def _note_open(self, event: str, args: tuple[Any, ...]) -> None:
        if event in _NEW_PATHS:
            with contextlib.suppress(OSError, TypeError):
                self._note_write(os.fsdecode(args[_NEW_PATHS[event]]))
        elif event == "open":
            with contextlib.suppress(OSError, TypeError):  # A descriptor has no path.
                given = os.fsdecode(args[0])
                path = os.path.abspath(given)
                if path.startswith(self._own) or path.endswith(".pyc") or args[2] & getattr(os, "O_DIRECTORY", 0):
                    return
                keeps = self._keeps_content.setdefault(path, not args[2] & (os.O_TRUNC | os.O_EXCL))
                if args[2] & _WRITES:
                    self._note_write(given)
                    if keeps and path in self._sent and (name := self._name_of(path)) not in self._digests:
                        self._digests[name] = digest_of(path)
                # A traceback looks for the client's source files.
                is_source = path.endswith(".py") and not path.startswith(self._top)
                if keeps and path not in self._known and not is_source and not os.access(path, os.F_OK):
                    self._searches[glob.escape(self._name_of(given))] = None

    def _note_write(self, given: str) -> None:
        if not (path := os.path.abspath(given)).startswith(self._own) and "__pycache__" not in path:
            self.written.add(path)
            if not os.access(os.path.dirname(path), os.F_OK):
                self._searches[glob.escape(self._name_of(os.path.dirname(os.path.normpath(given))))] = None

    def take_outputs(self, limit: int, is_whole: bool) -> tuple[dict[str, bytes], dict[str, bytes], list[str], list[str]]:
        """The payload of `Outcome.FILES`. Without `is_whole`, it looks only for `outputs`.

        Removes the new ones, so that what a call finds does not depend on the calls that its worker ran before.
        """
        if self.patterns is not None:
            starts = (os.path.normpath(os.path.join(self._cwd, literal_start(pattern))) for pattern in self.patterns)
            now = {path: version for start in starts for path, version in scan(start)}
        else:
            now = self._scan_all() if is_whole else {}
            gone = self._sent - now.keys() if is_whole else set()
            self._sent -= gone
            self._strays += [self._name_of(path) for path in gone if not (path.endswith(os.sep) or self._is_cache(path))]
        changed = {path: version for path, version in now.items() if self._known.get(path) != version}
        self._known.update(changed)
        found = {path for path in changed if not path.endswith(os.sep) and self._is_output(path)}
        folders = [f"{self._name_of(path)}/" for path in changed if path.endswith(os.sep) and self._is_output_folder(path)]
        programs = [self._name_of(path) for path in found if os.name == "posix" and os.stat(path).st_mode & stat.S_IXUSR]
        updated = [self._name_of(path) for path in found if self._keeps_content.get(path)]
        is_small = sum(map(os.path.getsize, found)) <= limit
        contents = {self._name_of(path): pathlib.Path(path).read_bytes() for path in sorted(found) if is_small}
        # What is still written to a removed file would be lost.
        for path in remove_unless_open(found - self._sent):
            del self._known[path]
            self._known[os.path.join(os.path.dirname(path), "")] = 0, 0
        self._keeps_content.clear()
        self.written.clear()
        if not is_small:
            raise OversizeError
        bases = {name: digest for name, digest in self._digests.items() if name in contents}
        self._digests.update((name, hashlib.sha256(contents[name]).digest()) for name in bases)
        return contents | dict.fromkeys(folders, b""), bases, updated, programs

    def _is_output(self, path: str) -> bool:
        name = self._name_of(path)
        if self.patterns is not None:
            return any(matches(pattern, name) for pattern in self.patterns) and os.path.isfile(path)
        if self._is_cache(path) or not (os.path.isfile(path) or os.path.islink(path)):
            return False
        if is_stray := os.path.isabs(name) or name.startswith("../") or not os.path.isfile(path):
            self._strays.append(name)
        return not is_stray

    def _is_output_folder(self, path: str) -> bool:
        """Libraries make hidden ones that they never use."""
        name = self._name_of(path)
        is_wanted = self.patterns is None or any(matches(pattern, name) for pattern in self.patterns)
        return is_wanted and not os.path.isabs(name) and "/." not in f"/{name}" and not self._is_cache(path)

    def _is_cache(self, path: str) -> bool:
        folder = next(each for each in (self._cwd, self._top, self._home or "") if path.startswith(os.path.join(each, "")))
        return is_cache(folder, os.path.relpath(path, folder).replace(os.sep, "/"))

    def take_searches(self, counts: bool) -> list[tuple[str, int | None]]:
        """Call it before the outputs are removed. A folder that the call has made was not missed."""
        searches, self._searches = self._searches, {}
        whole = [(each, os.path.join(glob.escape(self._cwd), each)) for each in searches]
        return [(each, len([*found_by(path)]) if counts else None) for each, path in whole if not os.path.isdir(path)]

    def take_changes(self) -> tuple[list[str], list[str]]:
        """Those that cannot be returned, and those that are discarded."""
        strays, self._strays = self._strays[:_MAX_STRAYS], []
        discarded, self._discarded = self._discarded, set()
        return strays, [*map(self._name_of, discarded)]

    def _scan_all(self) -> dict[str, tuple[int, int]]:
        """Without the hidden entries of the home, where libraries keep their caches."""
        found = dict(scan(self._top))
        with contextlib.suppress(OSError):
            for entry in list(os.scandir(self._home)) if self._home else ():
                if not entry.name.startswith(".") and not entry.is_symlink():
                    found.update(scan(entry.path))
        return found

    def _name_of(self, path: str) -> str:
        """Relative to the working directory, unless it is an absolute path that stands for none of the client's folders."""
        if not os.path.isabs(path):
            return os.path.normpath(os.path.join(os.path.relpath(os.getcwd(), self._cwd), path)).replace(os.sep, "/")
        is_known = path.startswith(os.path.join(self._cwd, "")) or paths.client_path(path) != path
        return os.path.relpath(path, self._cwd).replace(os.sep, "/") if is_known else path

    def _note_search(self, pattern_of: Callable[..., Any], *args: Any, **kwargs: Any) -> None:
        with contextlib.suppress(OSError, TypeError, ValueError):
            if not (pattern := os.fsdecode(pattern_of(*args, **kwargs))).startswith(self._own):
                self._searches[self._name_of(pattern)] = None

    def _watch_searches(self) -> None:
        """A search in a folder that was not sent raises nothing. Those of libraries count only if they find nothing."""

        def below(folder: Any = ".", *rest: Any) -> str:
            return os.path.join(glob.escape(os.fsdecode(folder or ".")), *map(os.fsdecode, rest))

        def watched(search: Callable[..., Any], pattern_of: Callable[..., str]) -> Callable[..., Any]:
            def results(found: Iterator[Any], note: Callable[[], None]) -> Iterator[Any]:
                is_empty = True
                for each in found:
                    is_empty = False
                    yield each
                if is_empty:
                    note()

            @functools.wraps(search)
            def searching(*args: Any, **kwargs: Any) -> Any:
                note = functools.partial(self._note_search, pattern_of, *args, **kwargs)
                if is_own_caller("glob"):
                    note()
                return results(search(*args, **kwargs), note)

            return searching

        def listing(search: Callable[..., Any]) -> Callable[..., Any]:
            @functools.wraps(search)
            def searching(path: Any = None) -> Any:
                if is_own_caller():
                    self._note_search(below, path, "*")
                return search(path)

            return searching

        os.scandir = listing(os.scandir)
        os.supports_fd.update([os.scandir] if os.name == "posix" else [])
        os.listdir = listing(_except_package_searches(os.listdir))
        glob.iglob = watched(glob.iglob, lambda pathname, root_dir=None, **_: below(root_dir, pathname))
        os.walk = watched(os.walk, lambda top, *_, **__: below(top, "**", "*"))
        pathlib.Path.iterdir = watched(pathlib.Path.iterdir, lambda path: below(path, "*"))  # type: ignore[method-assign]
        for name, middle in (("glob", ""), ("rglob", "**")):
            search = getattr(pathlib.Path, name)
            setattr(pathlib.Path, name, watched(search, lambda path, pattern, middle=middle, **_: below(path, middle, pattern)))

    def _watch_checks(self) -> None:
        """Only the program's own checks count, because libraries look for many files that they do not need."""

        def watch(owner: Any, name: str) -> None:
            check = getattr(owner, name)

            @functools.wraps(check)
            def watched(path: Any, **options: Any) -> Any:
                found = check(path, **options)
                if not found and is_own_caller() and not os.path.lexists(path):
                    self._note_search(lambda: glob.escape(os.fsdecode(path)))
                return found

            if owner is os.path:
                watched.__module__ = owner.__name__  # A pickle names the function by its module.
            setattr(owner, name, watched)

        for owner, names in ((os.path, ("exists", "isfile", "isdir")), (pathlib.Path, ("exists", "is_file", "is_dir"))):
            for name in names:
                watch(owner, name)
