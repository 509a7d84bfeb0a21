"""Finds the files that calls write, and their searches for files that find nothing."""

from __future__ import annotations

import contextlib
import functools
import glob
import os
import pathlib
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

from . import paths
from .encode import OversizeError
from .messages import Layout
from .patterns import literal_start, matches

_MAX_REPORTED = 20
_SKIPPED = (".packages", "__pycache__")
_CHEAP_SECONDS = 0.002


def _scan(path: str) -> Iterator[tuple[str, tuple[int, int]]]:
    """The files at or below a path, with their versions."""
    with contextlib.suppress(OSError):
        if not os.path.isdir(path):
            status = os.lstat(path)
            yield path, (status.st_mtime_ns, status.st_size)
            return
        for entry in list(os.scandir(path)):
            if not entry.is_dir(follow_symlinks=False):
                status = entry.stat(follow_symlinks=False)
                yield entry.path, (status.st_mtime_ns, status.st_size)
            elif entry.name not in _SKIPPED:
                yield from _scan(entry.path)


def _open_files() -> set[str]:
    return {os.path.realpath(f"/proc/self/fd/{descriptor}") for descriptor in os.listdir("/proc/self/fd")}


def _own_home() -> str | None:
    """The sandbox's /tmp, which is also its home. Temporary files move to a hidden folder in it, so that the others can be reported."""
    home = os.environ.get("HOME")
    if not home or home != os.environ.get("TMPDIR"):
        return None
    with contextlib.suppress(OSError):
        os.environ["TMPDIR"] = tempfile.tempdir = tempfile.mkdtemp(prefix=".", dir=home)
        return home
    return None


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
        self._next_scan = 0.0
        self._searches: list[str] = []
        self._watch_searches()

    def take_outputs(self, limit: int) -> dict[str, bytes]:
        """Removes the new ones, so that what a call finds does not depend on the calls that its worker ran before."""
        found = {
            path: version
            for pattern in self.patterns
            for path, version in _scan(os.path.normpath(os.path.join(self._cwd, literal_start(pattern))))
            if self._known.get(path) != version and matches(pattern, self._name_of(path)) and os.path.isfile(path)
        }
        self._known.update(found)
        is_small = sum(map(os.path.getsize, found)) <= limit
        contents = {self._name_of(path): pathlib.Path(path).read_bytes() for path in found if is_small}
        # What is still written to a removed file would be lost.
        for path in found.keys() - self._sent - (_open_files() if found else set()):
            os.remove(path)
            del self._known[path]
        if not is_small:
            raise OversizeError
        return contents

    def take_remarks(self) -> tuple[list[str], list[str]]:
        """The other files that were created or changed since the last time, and the patterns that found nothing."""
        searches, self._searches = self._searches, []
        if (start := time.perf_counter()) < self._next_scan:
            return [], searches
        before, self._known = self._known, self._scan_all()
        seconds = time.perf_counter() - start
        self._next_scan = start + 50 * seconds if seconds > _CHEAP_SECONDS else 0
        changed = [path for path, version in self._known.items() if before.get(path) != version]
        return [self._name_of(path) for path in changed[:_MAX_REPORTED]], searches

    def _scan_all(self) -> dict[str, tuple[int, int]]:
        """Without the hidden entries of the home, where libraries keep their caches."""
        found = dict(_scan(self._top))
        with contextlib.suppress(OSError):
            for entry in list(os.scandir(self._home)) if self._home else ():
                if not entry.name.startswith(".") and not entry.is_symlink():
                    found.update(_scan(entry.path))
        return found

    def _name_of(self, path: str) -> str:
        return os.path.relpath(path, self._cwd) if path.startswith(os.path.join(self._top, "")) else path

    def _watch_searches(self) -> None:
        """A search in a folder that was not sent raises nothing. An audit hook would see it too, but slows down every `id()`."""

        def watched(search: Callable[..., Any], pattern_of: Callable[..., str]) -> Callable[..., Any]:
            def results(found: Iterator[Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Iterator[Any]:
                is_empty = True
                for each in found:
                    is_empty = False
                    yield each
                if is_empty and len(self._searches) < _MAX_REPORTED:
                    with contextlib.suppress(TypeError):
                        self._searches.append(paths.to_client(os.fsdecode(pattern_of(*args, **kwargs))))

            return functools.wraps(search)(lambda *args, **kwargs: results(search(*args, **kwargs), args, kwargs))

        join = os.path.join
        glob.iglob = watched(glob.iglob, lambda pathname, root_dir=None, **_: join(root_dir or "", pathname))
        os.walk = watched(os.walk, lambda top, *_, **__: join(top, "*"))
        for name, middle in (("glob", ""), ("rglob", "**")):
            search = getattr(pathlib.Path, name)
            setattr(pathlib.Path, name, watched(search, lambda path, pattern, middle=middle, **_: join(path, middle, pattern)))
