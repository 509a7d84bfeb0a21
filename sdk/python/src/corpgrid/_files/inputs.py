"""Finds the files that `files=` names, and their places on a worker."""

import contextlib
import glob
import os
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from .._errors import NotReproducibleWarning, warn
from .._program.secrets import is_secret_file
from .._worker.messages import Layout
from .._worker.patterns import literal_start
from .record import MIRROR, Origin

_MAX_FOLDERS = 1000
_MAX_OUTPUT_BYTES = 64 * 2**20


class Inputs:
    def __init__(self, cwd: Path, files: Iterable[str], outputs: tuple[str, ...]) -> None:
        self._cwd = cwd
        self._files = tuple(files)
        self._outputs = outputs
        self._warned: set[Path] = set()
        self.origin = _origin_of(cwd, cwd, [cwd], [])
        """That of the last `place`."""

    def _named(self, must_exist: bool) -> Iterator[Path]:
        for given in self._files:
            found = [given] if (self._cwd / given).exists() else sorted(glob.glob(given, root_dir=self._cwd, recursive=True))
            if must_exist and not found:
                raise FileNotFoundError(f"files: nothing matches {given!r} in {self._cwd}")
            yield from (Path(os.path.normpath(self._cwd / each)) for each in found)

    def find(self, must_exist: bool = False) -> list[Path]:
        """A folder gives its files, except hidden ones. It warns of those that look like secrets, and of links to folders."""
        found: set[Path] = set()
        left: set[Path] = set()
        exact = {Path(os.path.normpath(self._cwd / given)) for given in self._files}
        starts = {Path(literal_start(path.as_posix())) for path in exact}
        for path in self._named(must_exist):
            # The parts of a path that the user has spelled out are no reason to leave it behind.
            start = (
                path if path in exact else max(filter(path.is_relative_to, starts), key=lambda each: len(each.parts), default=path.parent)
            )
            for file in _below(path) if path.is_dir() else [path]:
                is_secret = is_secret_file(file.relative_to(start).as_posix())
                (found if file.is_file() and not is_secret else left).add(file)
        if left := left - found - self._warned:
            names = ", ".join(map(str, sorted(left)[:10]))
            reason = "Links to folders, special files and what looks like a secret are sent only if files= names them exactly"
            warn(f"the workers will not have {names}. {reason}.", NotReproducibleWarning)
            self._warned |= left
        return sorted(found.union(self._replaceable()))

    def _replaceable(self) -> Iterator[Path]:
        """A call may append to a file that `outputs` names exactly, or update it, so it needs the present content."""
        for name in self._outputs:
            path = self._cwd / name
            with contextlib.suppress(OSError):
                if path.is_file() and path.stat().st_size <= _MAX_OUTPUT_BYTES and not is_secret_file(name) and "/." not in f"/{name}":
                    yield path

    def place(self, own_files: Mapping[str, Path]) -> tuple[Layout, dict[str, Path], dict[str, str]]:
        """The layout, the files by their paths on the worker, and links to those that lie beside a module, with their targets."""
        cwd, files = self._cwd, self.find()
        code = {file.parents[path.count("/")] for path, file in own_files.items()}
        if not files and not self._files and not self._outputs:
            self.origin = _origin_of(cwd, cwd, [cwd, *code], own_files.values())
            return Layout(), {}, {}
        main = getattr(sys.modules.get("__main__"), "__file__", None)
        script = Path(os.path.abspath(main)).parent if main else cwd
        named = list(self._named(False))
        folders = [cwd, *([script] if any(path.is_relative_to(script) for path in named) else [])]
        base = Path(os.path.commonpath([*folders, *(path if path.is_dir() else path.parent for path in named)]))
        top = Path() if {base, *code} == {cwd} else Path(MIRROR)
        self.origin = _origin_of(cwd, base, [*code, base.parent] if top.name else [cwd], [*files, *own_files.values()])

        def place_of(path: Path) -> str:
            return (top / path.relative_to(base)).as_posix()

        links = {
            file.relative_to(root).as_posix(): place_of(file) for root in code if top.name for file in files if file.is_relative_to(root)
        }
        roots = {path for path in (*folders, *named) if path != path.parent}
        outermost = [(str(path), place_of(path)) for path in sorted(roots) if roots.isdisjoint(path.parents)]
        layout = Layout(place_of(cwd), outermost, self._outputs, self._folders_for_outputs(named))
        return layout, {place_of(file): file for file in files}, {path: target for path, target in links.items() if path not in own_files}

    def _folders_for_outputs(self, named: list[Path]) -> list[str]:
        """Calls expect the folders that the program has made, even if they are empty."""
        starts = [self._cwd / literal_start(pattern) for pattern in self._outputs]
        folders = [next(each for each in (start, *start.parents) if each.is_dir()) for start in starts]
        for folder in (folders := list(dict.fromkeys(folders))):
            if len(folders) > _MAX_FOLDERS:
                fix = "Create a folder in the call before writing to it"
                warn(f"outputs= covers over {_MAX_FOLDERS} folders, and the workers may lack some. {fix}.", NotReproducibleWarning)
                break
            if folder != self._cwd or folder in starts:
                folders += _subfolders(folder)
        sent = [each for each in named if each.is_dir()]
        for folder in sent:
            sent += _subfolders(folder)
        folders += sent
        return sorted({Path(os.path.relpath(folder, self._cwd)).as_posix() for folder in folders})


def _origin_of(cwd: Path, mirrored: Path, tops: list[Path], sent: Iterable[Path]) -> Origin:
    """`tops` are the folders for which the worker's own folder stands. In a sandbox, any number of `..` leads from there to the root."""
    places = [(f"{MIRROR}/", mirrored), *(("", top) for top in tops), *(("/", above) for above in mirrored.parents[:2])]
    return Origin(cwd, places, set(sent))


def _entries(folder: Path) -> list[Path]:
    is_environment = (folder / "pyvenv.cfg").exists()
    return [] if is_environment else [each for each in folder.iterdir() if not each.name.startswith(".") and each.name != "__pycache__"]


def _subfolders(folder: Path) -> list[Path]:
    return [each for each in _entries(folder) if each.is_dir() and not each.is_symlink()]


def _below(folder: Path) -> Iterator[Path]:
    for entry in _entries(folder):
        yield from _below(entry) if entry.is_dir() and not entry.is_symlink() else [entry]
