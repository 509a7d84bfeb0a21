"""Finds the files that `files=` names or that calls have missed, and their places on a worker."""

import contextlib
import glob
import itertools
import os
import sys
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping
from pathlib import Path

from .._environment.own_code import not_ignored
from .._program.secrets import has_secret_content, is_secret_file
from .._worker.messages import Layout
from .._worker.patterns import REPLACED_FOLDER, is_cache, literal_start
from .._worker.system import descriptors_of
from .links import Links, SentPaths, is_dangling
from .project import Listing, is_of_tool
from .record import MIRROR, Miss, Origin

_MAX_FOLDERS = 1000
_PROJECT_BYTES = 100 * 2**20
_PROJECT_FILES = 10_000
"""As for `corpgrid run`, a larger project is not sent whole."""
_SMALL_BYTES = 16 * 2**20
_SMALL_FILES = 500
"""A single worker gets no larger project before a miss, because each call then checks all of its files and folders."""
_SCRIPT_FOLDER = ".script"
"""Stands for that of a script outside the folders of the files."""
_MAX_NAMES = 20_000
MAX_STAND_IN_BYTES = 256 * 2**20
"""A stand-in is a sparse file, but a sandbox limits the size of any file."""
_MAX_OUTPUT_BYTES = 64 * 2**20


