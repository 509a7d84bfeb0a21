"""Notices when the program removes, lists or looks for files that only workers have, such as caches.

In a pool the program would have found them, and may have removed them. Each submission compares their local folders with the last state,
whoever has changed them. The use of a path that does not exist here leaves no trace, so audit events report that.
"""

import contextlib
import fnmatch
import functools
import genericpath
import os
import re
import sys
import tempfile
import threading
import types
import weakref
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, NamedTuple

from .._worker.messages import HOME_START, TEMPORARY_START
from .._worker.patterns import is_cache
from .local_disk import LocalDisk
from .project import InodeVersion, current_version

_REMOVALS = {"os.remove": 1, "os.rename": 2, "shutil.rmtree": 1}
"""With the place of the descriptor to which the path may be relative."""
_LISTINGS = ("os.listdir", "os.scandir")
_COMMANDS = ("os.system", "subprocess.Popen", "os.posix_spawn", "os.forkpty")
_MISS = "corpgrid.miss"
_EVENTS = frozenset((*_REMOVALS, *_LISTINGS, *_COMMANDS, "os.rmdir", "glob.glob", _MISS))
_watchers: "weakref.WeakSet[Leftovers]" = weakref.WeakSet()
_lock = threading.RLock()


class _Leftover(NamedTuple):
    start: str
    """Of its name on the worker."""
    root: Path
    """The folder for which `start` stands."""


class _Folder(NamedTuple):
    version: InodeVersion | None
    modified: int
    names: set[str]


class Leftovers:
    def __init__(self, project: Path) -> None:
        self._project = project
        self._disk = LocalDisk(project)
        self._files: dict[Path, _Leftover] = {}
        self._below: dict[Path, set[Path]] = {}
        """The files at or below each path."""
        self._touched: dict[Path, bool] = {}
        """With whether the program has surely removed it."""
        self._folders: dict[Path, _Folder] = {}
        """The existing local folders of the files, as they last were."""

    def watch(self, names: Iterable[str]) -> None:
        """The device chose them, so they only ever make workers lose their own files."""
        roots = {HOME_START: os.path.expanduser("~"), TEMPORARY_START: tempfile.gettempdir(), "": str(self._project)}
        with _lock:
            for name in names:
                start = next(filter(name.startswith, roots))
                root = Path(roots[start])
                if root in (file := Path(os.path.normpath(root / name.removeprefix(start)))).parents:
                    self._files[file] = _Leftover(start, root)
                    for path in (file, *file.parents):
                        self._below.setdefault(path, set()).add(file)
                    self._discover(folder for folder in file.parents if folder.is_relative_to(root))
            if self._files:
                _watchers.add(self)
                _install()

    def _discover(self, paths: Iterable[Path]) -> None:
        for path in paths:
            if path in self._below and path not in self._folders and self._disk.find(path):
                self._observe(path)

    def _observe(self, folder: Path) -> None:
        with contextlib.suppress(OSError):
            self._folders[folder] = state = _Folder(current_version(folder), folder.stat().st_mtime_ns, {*os.listdir(folder)})
            self._discover(folder / name for name in state.names)

    def _compare_folders(self) -> None:
        for folder, (version, modified, names) in [*self._folders.items()]:
            with contextlib.suppress(OSError):
                if current_version(folder) != version:
                    del self._folders[folder]
                    self.touch([folder], is_removed=True)
                    self._discover([folder])
                    continue
                if folder.stat().st_mtime_ns != modified:
                    self._observe(folder)
                    lost = [folder / name for name in names - self._folders[folder].names]
                    self.touch(lost, is_removed=True)
                    if lost and not self._is_root(folder) and ("CACHEDIR.TAG" in names or self._may_be_cache(folder)):
                        self.touch([folder], is_removed=False)

    def _may_be_cache(self, folder: Path) -> bool:
        return self._project not in folder.parents or is_cache(str(self._project), folder.relative_to(self._project).as_posix())

    def concerned(self, event: str, args: tuple[Any, ...]) -> list[Path]:
        if event in _COMMANDS:
            # A command such as `make clean` need not name the files.
            return [*self._files]
        given = os.fsdecode(args[0] or ".")
        if (event in _REMOVALS or event == "os.rmdir") and {*args[_REMOVALS.get(event, 1) :][:1]} - {None, -1} and not os.path.isabs(given):
            return []
        if event == "glob.glob":
            return self._matching(given)
        if (path := Path(os.path.abspath(given))) not in self._below:
            return []
        if event in _LISTINGS and self._is_root(path):
            return [file for file in self._below[path] if file.parent == path]
        return [] if self._is_root(path) else [path]

    def _is_root(self, path: Path) -> bool:
        return self._files[next(iter(self._below[path]))].root.is_relative_to(path) or self._project.is_relative_to(path)

    def _matching(self, pattern: str) -> list[Path]:
        whole = os.path.abspath(pattern)
        found = map(Path, fnmatch.filter(map(str, self._below), whole) if re.search(r"[*?[]", pattern) else [whole])
        return [path for path in found if path in self._below and not self._is_root(path)]

    def touch(self, paths: Iterable[Path], is_removed: bool) -> None:
        self._touched.update({path: is_removed or self._touched.get(path, False) for path in paths})

    def take_touched(self) -> dict[str, bool]:
        """The names on the workers of the outermost paths that the program lacks, each with whether it has surely removed it."""
        found: dict[str, bool] = {}
        with _lock:
            self._compare_folders()
            touched, self._touched = self._touched, {}
            for path, is_removed in sorted(touched.items(), key=lambda item: not item[1]):
                for file in [*self._below.get(path, ())]:
                    start, root = self._files[file]
                    steps = [each for each in (*reversed(file.parents), file) if each.is_relative_to(path)]
                    if lacking := next((each for each in steps if not os.path.lexists(each)), None):
                        found.setdefault(start + lacking.relative_to(root).as_posix(), is_removed)
                    if is_removed or not lacking:
                        self._forget(file)
        return found

    def _forget(self, file: Path) -> None:
        del self._files[file]
        for path in (file, *file.parents):
            self._below[path].discard(file)
            if not self._below[path]:
                del self._below[path]
                self._folders.pop(path, None)

    def clear(self) -> None:
        """When the workers are replaced, or have ended."""
        with _lock:
            self._files.clear()
            self._below.clear()
            self._folders.clear()


