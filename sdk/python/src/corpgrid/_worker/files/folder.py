"""Finds the files that calls write."""

import contextlib
import gc
import glob
import hashlib
import io
import os
import pathlib
import shutil
import stat
import sys
import time
import types
import weakref
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from ..._errors import NotReproducibleError, OutputError
from .. import background, paths
from ..encode import OversizeError
from ..messages import CONTINUED, DELETED, RENEWED, Layout, Search, Update
from ..patterns import literal_start, matches
from ..scan import FOLDER, Version, digest_of, exists_unrecorded, mode_of, mount_points, scan, stamp_of
from ..system import STAND_IN_MODE, descriptors_of, make_stand_in, remove_unless_open, writers_of
from ..withheld import is_own_caller
from .deletions import Deletions
from .links import make_link
from .originals import CHANGED_PATHS, Originals
from .places import Places
from .searches import STANDARD, Searches

_MAX_STRAYS = 20
_WRITES = os.O_WRONLY | os.O_RDWR
_NEW_PATHS = {"os.mkdir": 0, "os.rename": 1, "os.link": 1, "os.symlink": 1}
"""Audit events, each with the place of the path that it creates among its arguments."""
_CHANGES = ("os.remove", "os.rmdir", "os.chmod", "os.rename")
"""Those that remove or change their first argument."""
_USES = frozenset((*_CHANGES, "os.link", "os.truncate", "os.utime", "os.chown"))
"""Those whose first argument must exist. The sandbox does not record that it is missing."""
_EVENTS = frozenset(("open", *_NEW_PATHS, *_USES, *CHANGED_PATHS, *background.STARTS))


def _must_be_new() -> bool:
    """In the audit hook of `os.mkdir`: whether `makedirs` or `Path.mkdir` would refuse an existing folder. A parent may exist."""
    frame = sys._getframe(2)
    while frame.f_back and frame.f_code.co_name in ("makedirs", "mkdir"):
        if frame.f_locals.get("exist_ok") or frame.f_back.f_code is frame.f_code:
            return False
        frame = frame.f_back
    return True


def _is_importing() -> bool:
    frame: types.FrameType | None = sys._getframe(1)
    while frame and frame.f_code.co_filename != "<frozen importlib._bootstrap>":
        frame = frame.f_back
    return frame is not None


def _import_own_modules(modules: Sequence[str], folder: str) -> None:
    """From their place among the client's files, beside which they may look for data."""
    for name in modules:
        os.makedirs(os.path.dirname(target := os.path.join(folder, name)), exist_ok=True)
        shutil.copy2(name, target)
    sys.path.insert(0, folder)
    os.environ["PYTHONPATH"] = folder + os.pathsep + os.environ.get("PYTHONPATH", "")