class Inputs:
    def __init__(self, cwd: Path, files: Iterable[str], outputs: tuple[str, ...] | None) -> None:
        self._cwd = cwd
        self._files = tuple(files)
        self._outputs = outputs
        self._added: frozenset[Path] = frozenset()
        """The files and folders of the project, once a call has missed one, or for a single worker."""
        self._seen: dict[Path, set[str]] = {}
        """The names in the added folders."""
        self._room = _PROJECT_BYTES
        """For the new and changed files that a single worker gets unasked."""
        self._missed: set[Path] = set()
        """The paths for which calls have asked by name."""
        self._links: list[Path] = []
        """The project's links to folders."""
        self._listed: set[Path] = set()
        """The entries that a call has listed, and that cannot be sent."""
        self.names: list[Path] = []
        """The folders, stand-ins, links and linked files of the last `place`."""
        self.dangling: set[Path] = set()
        """The links that were sent unasked because they led to nothing. They give no right to send a later target."""
        self.sent = SentPaths()
        """That of `origin`. It follows the files of a single worker."""
        origin = _origin_of(cwd, cwd, [cwd])
        self.origin = origin._replace(places=[(f"{MIRROR}/{cwd.name}/", cwd), *origin.places])
        """That of the last `place`."""

    def _named(self, must_exist: bool) -> Iterator[Path]:
        for given in self._files:
            found = [given] if (self._cwd / given).exists() else sorted(glob.glob(given, root_dir=self._cwd, recursive=True))
            if must_exist and not found:
                raise FileNotFoundError(f"files: nothing matches {given!r} in {self._cwd}")
            yield from (Path(os.path.normpath(self._cwd / each)) for each in found if REPLACED_FOLDER not in each)

    def find(self) -> list[Path]:
        return sorted(self.named_files().union(filter(Path.is_file, self._added)))

    def next_paths(self) -> set[Path]:
        """The files, folders and stand-ins that the program or a miss has asked for."""
        return {*self.named_files(), *self.folders(), *self._added, *self._listed}

    def named_files(self, must_exist: bool = False) -> set[Path]:
        """A folder gives its files, except hidden ones, those that look like secrets, and links to folders."""
        found: set[Path] = set()
        exact = {Path(os.path.normpath(self._cwd / given)) for given in self._files}
        starts = {Path(literal_start(path.as_posix())) for path in exact}
        for path in self._named(must_exist):
            # The parts of a path that the user has spelled out are no reason to leave it behind.
            start = (
                path if path in exact else max(filter(path.is_relative_to, starts), key=lambda each: len(each.parts), default=path.parent)
            )
            for file in _below(path) if path.is_dir() else [path]:
                if file.is_file() and not is_secret_file(file.relative_to(start).as_posix()):
                    found.add(file)
        return found.union(self._replaceable())

    def add(self, misses: Collection[Miss], was_returned: Callable[[Path], bool]) -> frozenset[Path]:
        """Adds the files that `corpgrid run` would send, and those that earlier calls have returned. Returns all that were ever added.

        Of the other entries that a call has listed, it adds the names.
        """
        cwd, missed = self._cwd, {each.path for each in misses}
        self._missed.update(each.path for each in misses if not each.is_listed)
        names = {each.path for each in misses if each.is_listed or is_dangling(each.path)}
        if is_project(cwd) and any(path.is_relative_to(cwd) and path not in self._added for path in missed):
            listing = Listing([str(cwd)])
            beside = {path.parent for path in missed}.union(missed)
            sizes = self._sendable(listing, was_returned) | _returned_below(map(Path, listing.withheld), beside, was_returned)
            files = {*sizes}
            for narrower in ({file for file in files if file.parent in beside}, files.intersection(missed)):
                if len(files) > _PROJECT_FILES or sum(map(sizes.__getitem__, files)) > _PROJECT_BYTES:
                    files = narrower
            folders = {*map(Path, listing.folders)}
            self._include(listing, files, folders if len(folders) <= _MAX_FOLDERS else folders & beside)
            self._add_names(names - self._added - self._linked())
        return self._added | self._linked() | (self._listed & names)

    def add_small_project(self, was_returned: Callable[[Path], bool]) -> bool:
        """Returns whether it has added the project, which it does only without `files`."""
        if self._files or not is_project(self._cwd):
            return False
        listing = Listing([str(self._cwd)])
        sizes, folders = self._sendable(listing, was_returned), {*map(Path, listing.folders)}
        files = sizes.keys() - (opened := _opened(sizes))
        if max(len(files), len(folders)) > _SMALL_FILES or sum(map(sizes.__getitem__, files)) > _SMALL_BYTES:
            return False
        self._include(listing, files, folders)
        self._postpone(opened)
        return True

    def _sendable(self, listing: Listing, was_returned: Callable[[Path], bool]) -> dict[Path, int]:
        """With their sizes."""
        sizes = {Path(file): version[0] for file, version in listing.files.items()}
        markers = {each: each.stat().st_size for each in map(Path, listing.withheld) if each.is_file() and was_returned(each)}
        return {file: sizes[file] for file in (*not_ignored(self._cwd, [*sizes]), *filter(was_returned, sizes))} | markers

    def _include(self, listing: Listing, files: set[Path], folders: set[Path]) -> None:
        self._added |= {path for path in files | folders if self._may_add(path)}
        self._seen.update((folder, _names_in(folder)) for folder in folders & self._added)
        links = (each for each in map(Path, listing.withheld) if each.name[0] != "." and each.is_symlink() and each.is_dir())
        self._links = [link for link in links if self._may_add(link) and link.parent in self._added]

    def _added_links(self) -> dict[Path, Path]:
        """Those that lead to an added folder now, with it. A call misses any other."""
        follow = Links(self._cwd).follow
        return {link: follow(link) for link in self._links if link.is_dir() and link.is_symlink() and follow(link) in self._added}

    def _postpone(self, files: Iterable[Path]) -> None:
        """The next `add_new` finds them again."""
        for file in files:
            self._seen.get(file.parent, set()).discard(file.name)

    def charge(self, file: Path, size: int) -> bool:
        """Returns whether a single worker may get the new content of a file that the program has not named."""
        if file in self._missed:
            return True
        if fits := size <= self._room:
            self._room -= size
        return fits

    def add_new(self, known: Container[Path]) -> list[Path]:
        """Adds and returns what the program has made in the added folders, because a miss may cost a single worker its state."""
        earlier, self._seen = self._seen, {folder: _names_in(folder) for folder in self._seen}
        new = [folder / name for folder, names in self._seen.items() for name in names - earlier[folder] if not is_of_tool(name)]
        self.dangling.update(filter(is_dangling, new))
        new = [path for path in new if path.name[0] != "." and not path.is_symlink() and os.access(path, os.R_OK)]
        self._postpone(opened := _opened(path for path in new if path.is_file()))
        new = [path for path in new if path not in opened]
        with contextlib.suppress(FileNotFoundError):  # The program may still be removing them.
            below = Listing(str(path) for path in new if path.is_dir() and not os.path.exists(path / "pyvenv.cfg"))
            self.dangling.update(filter(is_dangling, map(Path, below.withheld)))
            opened = _opened(map(Path, below.files))
            files = [path for path in (*new, *map(Path, below.files)) if path not in known and path not in opened and path.is_file()]
            files = not_ignored(self._cwd, files)
            size = sum(file.stat().st_size for file in files)
            if new and len(files) <= _PROJECT_FILES and len(below.folders) <= _MAX_FOLDERS and size <= self._room:
                folders = [*filter(self._may_add, map(Path, below.folders))]
                self._seen.update((folder, _names_in(folder)) for folder in folders)
                self._added |= {*(added := [*folders, *filter(self._may_add, files)])}
                self._postpone(opened)
                return added
        return []

    def _add_names(self, listed: set[Path]) -> None:
        """A call that has entered an unsent folder probably walks all of it."""
        real = self._cwd.resolve()
        inside = [path for path in sorted(listed) if self._cwd in path.parents and path.parent.resolve().is_relative_to(real)]
        entered = [path for path in inside if path.parent != self._cwd and path.parent not in self._added and not path.is_symlink()]
        below = itertools.islice((each for path in entered for each in path.rglob("*") if "__pycache__" not in each.parts), _MAX_NAMES)
        for more in (inside, [*below]):
            if len(self._listed) + len(more) < _MAX_NAMES:
                self._listed.update(filter(_may_stand_in, more))

    def _linked(self) -> set[Path]:
        """The added paths as the links to folders show them."""
        pairs = itertools.product(self._added_links().items(), self._added)
        return {link / path.relative_to(target) for (link, target), path in pairs if path.is_relative_to(target)}

    def _may_add(self, path: Path) -> bool:
        name = path.relative_to(self._cwd).as_posix()
        is_linked_out = not path.resolve().is_relative_to(self._cwd.resolve())
        return not (
            is_linked_out or is_cache(str(self._cwd), name) or is_secret_file(name) or (path.is_file() and has_secret_content(path))
        )

    def _replaceable(self) -> Iterator[Path]:
        """A call may append to a file that `outputs` names exactly, or update it, so it needs the present content."""
        for name in self._outputs or ():
            path = self._cwd / name
            with contextlib.suppress(OSError):
                if path.is_file() and path.stat().st_size <= _MAX_OUTPUT_BYTES and not is_secret_file(name) and "/." not in f"/{name}":
                    yield path

    def place(
        self, own_files: Mapping[str, Path], may_repeat: bool = True, start: Path | None = None
    ) -> tuple[Layout, dict[str, Path], dict[str, str]]:
        """The layout, the files by their paths on the worker, and links to those that lie beside a module, with their targets.

        It has the project's empty folders, into which calls probably write, or all of them unless calls `may_repeat`.
        `start` is the folder in which the top of the script has started.
        """
        cwd, files = self._cwd, self.find()
        code = {file.parents[path.count("/")] for path, file in own_files.items()}
        main = getattr(sys.modules.get("__main__"), "__file__", None)
        script = Path(os.path.abspath(main)).parent if main else cwd
        named, linked = list(self._named(False)), Links(cwd)
        real = {linked.follow(path) for path in files}
        for path in (*named, *self._added_links()):
            linked.follow(path)
        named += [target for _, target in linked.found.values() if not target.is_relative_to(cwd)]
        folders = [cwd, *([script] if any(path.is_relative_to(script) for path in named) else [])]
        # The top may change to the working directory from there, or from the script's folder.
        earlier = [] if start in (None, cwd) else [each for each in (start, script) if each and each.anchor == cwd.anchor]
        base = Path(os.path.commonpath([*folders, *earlier, *(path if path.is_dir() else path.parent for path in named)])).parent

        def place_of(path: Path) -> str:
            return (MIRROR / path.relative_to(base)).as_posix()

        searched = [Path(os.path.abspath(each)) for each in sys.path]
        placed = [root for root in dict.fromkeys([*searched, *sorted(code)]) if root == cwd or (root in code and base in root.parents)]
        links = {
            file.relative_to(root).as_posix(): place_of(linked.follow(file))
            for root in code - {*placed}
            for file in files
            if file.is_relative_to(root)
        }
        roots = {path for path in (*folders, *placed, *named) if path != path.parent}
        outermost = [(str(path), place_of(path)) for path in sorted(roots) if roots.isdisjoint(path.parents)]
        translates = bool(self._files or self._outputs or self._added or self._listed)
        beside = place_of(script) if script.is_relative_to(base) else _SCRIPT_FOLDER
        made = [*self._folders_for_outputs(named), *filter(Path.is_dir, self._added), *_project_folders(cwd, may_repeat)]
        listed = {*(each for each in (cwd, *(file.parent for file in files)) if each.is_relative_to(cwd)), *made} if translates else set()
        unsent = {*self._listed, *(each for folder in filter(is_project, listed) for each in _withheld_in(folder))}.difference(
            files, real, made
        )
        stand_ins = {path: path.stat() for path in sorted(unsent) if path.is_file()}
        made += [*filter(Path.is_dir, unsent), *{path.parent for path in stand_ins}]
        self.dangling = {linked.follow(path.parent) / path.name for path in unsent if is_dangling(path)} - linked.found.keys()
        for link in self.dangling:
            linked.add_unfollowed(link)
        self.names = sorted({*made, *stand_ins, *real.symmetric_difference(files), *linked.found})

        def name_of(path: Path) -> str:
            """The links to other unsent paths count as their targets."""
            link = next((each for each in (*reversed(path.parents), path) if each in linked.found and each.exists()), None)
            return name_of(linked.found[link][1] / path.relative_to(link)) if link else Path(os.path.relpath(path, cwd)).as_posix()

        names = sorted({*map(name_of, made)})
        layout = Layout(place_of(cwd), outermost, translates, f"{beside}/{os.path.basename(main or '-')}", self._outputs, names)
        modules = [
            (Path(os.path.relpath(root, cwd)).as_posix(), [path for path, file in own_files.items() if file == root / path])
            for root in placed
        ]
        layout = layout._replace(
            start=os.path.relpath(earlier[0] if earlier else cwd, cwd).replace(os.sep, "/"), modules=modules, umask=_umask()
        )
        found = [(link.relative_to(cwd).as_posix(), text, name_of(target)) for link, (text, target) in linked.found.items()]
        details = [(name_of(path), each.st_size, each.st_mtime_ns) for path, each in stand_ins.items()]
        # The sandbox takes the outermost ones that it has room for.
        steps = {each for root in roots if root.is_dir() for each in (root, *root.parents) if each.is_relative_to(base)}
        mounts = [(place_of(each), str(each)) for each in sorted(steps, key=lambda each: (len(each.parts), each)) if os.name == "posix"]
        layout = layout._replace(links=found, stand_ins=details, mounts=mounts[:32])
        sent = SentPaths([*files, *real, *linked.found, *own_files.values(), *made, *self._linked()])
        sent.links.update(linked.found)
        sent |= {each for folder in {path.parent for path in sent} for each in (folder, *folder.parents)}
        origin, self.sent = _origin_of(cwd, base, [*code, base.parent]), sent
        self.origin = origin._replace(
            places=[(f"{_SCRIPT_FOLDER}/", script), *origin.places],
            sent=sent,
            links=sent.links,
            translates=translates,
            stand_ins=stand_ins.keys(),
        )
        return (
            layout,
            {place_of(file): file for file in sorted(real)},
            {path: target for path, target in links.items() if path not in own_files},
        )

    def folders(self) -> list[Path]:
        """Those at and below `files` and `outputs`, as they are now."""
        return self._folders_for_outputs(list(self._named(False)))

    def _folders_for_outputs(self, named: list[Path]) -> list[Path]:
        """Calls expect the folders that the program has made, even if they are empty."""
        starts = [self._cwd / literal_start(pattern) for pattern in self._outputs or ()]
        folders = [next(each for each in (start, *start.parents) if each.is_dir()) for start in starts]
        for folder in (folders := list(dict.fromkeys(folders))):
            if len(folders) > _MAX_FOLDERS:
                break
            if folder != self._cwd or folder in starts:
                folders += _subfolders(folder)
        sent = [each for each in named if each.is_dir()]
        for folder in sent:
            sent += _subfolders(folder)
        return folders + sent