def _is_of_program(event: str) -> bool:
    """Whether neither the executor nor an import has caused it. A pattern counts in place of its listings."""
    frame: types.FrameType | None = sys._getframe(1)
    while frame:
        module = str(frame.f_globals.get("__name__"))
        package = module.partition(".")[0]
        if package in ("importlib", "_frozen_importlib_external") or (package == "glob" and event != "glob.glob" and _is_glob(frame)):
            return False
        if frame.f_code is Leftovers._observe.__code__:
            return False
        if module != __name__ and package not in sys.stdlib_module_names:
            return package != "corpgrid"
        frame = frame.f_back
    return False


def _is_glob(frame: types.FrameType) -> bool:
    """pathlib uses other functions of that module."""
    return frame.f_code.co_name in ("_iterdir", "_lexists", "_isdir")


def _note(event: str, args: tuple[Any, ...]) -> None:
    if event in _EVENTS and _is_of_program(event):
        with _lock, contextlib.suppress(OSError, TypeError, ValueError):  # A descriptor has no path.
            for watcher in _watchers:
                watcher.touch(watcher.concerned(event, args), event in _REMOVALS)


def _noting_misses(stat: Callable[..., os.stat_result]) -> Callable[..., os.stat_result]:
    @functools.wraps(stat)
    def watched(path: Any, *args: Any, **options: Any) -> os.stat_result:
        try:
            return stat(path, *args, **options)
        except FileNotFoundError:
            _note(_MISS, (path,))
            raise

    return watched


class _WatchedOs:
    """Stands for `os` in the module of `os.path.exists`, because a program may have bound that function to a name of its own."""

    stat = staticmethod(_noting_misses(os.stat))

    def __getattr__(self, name: str) -> Any:
        return getattr(os, name)


@functools.cache
def _install() -> None:
    """A check for existence has no audit event."""
    sys.addaudithook(_note)
    vars(genericpath)["os"] = _WatchedOs()
    Path.stat = _noting_misses(Path.stat)  # type: ignore[method-assign]
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=lambda: globals().update(_lock=threading.RLock()))