class WorkFolder:
    def __init__(self, layout: Layout, saved: Sequence[str] = ()) -> None:
        """`saved` are the names of the files to copy before the top runs."""
        self._top = os.getcwd()
        for place, target in layout.mounts:
            with contextlib.suppress(OSError):
                if exists_unrecorded(target) and exists_unrecorded(place) and os.path.samefile(place, target):
                    paths.mounts.setdefault(os.path.abspath(place), target)
        mount_points.update(paths.mounts, paths.mounts.values())
        self._cwd = os.environ["PWD"] = paths.visible(os.path.abspath(layout.cwd))
        self.script = paths.visible(os.path.abspath(layout.script))
        self.patterns = layout.outputs
        os.umask(layout.umask)
        self._umask = layout.umask
        self._started = time.time_ns() - 2 * 10**9
        """The clock of file times is coarser."""
        for folder in ("", layout.start, os.path.dirname(self.script), *layout.folders):
            os.makedirs(os.path.normpath(os.path.join(self._cwd, folder)), exist_ok=True)
        paths.roots[:] = [(client, os.path.normpath(os.path.join(self._top, place))) for client, place in layout.roots]
        self._places = Places(self._top, self._cwd, self.patterns)
        self._saved = [*map(self._places.path_of, saved)]
        for name, *link in layout.links:
            self._link(self._places.path_of(name), *link)
        for folder, modules in reversed(layout.modules):
            _import_own_modules(modules, os.path.normpath(os.path.join(self._cwd, folder)))
        self._stand_ins: dict[str, Version] = {}
        for name, *details in layout.stand_ins:
            with contextlib.suppress(FileExistsError):
                make_stand_in(path := os.path.normpath(os.path.join(self._cwd, name)), *details)
                self._stand_ins.update(scan(path))
        paths.translates = layout.translates
        self.searches = Searches(self._places, self._stand_ins)
        self.deletions = Deletions(self._places)
        self._keeps_content: dict[str, bool] = {}
        """For each path that the call has opened, whether it first did so without truncating the file."""
        self.written: set[str] = set()
        """The paths that Python code has opened for writing since the last scan."""
        self._appended: set[str] = set()
        self._exclusive: list[str] = []
        """The folders that it has made with a call that fails if they exist."""
        self._private: set[str] = set()
        """The files that it has made under names of its own in places that no scan covers."""
        self._writers: list[Any] = []
        """The open files that may be outputs."""
        self._strays: list[str] = []
        self._discarded: dict[str, bytes] = {}
        self._caches: set[str] = set()
        self._left: list[str] = []
        """The new files that stay here."""
        self._has_reported_loss = self._has_kept_output = False
        self._doubt: str | None = None
        """A file that the call has read, although the program has looked for it in vain."""
        self._has_subprocess = False
        """Whether a call or the initializer has started one since the last scan."""
        self._has_removed = False
        """Whether Python code has removed or renamed a sent path since the last whole scan."""
        self._is_updating = self._is_loading = self._is_active = False
        self._originals: Originals | None = None
        self.dropped: dict[str, bool] = {}
        """The payload of `Outcome.DROPPED`."""
        self._before_import: dict[str, Version] | None = None
        """All files, from the first write or subprocess of an import until the program goes on."""
        self._known = self._scan_all()
        self.deletions.shared.update(self._known)
        self.discard_writes()
        sys.addaudithook(self._note_open)

    def _link(self, path: str, text: str, target: str) -> None:
        make_link(path, text, os.path.normpath(os.path.join(self._cwd, target)))
        self._places.links[path] = paths.visible(os.path.realpath(path))

    def discard_writes(self, is_of_top: bool = False) -> None:
        """At the start of a process, and after the top of the script: the client has its own version of what that has written."""
        os.chdir(self._cwd)
        self._flush()
        self._end_import()
        self.deletions.may_be_of_startup = self.deletions.top_runs_on = background.is_awaited()
        before, self._known = self._known, self._scan_all()
        self._discard(changed := [path for path, version in self._known.items() if before.get(path) != version])
        for path in changed if is_of_top else ():
            self.deletions.expendable[path] = self.deletions.of_top[path] = self._known[path]
            self.deletions.digests.pop(self._places.name_of(path), None)
        self._continued = {path: self._known[path][1] for path in descriptors_of(self.written & self._known.keys(), only_writing=True)}
        """The files that the top keeps open for writing, as the client does, with the sizes up to which they are delivered."""
        self._exclusive.clear()
        self._private.clear()
        self._sent = set(self._known)
        if not self.deletions.is_resumed:
            self.deletions.expendable = self.deletions.scan()
        self._modes = {folder: mode_of(folder) for folder in self._folders_of(self._sent)}
        """Of the sent folders, and zero for one whose mode the call has set."""
        with self._updating():
            for path in self._sent.intersection(os.path.normpath(f"{self._cwd}/{name}") for name in self.patterns or ()):
                self._note_content(path)
        self._keeps_content.clear()
        self.written.clear()

    def forget_subprocesses(self) -> None:
        """In a new process, whose own fork is none of the program."""
        self._has_subprocess = False

    def _note_content(self, path: str) -> None:
        if os.path.isfile(path):
            self.deletions.digests[self._places.name_of(path)] = digest_of(path)

    def _folders_of(self, found: Iterable[str]) -> set[str]:
        """Those above these paths and below the working directory."""
        folders, start = set[str](), os.path.join(self._cwd, "")
        for path in found:
            while (path := os.path.dirname(path)).startswith(start) and path not in folders:
                folders.add(path)
        return folders

    @contextlib.contextmanager
    def running_top(self) -> Iterator[None]:
        self._is_loading = True
        with self._updating():
            originals = Originals({path: self._known[path] for path in self._known.keys() & self.deletions.shared})
            originals.save(self._saved)
        self._originals = originals
        try:
            yield
        finally:
            self._originals = None
            with self._updating():
                self._flush()
                lost, opened = originals.restore(self._scan_all())
            self.discard_writes(is_of_top=True)
            self._is_loading = False
        if lost:
            names = [*map(self._places.own_name_of, lost)]
            message = f"A subprocess or compiled code of the top has changed the sent file {names[0]}."
            error = NotReproducibleError("NOT_SENT", message, fix="Move that code below the guard.")
            error.changed_files = names
            raise error
        if opened:
            message = f"The top has changed the sent file {self._places.name_of(opened[0])} and keeps it open, so calls cannot get yours."
            raise NotReproducibleError("NOT_SENT", message, fix="Move the change below the guard, or close the file above it.")

    @contextlib.contextmanager
    def loading(self) -> Iterator[None]:
        """Discards the changes of imports, which the client has run too. Those of the initializer and of earlier calls stay outputs."""
        modules = len(sys.modules)
        exclusive = len(self._exclusive)
        self._is_loading = True
        try:
            yield
        finally:
            before = self._before_import
            self._before_import = None
            self._is_loading = False
            if modules != len(sys.modules):
                del self._exclusive[exclusive:]
                if not self.deletions.may_be_of_startup:
                    self._forget_gone()
                if before is not None:  # Otherwise only compiled code can have made a change.
                    self.deletions.may_be_of_startup |= background.is_awaited()
                    self._known.update(own := self.deletions.note_import(before))
                    self._discard([*own])
                    self._private -= own.keys()

    def _discard(self, files: list[str]) -> None:
        """A file that was used before it was written stands for the client's only if that has the same content. A log is not compared."""
        for path in files:
            is_used = path in self.searches.checked or (self._keeps_content.get(path, True) and path not in self._appended)
            is_compared = is_used and path.startswith(self._cwd) and os.path.isfile(path) and not self._places.is_cache(path)
            self._discarded[path] = digest_of(path) if is_compared else b""
            if is_compared:
                self.searches.note_path(path)

    def _flush(self) -> None:
        """No result could carry what a worker writes at its end."""
        if self.written and descriptors_of(self.written):
            kinds = io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom
            self._writers = [weakref.ref(each) for each in gc.get_objects() if type(each) in kinds]
        for writer in self._writers:
            with contextlib.suppress(OSError, ValueError, AttributeError):
                if writer().writable():
                    writer().flush()

    def keep_files(self) -> None:
        """After the initializer, whose files all calls need. Those outside the working directory are downloads, and no results."""
        self._private.clear()
        self._end_import()
        self.deletions.may_be_of_startup |= background.is_awaited() or bool(self._gone())
        self._sent.update(now := self._scan_all())
        self._known.update({path: version for path, version in now.items() if not path.startswith(os.path.join(self._cwd, ""))})

    @contextlib.contextmanager
    def _updating(self) -> Iterator[None]:
        self._is_updating = True
        try:
            yield
        finally:
            self._is_updating = False

    def update(self, updates: Sequence[Update], files: Mapping[str, str]) -> None:
        """Makes the changes of the client's program. They are neither outputs nor searches of a call."""
        self._is_updating = True
        # First, because a cache may lose the file that marks it.
        dropped = [Update(each.name) for each in updates if each.is_doubt and self._question(self._places.path_of(each.name))]
        for name, mode, size, modified, content, is_in_place, is_undo, link, is_doubt in (*dropped, *updates):
            if ((path := self._places.path_of(name)) in self._continued and content is None) or is_doubt:
                continue
            if is_undo and (opened := self._undo(path, files[content] if content else None)):
                if content is None or opened & self.deletions.refused:
                    continue
                is_in_place = True
            if is_in_place and content is None and descriptors_of([path]):  # Calls would go on with the old content.
                self.searches.note_missing(path)
            stays = is_in_place and content and os.path.isfile(path) and os.access(path, os.R_OK | os.W_OK) and not os.path.islink(path)
            if os.path.isdir(path) and not os.path.islink(path):
                if not stat.S_ISDIR(mode):
                    shutil.rmtree(path)
                    self._forget_gone(path + os.sep)
            elif os.path.lexists(path) and not stays:
                os.remove(path)
                self._continued.pop(path, None)
            self._forget(path, name)
            self._stand_ins.pop(path, None)
            for each in [each for each in self.deletions.left if f"{each}{os.sep}".startswith(path + os.sep)]:
                del self.deletions.left[each]
                self._known.pop(each, None)
                self.deletions.doubted.discard(each)
            if link:
                self._link(path, *link)
                self._note_content(path)
            elif not mode:
                if exists_unrecorded(os.path.dirname(path)):
                    self._known[os.path.join(os.path.dirname(path), "")] = FOLDER
                continue
            os.makedirs(path if stat.S_ISDIR(mode) else os.path.dirname(path), exist_ok=True)
            if content is not None:
                shutil.copyfile(files[content], path)
                os.chmod(path, stat.S_IMODE(mode))
                os.utime(path, ns=(modified, modified))
                self._note_content(path)
                for descriptor in descriptors_of({path} & self._continued.keys(), only_writing=True).values():
                    self._continued[path] = os.lseek(descriptor, 0, os.SEEK_END)
            elif not stat.S_ISDIR(mode) and not link:
                make_stand_in(path, size, modified)
                self._stand_ins.update(scan(path))
            self._known.update(scan(path))
            self.deletions.expendable.update(scan(path) if not stat.S_ISDIR(mode) else ())
            self._keep({path + os.sep if stat.S_ISDIR(mode) else path})
        self._is_updating = False

    def _undo(self, path: str, content: str | None) -> set[str]:
        """Removes the files at or below the path, and returns the open ones. A log goes on at the end of the client's `content`."""
        files = {each for each, _ in scan(path) if not each.endswith(os.sep)}
        held = background.held_open(files)
        self.deletions.refused -= files
        for file in (opened := files - remove_unless_open(files - held)):
            if file in held or (writers := writers_of(file)) is None:
                self.deletions.refused.add(file)
                continue
            os.truncate(file, 0)
            for descriptor in writers:
                os.lseek(descriptor, os.path.getsize(content) if content else 0, os.SEEK_SET)
            self._known.update(scan(file))
            self.deletions.expendable.update(scan(file))
            self.deletions.digests.pop(self._places.name_of(file), None)
        return opened

    def _question(self, path: str) -> bool:
        """The program may have meant to remove it. Returns True for a cache, which a tool makes again. Reading another file raises."""
        files = {each for each, _ in scan(path) if not each.endswith(os.sep)}
        if all(map(self._places.is_cache, files)) and not descriptors_of(files):
            return True
        self.deletions.doubted |= files - self._continued.keys()
        return False

    def _keep(self, files: set[str]) -> None:
        """From now on, they count as sent."""
        self._sent |= files
        self.deletions.shared |= files
        self._modes.update({folder: mode_of(folder) for folder in self._folders_of(files) - self._modes.keys()})

    def _note_open(self, event: str, args: tuple[Any, ...]) -> None:
        if event not in _EVENTS or self._is_updating:
            return
        self._is_active = True
        if self._originals and (event != "open" or args[2] & _WRITES) and event in CHANGED_PATHS:
            with self._updating(), contextlib.suppress(OSError):
                self._originals.note(event, args)
        if event in _USES:
            with contextlib.suppress(OSError, TypeError):  # A descriptor has no path.
                if is_own_caller("os", "pathlib", "corpgrid") and not os.path.lexists(args[0]):
                    self.searches.note_missing(os.fsdecode(args[0]), is_check=event != "os.utime")
        if event in _NEW_PATHS or event in _CHANGES:
            with contextlib.suppress(OSError, TypeError):
                self._note_change(os.fsdecode(args[0]))
                if (
                    event == "os.mkdir"
                    and is_own_caller("os", "pathlib")
                    and _must_be_new()
                    and os.path.abspath(args[0]) not in self.searches.checked
                ):
                    self._exclusive.append(glob.escape(self._places.name_of(os.fsdecode(args[0]))))
                if event == "os.chmod" and is_own_caller("os", "pathlib", "corpgrid") and stat.S_ISDIR(mode_of(args[0])):
                    self._modes[os.path.abspath(os.fsdecode(args[0]))] = 0
                if event in _CHANGES and event != "os.chmod":
                    self._has_removed |= (path := os.path.abspath(os.fsdecode(args[0]))) in self._sent or path in self._modes
                self._note_write(os.fsdecode(args[_NEW_PATHS.get(event, 0)]), is_new=event in _NEW_PATHS)
                if event in ("os.rename", "os.link"):
                    self.deletions.targets.add(os.path.abspath(os.fsdecode(args[1])))
                    self._note_read(os.path.abspath(os.fsdecode(args[0])))
        elif event in background.STARTS:
            background.has_started = True
            self._has_subprocess |= not (self._is_loading or _is_importing())
            self._note_change()
        elif event == "open":
            with contextlib.suppress(OSError, TypeError):  # A descriptor has no path.
                given = os.fsdecode(args[0])
                if (path := os.path.abspath(given)) in self._places.links and os.path.exists(path):
                    given = path = paths.visible(os.path.realpath(path))
                if not args[2] & (os.O_WRONLY | os.O_TRUNC):
                    self._note_read(path)
                if args[2] & _WRITES or self._before_import is not None:
                    self._note_change(path)
                if args[2] & _WRITES:
                    self.deletions.targets.add(path)
                if args[2] & _WRITES and self._places.is_private(path) and is_own_caller(*STANDARD) and not os.access(path, os.F_OK):
                    self._private.add(path)
                if path.startswith(self._places.own) or path.endswith(".pyc") or args[2] & getattr(os, "O_DIRECTORY", 0):
                    return
                keeps = self._keeps_content.setdefault(path, not args[2] & (os.O_TRUNC | os.O_EXCL))
                if path in self._stand_ins:
                    self._open_stand_in(path, args[2])
                    keeps = keeps and path not in self._stand_ins
                if args[2] & _WRITES:
                    self._note_write(given)
                    self._appended.update([path] if args[2] & os.O_APPEND and not args[2] & os.O_RDWR else [])
                    if keeps and path in self._sent and (name := self._places.name_of(path)) not in self.deletions.digests:
                        with self._updating():
                            self.deletions.digests[name] = digest_of(path)
                elif not self._is_loading and self.deletions.of_top.pop(path, 0) == self._known.get(path) and path not in self.written:
                    self._discard([] if path in self._continued else [path])
                # A traceback looks for the client's source files.
                is_source = path.endswith(".py") and not self._places.is_inside(path)
                if keeps and path not in self._known and not is_source and not os.access(path, os.F_OK):
                    self.searches.note_missing(given, is_check=not args[2] & _WRITES)

    def _note_read(self, path: str) -> None:
        if path in self.deletions.doubted and path not in self.deletions.targets:
            self._doubt = path

    def take_activity(self) -> bool:
        """Whether a call may have anything to report. Most short ones use no path."""
        is_active, self._is_active = self._is_active, False
        return bool(is_active or self.patterns or self.searches.pending or self.deletions.refused)

    @property
    def needs_scan(self) -> bool:
        return bool(self.written or self.deletions.refused or self._doubt or background.has_started)

    def _note_change(self, path: str = "") -> None:
        """Before a write or a subprocess. It tells the changes of imports from those of the program."""
        if "__pycache__" in path or (self._is_loading or _is_importing()) == (self._before_import is not None):
            return
        if self._before_import is None:
            self._before_import = self.deletions.scan()
        else:
            self._end_import()

    def _end_import(self) -> None:
        if (before := self._before_import) is not None:
            self._before_import = None
            self.deletions.note_import(before)
            self.deletions.may_be_of_startup |= not before.keys().isdisjoint(self._gone())

    def _open_stand_in(self, path: str, flags: int) -> None:
        if flags & os.O_TRUNC and sys.platform != "win32":
            del self._stand_ins[path]
            os.chmod(path, mode := 0o666 & ~self._umask)
            self._known[path] = *self._known[path][:2], stat.S_IFREG | mode
        elif not flags & os.O_EXCL:
            self.searches.note_missing(path)

    def _note_write(self, given: str, is_new: bool = True) -> None:
        if not (path := os.path.abspath(given)).startswith(self._places.own) and "__pycache__" not in path:
            self.written.add(path)
            if os.path.basename(path) == "output.pkl" and self._places.is_cache(path):
                for folders in (self._caches, self._places.memories):
                    folders.add(os.path.dirname(os.path.dirname(path)))
            if is_new and not os.access(os.path.dirname(path), os.F_OK):
                self.searches.note_path(os.path.dirname(os.path.normpath(given)))

    def take_outputs(
        self, limit: int, is_whole: bool, result: bytes | bytearray, keeps: bool, is_hurried: bool
    ) -> tuple[dict[str, bytes], dict[str, bytes], list[str], dict[str, tuple[int, int]]]:
        """The payload of `Outcome.FILES`. Without `is_whole`, it looks only for `outputs`. A cache counts if the `result` names it.

        Removes the new ones, so that what a call finds does not depend on the calls that its worker ran before, except those to which
        it has appended. A single worker `keeps` them all, except links that `outputs` might follow. Scans grow with each kept output, so
        if a worker `is_hurried`, it looks only at what Python code has written.
        """
        self._end_import()
        self._flush()
        starts: tuple[str, ...] = ()
        # Both halves of a renaming arrive together, or neither does.
        is_hurried = is_hurried and (keeps or self._has_kept_output) and not self._has_removed
        if is_hurried and not self._private and all(self._is_in_sent_folder(p) or os.path.dirname(p) in self.written for p in self.written):
            is_whole = False
            now = dict(each for path in filter(self._is_in_sent_folder, self.written) if path not in self._modes for each in scan(path))
        elif self.patterns is not None:
            starts, now = self._scan_outputs(self.patterns)
        else:
            now = self._scan_all() if is_whole else {}
            self._strays += [path for path in self._private if os.path.isfile(path)]
        changed = {path: version for path, version in now.items() if self._known.get(path) != version}
        found = {path for path in changed if not path.endswith(os.sep) and self._is_output(path, result)}
        if self._stand_ins:  # The call has moved or touched these, without having their content.
            used: dict[object, str] = {path: path for path in self._stand_ins}
            used |= {version: path for path, version in self._stand_ins.items()}
            unread = {
                path: sent for path in changed if changed[path][2] == STAND_IN_MODE and (sent := used.get(path) or used.get(changed[path]))
            }
            self._exclusive += [glob.escape(self._places.name_of(path)) for path in unread.values()]
            found -= unread.keys()
        scanned = "" if self.patterns is None else starts
        gone = self._gone(now, scanned) if is_whole else []
        refusal = self._take_refusal(found, gone)
        self._left += self.deletions.note_left(self._survey(now) if is_whole else {}, found)
        deleted = self._take_deleted(gone) if is_whole else {}
        folders = {path for path in changed if path.endswith(os.sep) and self._is_output_folder(path)}
        details = self._details_of({path: changed[path] for path in found | folders})
        modes = self._take_modes() if is_whole else {}
        if background.has_started:
            made = self._folders_of(changed) - self._modes.keys() - self.written
            self._exclusive += [glob.escape(self._places.name_of(path)) for path in made]
        updated = {self._places.name_of(path): stamp_of(self._known.get(path)) for path in found if self._keeps_content.get(path)}
        self._known.update(changed)
        is_small = sum(changed[path][1] - self._continued.get(path, 0) for path in found) <= limit
        with self._updating():
            contents = {self._places.name_of(path): self._content_of(path) for path in sorted(found) if is_small}
        kept = next(filter(None, map(paths.worker_path_in, contents.values())), None)
        if not is_small or kept or refusal:
            self.dropped |= dict.fromkeys(deleted, False) | dict.fromkeys(map(self._places.name_of, found | folders), True)
        else:
            staying = found | folders if keeps else {path for path in found & self._appended if self._keeps_content.get(path)}
            self._keep({path for path in staying if self.patterns is None or not stat.S_ISLNK(changed[path][2])})
            self._has_kept_output |= bool(found & staying)
        # What is still written to a removed file would be lost.
        for path in (removed := remove_unless_open(found - self._sent - background.held_open(found))):
            del self._known[path]
            self._known[os.path.join(os.path.dirname(path), "")] = FOLDER
        for each in (self._keeps_content, self.written, self._private, self.searches.checked, self._appended, self.deletions.targets):
            each.clear()
        if not is_small:
            raise OversizeError
        if kept:
            message = f"A binary file of the call contains the worker's path {kept}, which cannot be translated there."
            refusal = OutputError("OUTPUT_REFUSED", message, fix="Pass and store relative paths.")
        if refusal:
            refusal.files = contents
            raise refusal
        self.deletions.expendable.update((path, changed[path]) for path in found - removed)
        bases = deleted | updated | {name: digest for name, digest in self.deletions.digests.items() if name in contents}
        self.deletions.digests.update(
            (name, hashlib.sha256(contents[name]).digest()) for name in map(self._places.name_of, found - removed)
        )
        contents |= dict.fromkeys([*deleted, *modes, *(f"{self._places.name_of(path)}/" for path in folders)], b"")
        return contents, bases, [*updated, *modes], details | modes | dict.fromkeys(deleted, (DELETED, 0))

    def _scan_outputs(self, patterns: Sequence[str]) -> tuple[tuple[str, ...], dict[str, Version]]:
        """Where the patterns start, and the files there. A pattern means the files behind a link, unless it names a new one."""
        starts = {os.path.normpath(os.path.join(self._cwd, literal_start(pattern))): pattern for pattern in patterns}
        places = set()
        for start, pattern in starts.items():
            is_behind = any(start.startswith(link + os.sep) for link in self._places.links)
            is_followed = start not in self._places.links and (start in self._sent or literal_start(pattern) != pattern)
            place = os.path.join(start, "") if is_followed and os.path.isdir(start) else start
            places.add(paths.visible(os.path.realpath(start)) if is_behind else place)
            places.update(target for link, target in self._places.links.items() if f"{link}{os.sep}".startswith(start + os.sep))
        return (*starts, *places), dict(each for place in places for each in scan(place))

    def _take_refusal(self, found: set[str], gone: list[str]) -> OutputError | None:
        """For a call that has used a file which differs from the one that it would have in a pool, or whose changes may not be its own."""
        if self.deletions.may_be_of_startup and (deleted := [*filter(self._is_delivered_deletion, gone)]):
            message = f"The script's top, the initializer or an import may have deleted {self._places.name_of(min(deleted))} on a worker."
            return OutputError("OUTPUT_REFUSED", message, fix="Each new worker would repeat that, so delete it in the program.")
        name_of, doubt, self._doubt = self._places.name_of, self._doubt, None
        may_be_of_top, self.deletions.top_runs_on = self.deletions.top_runs_on, self.deletions.top_runs_on and background.is_awaited()
        if refused := self.deletions.refused:
            self.deletions.refused = {*descriptors_of(refused), *background.held_open(refused)}
            self.dropped = dict.fromkeys(map(name_of, refused), False)
            found -= refused
            if used := self.deletions.refused or refused & self._keeps_content.keys():
                message = f"The only worker has kept {name_of(min(used))} open, so it still has the changes of a refused call."
                return OutputError("OUTPUT_REFUSED", message, fix="Close that file in a call, or use a new executor.")
        if doubt:
            message = f"The call has read {name_of(doubt)}, which only its worker has, and the program may have meant to remove."
            return OutputError("OUTPUT_REFUSED", message, fix="Let that file arrive, as by adding it to outputs, or remove it in a call.")
        if may_be_of_top and (replaced := (found & self._sent) - self.written - self._continued.keys()):
            message = f"Work that the script's top has left running may have changed {name_of(min(replaced))} on a worker."
            return OutputError("OUTPUT_REFUSED", message, fix="Let it end above the guard, or start it below.")
        return None

    def _survey(self, now: dict[str, Version]) -> dict[str, Version]:
        """After a subprocess it has all files, because the program may clear a cache that this has written."""
        has_subprocess, self._has_subprocess = self._has_subprocess, False
        return self.deletions.scan() if has_subprocess else self.deletions.survey(now if self.patterns is None else None)

    def _gone(self, found: Iterable[str] = (), starts: str | tuple[str, ...] = "") -> list[str]:
        """The sent files and folders that no longer exist as such. Those that a scan has `found` need no check."""
        folders: set[str] = set()
        for path, mode in sorted(self._modes.items()):
            if os.path.join(os.path.dirname(path), "") in folders or not (stat.S_ISLNK(mode) or stat.S_ISDIR(mode_of(path))):
                folders.add(path + os.sep)

        def is_gone(path: str) -> bool:
            mode = mode_of(path.removesuffix(os.sep))
            # A link in place of a folder may lead to a file of the same name.
            return not mode or stat.S_ISDIR(mode) != path.endswith(os.sep) or os.path.join(os.path.dirname(path), "") in folders

        return [path for path in self._sent.difference(found) | folders if path.startswith(starts) and (path in folders or is_gone(path))]

    def _is_delivered_deletion(self, path: str) -> bool:
        name = self._places.name_of(path)
        if self.patterns is not None:
            return any(matches(pattern, name) for pattern in self.patterns)
        return not (os.path.isabs(name) or name.startswith("../") or self._places.is_cache(path))

    def _take_deleted(self, gone: list[str]) -> dict[str, bytes]:
        """The deletions that are outputs, by name and with the earlier hashes."""
        deleted = {}
        for path in gone:
            name = self._places.name_of(path)
            if self._is_delivered_deletion(path):
                deleted[f"{name}/" if path.endswith(os.sep) else name] = self.deletions.digests.get(name, b"")
            elif self.patterns is None and not self._places.is_cache(path):
                self._strays.append(name)
            self._forget(path.removesuffix(os.sep), name)
        self._has_removed = False
        self.deletions.may_be_of_startup = self.deletions.may_be_of_startup and background.is_awaited()
        return deleted

    def _forget_gone(self, start: str = "") -> None:
        for path in self._gone(starts=start):
            self._forget(path.removesuffix(os.sep), self._places.name_of(path))

    def _forget(self, path: str, name: str) -> None:
        """A stand-in stays known, because a call may have moved it."""
        for known in (self._known, self._modes):
            known.pop(path, None)
        self._known.pop(path + os.sep, None)
        self.deletions.digests.pop(name, None)
        self._sent -= {path, path + os.sep}
        self.deletions.shared -= {path, path + os.sep}

    def _is_in_sent_folder(self, path: str) -> bool:
        return (folder := os.path.dirname(path)) == self._cwd or folder in self._modes

    def _take_modes(self) -> dict[str, tuple[int, int]]:
        """The details of the folders whose modes have changed."""
        now = {path: mode for path, known in self._modes.items() if (mode := mode_of(path)) != known and stat.S_ISDIR(mode)}
        self._modes.update(now)
        wanted = [path for path in now if os.name == "posix" and path.startswith(self._cwd + os.sep) and self._is_output_folder(path)]
        return {f"{self._places.name_of(path)}/": (now[path], 0) for path in wanted}

    def _details_of(self, versions: dict[str, Version]) -> dict[str, tuple[int, int]]:
        """The modes and times that the program has chosen, also for the folders of these paths."""
        details, folders = {}, set[str]()
        for path, (modified, _, mode) in versions.items():
            earlier, _, usual = self._known.get(path) or (0, 0, stat.S_IFREG | (0o666 & ~self._umask))
            is_usual = (mode == usual or os.name != "posix") and not stat.S_ISLNK(mode)
            is_current = modified == earlier or self._started <= modified <= time.time_ns()
            bits = (0 if is_usual else mode) | (RENEWED if stat.S_ISLNK(usual) and not stat.S_ISLNK(mode) else 0)
            own = (CONTINUED, 0) if path in self._continued else (bits, 0 if is_current else modified)
            details.update({self._places.name_of(path): own} if any(own) else {})
            folder = pathlib.PurePosixPath(self._places.name_of(os.path.dirname(path)))
            folders.update(map(str, [folder, *folder.parents][:-1]))
        for name in folders if os.name == "posix" else ():
            if (mode := os.stat(os.path.join(self._cwd, name)).st_mode) & 0o777 != 0o777 & ~self._umask:
                details[f"{name}/"] = mode, 0
        return details

    def _content_of(self, path: str) -> bytes:
        if stat.S_ISLNK(self._known[path][2]):
            return os.fsencode(paths.client_path(os.readlink(path)))
        with open(path, "rb") as file:
            file.seek(self._continued.get(path, 0))
            data = file.read()
            self._continued.update({path: file.tell()} if path in self._continued else {})
        # A path of another length would damage a binary format.
        return data if b"\0" in data or data.startswith((b"\x80", b"%PDF")) else paths.client_text(data)

    def _is_output(self, path: str, result: bytes | bytearray) -> bool:
        name = self._places.name_of(path)
        if not (os.path.isfile(path) or os.path.islink(path)):
            return False
        if self.patterns is not None:
            return any(matches(pattern, name) for pattern in self.patterns)
        if self._places.is_cache(path) and not ("/" in name and os.fsencode(name) in result):
            return False
        if is_stray := os.path.isabs(name) or name.startswith("../"):
            self._strays.append(name)
        return not is_stray

    def _is_output_folder(self, path: str) -> bool:
        """Libraries make hidden ones that they never use."""
        name = self._places.name_of(path)
        is_wanted = self.patterns is None or any(matches(pattern, name) for pattern in self.patterns)
        return is_wanted and not os.path.isabs(name) and "/." not in f"/{name}" and not self._places.is_cache(path)

    def take_exclusive(self) -> list[Search]:
        """Further searches: the folders that the call or its subprocesses have made in a way that may fail if they exist."""
        exclusive, self._exclusive, background.has_started = self._exclusive, [], False
        return [Search(each, 0) for each in exclusive if not os.path.isabs(each)]

    def take_changes(self) -> tuple[list[str], dict[str, bytes], list[str], list[str]]:
        """Those that cannot be returned, those that are discarded, those of joblib's caches, and the other files that stay here."""
        if not (self._strays or self._discarded or self._caches or self._left):
            return [], {}, [], []
        strays, self._strays = self._strays[:_MAX_STRAYS], []
        discarded, self._discarded = self._discarded, {}
        home = os.path.expanduser("~/.cache/")
        caches = [path.replace(home, "~/.cache/", 1) if path.startswith(home) else self._places.name_of(path) for path in self._caches]
        self._caches = set()
        paths_left = (path for path in self._left if not (path.startswith(self._cwd) and self._places.is_of_joblib(path)))
        left, self._left = [*filter(None, map(self._places.leftover_name_of, paths_left))], []
        return strays, {self._places.name_of(path): digest for path, digest in discarded.items()}, caches, left

    def take_loss(self, has_outputs: bool) -> bool:
        """Whether to report `may_lose_data`. A report slows its call, so only outputs, which may overtake the first one, repeat it."""
        is_due = self.deletions.may_lose_data and (has_outputs or not self._has_reported_loss)
        self._has_reported_loss |= is_due
        return is_due

    def _scan_all(self) -> dict[str, Version]:
        """Without the hidden entries of the home, where libraries keep their caches."""
        found = dict(each for folder in self._places.folders for each in scan(folder))
        with contextlib.suppress(OSError):
            for entry in list(os.scandir(self._places.home)) if self._places.home else ():
                if not entry.name.startswith(".") and not entry.is_symlink() and entry.path not in mount_points:
                    found.update(scan(entry.path))
        return found