def _origin_of(cwd: Path, mirrored: Path, tops: list[Path]) -> Origin:
    """`tops` are the folders for which the worker's own folder stands. In a sandbox, any number of `..` leads from there to the root."""
    places = [(f"{MIRROR}/", mirrored), *(("", top) for top in tops), *(("/", above) for above in mirrored.parents[:2])]
    return Origin(cwd, places)


def _returned_below(withheld: Iterable[Path], missed: set[Path], was_returned: Callable[[Path], bool]) -> dict[Path, int]:
    """The returned files of the hidden folders in which calls have missed something, and the folders above them, with their sizes."""
    tops = [top for top in withheld if not top.is_symlink() and any(path.is_relative_to(top) for path in missed)]
    sizes = {file: file.stat().st_size for top in tops for file in top.rglob("*") if file.is_file() and was_returned(file)}
    return sizes | {folder: 0 for file in sizes for folder in file.parents if any(map(folder.is_relative_to, tops))}


def _opened(files: Iterable[Path]) -> set[Path]:
    """Those that this process has open. One such as its log would be sent again before each call."""
    return {*map(Path, descriptors_of([*map(str, files)]))}


def _umask() -> int:
    os.umask(mask := os.umask(0o077))
    return mask & 0o077 if os.name == "posix" else 0o022


def is_project(folder: Path) -> bool:
    home = Path(os.path.expanduser("~"))
    return folder not in (folder.parent, home, *(home / name for name in ("Desktop", "Documents", "Downloads")))


def _project_folders(project: Path, only_empty: bool) -> Iterator[Path]:
    """An empty folder in place of a package would be imported."""
    waiting = [project] if is_project(project) else []
    for folder in itertools.islice(waiting, _MAX_FOLDERS):
        with contextlib.suppress(OSError):
            if folder == project or not (only_empty or (folder / "__init__.py").exists() or is_cache(str(folder.parent), folder.name)):
                waiting += _subfolders(folder)
                yield folder
            elif only_empty:
                with os.scandir(folder) as entries:
                    yield from [folder] * (next(entries, None) is None)


def _withheld_in(folder: Path) -> Iterator[Path]:
    """The hidden entries, those that look secret, the caches, and the links that lead to nothing."""
    with contextlib.suppress(OSError):
        for entry in list(os.scandir(folder)):
            name = entry.name
            is_broken = entry.is_symlink() and is_dangling(folder / name)
            is_withheld = is_broken or name[0] == "." or is_secret_file(name) or (entry.is_dir() and is_cache(str(folder), name))
            if is_withheld and name != "__pycache__" and not name.startswith(".corpgrid-") and _may_stand_in(folder / name):
                yield folder / name


def _may_stand_in(path: Path) -> bool:
    with contextlib.suppress(OSError):
        fits = is_dangling(path) or path.is_dir() or (path.is_file() and path.stat().st_size <= MAX_STAND_IN_BYTES)
        return fits and REPLACED_FOLDER not in path.parts
    return False


def _names_in(folder: Path) -> set[str]:
    with contextlib.suppress(OSError):
        return {*os.listdir(folder)}
    return set()


def _entries(folder: Path) -> list[Path]:
    is_environment = (folder / "pyvenv.cfg").exists()
    return [] if is_environment else [each for each in folder.iterdir() if not each.name.startswith(".") and each.name != "__pycache__"]


def _subfolders(folder: Path) -> list[Path]:
    return [each for each in _entries(folder) if each.is_dir() and not each.is_symlink()]


def _below(folder: Path) -> Iterator[Path]:
    for entry in _entries(folder):
        yield from _below(entry) if entry.is_dir() and not entry.is_symlink() else [entry]
