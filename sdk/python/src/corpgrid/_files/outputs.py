"""Writes the files that calls have sent back. The device chose their names and contents, so each is checked here."""

import contextlib
import hashlib
import itertools
import json
import math
import os
import re
import shutil
import stat
import sys
import threading
import time
import uuid
from collections.abc import Iterator, Mapping, Set
from pathlib import Path
from typing import Any

from .._connection import Connection
from .._console import printable
from .._decode import decode, malformed
from .._errors import GridError, OutputError
from .._options import Options
from .._outcomes import Record
from .._worker.messages import CONTINUED, DELETED, RENEWED
from .._worker.patterns import literal_start, matches
from .._worker.rename import replace
from .._worker.scan import digest_of, stamp_of
from .._worker.system import descriptors_of
from .former_versions import former_versions_of
from .names import StoredNames
from .project import InodeVersion, current_version
from .returned import ReturnedFiles, link_digest

_BAD_NAME = re.compile(r"\.{0,2}|.*[\x00-\x1f\x7f-\x9f\\\u200c-\u200f\u202a-\u202e\u2066-\u206f\ufeff\ud800-\udfff].*", re.S)
"""macOS ignores some of these characters, so a name with them could be that of a hidden or importable file."""
_SHORT_NAME = re.compile(r".*~\d.*")
"""On Windows, such a name can be the alias of another file."""
LOADED = re.compile(
    r"\..*|__pycache__|pyvenv\.cfg|matplotlibrc"
    r"|.*\.(py[cdowiz]?|ipy|pth|so(\.\d+)*|dylib|dll|egg(-\w+)?|dist-info|exe|com|bat|cmd|vb[se]|ws[fh]|lnk|scf)",
    re.I,
)
"""Hidden names, and what Python would import or Windows would start from the working directory."""
_TRUST = 'use Executor(job={"constraints": {"trusted": True}}).'


class Outputs:
    def __init__(self, connection: Connection, options: Options, job: str = "", detached_at: float = math.inf) -> None:
        """`job` is that of a detached map, which may be collected late or again. It leaves the files that are newer than `detached_at`."""
        self._connection = connection
        self._cwd = options.cwd
        self._patterns = options.outputs
        self._lock = threading.Lock()
        self.written: dict[Path, float] = {}
        """When each file of a call was delivered."""
        self.versions: dict[Path, InodeVersion | None] = {}
        """Of the delivered files and folders that their worker keeps, until the session takes them."""
        self.links: set[Path] = set()
        """Those that a single worker keeps. Their versions are their own, and not their targets'."""
        self.undelivered: set[Path] = set()
        """The paths that only a worker has changed, until the session takes them. The device chose them."""
        self._failures: list[tuple[float, str]] = []
        """When and why the written files of a call failed to arrive. They may be one half of a renaming that another call reports."""
        self._former = former_versions_of(options.cwd)
        self._is_single = options.is_single
        self.returned = ReturnedFiles(options.cwd)
        self.collected = ReturnedFiles(options.cwd, job) if job else None
        self._detached_at = detached_at
        self._names = StoredNames()

    def note_ending(self, record: Record, miss: GridError | None) -> None:
        """Of each call, before its files are delivered."""
        if record.dropped or (miss and record.files):
            self._note_undelivered(record.dropped or record.files, miss)

    def _note_undelivered(self, payload: bytes, cause: Exception | None) -> None:
        """Takes that of an `Outcome.DROPPED` or an `Outcome.FILES`, which may be malformed."""
        with contextlib.suppress(GridError, TypeError, ValueError, LookupError, AttributeError):
            parts = decode(payload)
            names = parts if type(parts) is dict else {name: parts[3].get(name, (0, 0))[0] != DELETED for name in parts[0]}
            self.undelivered |= {Path(os.path.normpath(self._cwd / name)) for name in names}
            if any(names.values()):
                self._failures.append((time.time(), f" It raised: {printable(str(cause)[:1000])}" if cause else ""))

    def deliver(
        self, payload: bytes, result: Mapping[str, Any], raised: BaseException | None, since: float = 0, sent: Set[Path] = frozenset()
    ) -> BaseException | None:
        """Takes the payload of an `Outcome.FILES` in a shard's result, and returns the call's exception: a refusal, or else `raised`.

        `since` is when the call was submitted. It may replace the files that were delivered before. Its worker has had the `sent` files.
        """
        try:
            self._receive(payload, result, since, sent)
        except Exception as error:
            self._note_undelivered(payload, error)
            error.__cause__ = raised or error.__cause__
            return error.with_traceback(None)
        return raised

    def _is_trusted(self, device: str | None) -> bool:
        devices = self._connection.retrying(lambda: self._connection.request("GET", "/api/devices"))
        return any(each["id"] == device and each["trusted"] for each in devices)

    def _receive(self, payload: bytes, result: Mapping[str, Any], since: float, sent: Set[Path]) -> None:
        """If one file is refused, none is written."""
        parts = decode(payload)
        if type(parts) is tuple and len(parts) == 6:  # A stored result of 0.5.0.
            parts = parts[0], *parts[3:5], {}
            self._former.are_needed = True
        if type(parts) is not tuple or [type(part) for part in parts] != [dict, dict, list, dict]:
            raise malformed("its list of files is invalid")
        files, bases, updated, details = parts
        has_details = all(
            type(each) is tuple and [*map(type, each)] == [int, int] and max(map(abs, each)) < 2**63 for each in details.values()
        )
        if {*map(type, [*files, *updated, *details])} - {str} or {*map(type, files.values())} - {bytes} or not has_details:
            raise malformed("its list of files is invalid")
        updated, device = set(updated), result.get("device")
        renewed = {name for name, (mode, _) in details.items() if name in files and mode > 0 and mode & RENEWED}
        details |= {name: (details[name][0] & ~RENEWED, details[name][1]) for name in renewed}
        links = {name for name, (mode, _) in details.items() if name in files and stat.S_ISLNK(mode & 0xFFFF)}
        written = {name: data for name, data in files.items() if details.get(name, (0, 0))[0] != DELETED}
        deleted = {self._cwd / name.rstrip("/") for name in files.keys() - written}
        with self._lock:
            for name, data in files.items():
                mode, modified = details.get(name, (0, 0))
                try:
                    problem = self._problem(name if data else name.removesuffix("/"), device, links, mode)
                    problem = problem or self._problem_of_age(name, data)
                    is_free = self._cwd / name.rstrip("/") in deleted
                    if name in links:
                        problem = problem or self._problem_of_link(name, os.fsdecode(data), written, sent, device, is_free)
                    elif mode == DELETED:
                        problem = problem or self._problem_of_deletion(name.rstrip("/"), deleted, bases.get(name), since)
                    elif mode == CONTINUED:
                        is_open = problem or descriptors_of([str(self._cwd / name)], only_writing=True)
                        problem = problem if is_open else ("was opened above the guard, and is closed here", "Open it in the call.")
                    elif not name.endswith("/") and not is_free:
                        problem = problem or self._loss(name, data, bases.get(name), name in updated, since, (mode, modified))
                    elif name.endswith("/") and name in updated:
                        problem = problem or self._problem_of_mode(name[:-1], mode)
                except (OSError, ValueError, RuntimeError) as error:
                    problem = f"cannot be written: {error}", None
                if problem is not None:
                    raise _error(
                        f"The file {name[:300]!r} of a call on {result.get('deviceName') or 'a device'} {problem[0]}.", problem[1], written
                    )
            folders = {each for name in written for each in Path(name.rstrip("/"), "x").parents}
            new = [each for each in folders if f"{each.as_posix()}/" in details and not (self._cwd / each).is_dir()]
            new += [
                each for each in folders if (name := each.as_posix()) in (self._patterns or ()) and f"{name}/" in updated & details.keys()
            ]
            deleted.update(path for name in renewed if (path := self._cwd / name).is_symlink())
            try:
                for path in itertools.filterfalse(Path.is_symlink, deleted):
                    self._former.keep(path, b"")
                with _deleting(deleted):
                    for name, data in written.items():
                        if name.endswith("/"):
                            (self._cwd / name[:-1]).mkdir(parents=True, exist_ok=True)
                        elif name in links:
                            self._write_link(name, data)
                        else:
                            self._write(name, data, *details.get(name, (0, 0)))
                for folder in new:
                    (self._cwd / folder).chmod(_folder_mode(details[f"{folder.as_posix()}/"][0]))
                self.links.update(self._cwd / name for name in links if self._is_single and self._patterns is None)
                # The program may have written to a continued file meanwhile.
                kept = files.keys() if self._patterns is None else files.keys() - links
                whole = (name for name in kept if details.get(name, (0, 0))[0] != CONTINUED)
                for path in [*folders, *(Path(name.rstrip("/")) for name in whole)] if self._is_single else ():
                    self.versions[self._cwd / path] = current_version(self._cwd / path, self.links)
                for name in () if self._is_single else updated & written.keys():
                    self.versions[self._cwd / name] = current_version(self._cwd / name)
            except OSError as error:
                raise _error(f"A file of a call cannot be written: {error}", None, written) from None

    def _problem(self, name: str, device: str | None, links: Set[str], mode: int) -> tuple[str, str | None] | None:
        parts = name.split("/")
        is_bad = any(_BAD_NAME.fullmatch(part) or (os.name == "nt" and _SHORT_NAME.fullmatch(part)) for part in parts)
        is_below_link = any("/".join(parts[:length]) in links for length in range(1, min(len(parts), 65)))
        if is_bad or (is_below_link and mode != DELETED) or len(name) > 2048 or len(parts) > 64:
            return "has a name that cannot be used here", None
        if not self._names.can_store(name):
            return "has a name that this system refuses, or cannot tell from that of another output", "Write it under another name."
        starts = [self._cwd / literal_start(pattern) for pattern in self._patterns or () if matches(pattern, name)]
        starts = [self._cwd] if self._patterns is None else starts
        if not starts:
            return "matches no pattern of outputs=", "Give this executor the outputs= with which the calls were submitted."
        path = self._cwd / name
        real = path.parent.resolve() / path.name if name in links else path.resolve()
        starts = [self._cwd if name in links and start == path else start for start in starts]
        below = [real.relative_to(start.resolve()).parts for start in starts if real.is_relative_to(start.resolve())]
        if not below:
            return "is behind a symbolic link", "Name the link itself in outputs=."
        is_loaded = any(map(LOADED.fullmatch, [*parts, *below[0]])) or any(
            real == Path(each).resolve() for each in sys.path if str(each).endswith(".zip")
        )
        # With this file, git takes the folder for a repository, and runs the commands in its `config`.
        is_loaded = is_loaded or real.name.upper() == "HEAD"
        is_installed = Path(sys.prefix).resolve() in real.parents and not self._cwd.is_relative_to(sys.prefix)
        if (is_loaded or is_installed) and not self._is_trusted(device):
            return "is hidden or can be loaded as code, and that device is not trusted", f"Write it under another name, or {_TRUST}"
        if mode & stat.S_IWOTH and name not in links and not self._is_trusted(device):
            return "can be written by everyone, and that device is not trusted", f"Give it another mode, or {_TRUST}"
        return None

    def _problem_of_age(self, name: str, data: bytes) -> tuple[str, str] | None:
        path = self._cwd / name.rstrip("/")
        is_other = self.collected and path.is_file() and not self.collected.has(path) and self.returned.has(path)
        if is_other and path.lstat().st_ctime > self._detached_at and path.read_bytes() != data:
            return "was written by another call after the map was detached", "Move that file away, or collect in another folder."
        return None

    def _problem_of_deletion(self, name: str, deleted: Set[Path], base: object, since: float) -> tuple[str, str] | None:
        """A call may delete what it may replace, and a folder that is then empty."""
        path = self._cwd / name
        if _is_folder(path):
            is_empty = {*path.iterdir()} <= deleted
            return None if is_empty else ("is a folder that was deleted, but has other files here", "Delete it in the program.")
        if not os.path.lexists(path):
            return None
        present = hashlib.sha256(os.fsencode(os.readlink(path))).digest() if path in self.links or not path.is_file() else digest_of(path)
        if present != base and path in self.written and self.written[path] >= since:
            return "was deleted, but was also written by another call", "Give each call a file of its own."
        if not self.returned.has(path) and name not in (self._patterns or ()):
            patterns = json.dumps([name, *(self._patterns or ["**"])])
            return "was deleted, but is a file of yours", f"Delete it in the program, or name it exactly: outputs={patterns}."
        if not self.returned.has(path) and present != base:
            return "was deleted without the present content of your file", "Delete it in the program."
        for cause in (cause for moment, cause in self._failures if moment > since):
            return "was deleted, but the files of another call have not arrived, and may have the only copy", f"Fix that call first.{cause}"
        return None

    def _problem_of_mode(self, name: str, mode: int) -> tuple[str, str] | None:
        path = self._cwd / name
        if not path.exists() or path.stat().st_mode & 0o777 in (mode & 0o777, _folder_mode(mode)) or name in (self._patterns or ()):
            return None
        return (
            "is a folder of yours, whose mode the call has changed",
            f"Change it in the program, or name it exactly: outputs=[{json.dumps(name)}].",
        )

    def _problem_of_link(
        self, name: str, target: str, files: Mapping[str, bytes], sent: Set[Path], device: str | None, is_free: bool
    ) -> tuple[str, str] | None:
        """An untrusted device may link only to what it has had or written. Another file would later be sent under the link's name."""
        path = self._cwd / name
        is_same = path.is_symlink() and os.readlink(path) == target
        if os.path.lexists(path) and not (is_same or is_free or self.returned.has(path) or name in (self._patterns or ())):
            return _replaces(name)
        place = Path(os.path.normpath(path.parent / target))
        # After a link, `..` would lead elsewhere than it seems to.
        is_plain = ".." not in itertools.dropwhile("..".__eq__, Path(target).parts)
        if is_plain and place.is_relative_to(self._cwd) and all(self._has_no_link(each.parent) for each in (path, place)):
            is_new = any((self._cwd / each).is_relative_to(place) for each in files if each != name)
            existing = itertools.chain([place], () if place.is_symlink() else place.rglob("*"))
            are_known = all(each in sent or self.returned.has(each) for each in existing if each.is_symlink() or each.is_file())
            if are_known and (is_new or place.exists()):
                return None
        if self._is_trusted(device):
            return None
        return "links to a path that no call has had or written, and that device is not trusted", f"Write a copy, or {_TRUST}"

    def _has_no_link(self, folder: Path) -> bool:
        return not any(each.is_symlink() for each in (folder, *folder.parents) if self._cwd in each.parents)

    def _loss(
        self, name: str, data: bytes, base: object, is_update: bool, since: float, details: tuple[int, int]
    ) -> tuple[str, str] | None:
        """`base` is the hash of the worker's file before the call. `is_update` says that the call appended to it, or read it first."""
        path, quoted = self._cwd / name, json.dumps(name)
        present = digest_of(path) if path.exists() else None
        is_returned = self.returned.has(path) and not path.is_symlink()
        if present and base and base in _stamps_of(path):
            base = present
        if self.collected and path not in self.written and self.collected.has(path):
            return None  # The map is collected again.
        if not is_update and present in (None, hashlib.sha256(data).digest()):
            return None if not present or _has_details(path, *details) or is_returned or name in (self._patterns or ()) else _replaces(name)
        if present and present != base and path in self.written and (self.written[path] >= since or is_update):
            how = "and this call did not overwrite it" if is_update else "with other content"
            return f"was also written by another call, {how}", "Give each call a file of its own."
        if present and (not is_update or present == base) and is_returned:
            return None
        # The program and its calls may append to one log in turn.
        if present and present == base and self.returned.had(path) and not path.is_symlink() and data.startswith(path.read_bytes()):
            return None
        if present and name not in (self._patterns or ()):
            return _replaces(name)
        if present != (base or None):
            fix = f"Remove that file, or send it with files=[{quoted}] and leave it unchanged while the call runs."
            return "was written without the present content of your file", fix
        return None

    def _write(self, name: str, data: bytes, mode: int, modified: int) -> None:
        path = self._cwd / name
        # A file of the user stays theirs, although a call has written the same content.
        is_returned = not path.exists() or (self.returned.has(path) and not path.is_symlink())
        target = path.resolve()
        target.parent.mkdir(parents=True, exist_ok=True)
        # Otherwise this process would go on writing to a removed file.
        descriptor = descriptors_of([str(target)], only_writing=True).get(str(target))
        if descriptor is not None and mode == CONTINUED:
            # As a forked worker does, which shares the position.
            with open(descriptor, "wb", closefd=False) as file:
                file.write(data)
            return
        self._former.keep(path, data)
        temporary = target.with_name(f".corpgrid-{uuid.uuid4().hex}") if descriptor is None else target
        try:
            temporary.touch(0o600 if mode else 0o666)
            temporary.write_bytes(data)
            if mode:
                temporary.chmod(mode & 0o777)
            elif target.exists():
                shutil.copymode(target, temporary)
            if modified:
                os.utime(temporary, ns=(modified, modified))
            replace(temporary, target)
        finally:
            if temporary != target:
                temporary.unlink(missing_ok=True)
        self._note_written(path, hashlib.sha256(data).digest() if is_returned else None)

    def _write_link(self, name: str, target: bytes) -> None:
        path = self._cwd / name
        is_returned = not os.path.lexists(path) or self.returned.has(path)
        path.parent.mkdir(parents=True, exist_ok=True)
        if not path.is_symlink():
            self._former.keep(path, b"")
        (temporary := path.with_name(f".corpgrid-{uuid.uuid4().hex}")).symlink_to(os.fsdecode(target))
        try:
            replace(temporary, path)
        finally:
            temporary.unlink(missing_ok=True)
        self._note_written(path, link_digest(target) if is_returned else None)

    def _note_written(self, path: Path, digest: bytes | None) -> None:
        self.written[path] = time.time()
        for files in (self.returned, self.collected):
            if files and digest:
                files.add(path, digest)


@contextlib.contextmanager
def _deleting(paths: Set[Path]) -> Iterator[None]:
    """Frees their names at once, but restores them if a write fails."""
    moved = {}
    try:
        for path in paths:
            if path.parent not in paths and os.path.lexists(path):
                moved[path] = path.rename(path.with_name(f".corpgrid-{uuid.uuid4().hex}"))
        yield
    except BaseException:
        for path, place in moved.items():
            with contextlib.suppress(OSError):
                _remove(path)
                place.rename(path)
        raise
    for place in moved.values():
        _remove(place)


def _remove(path: Path) -> None:
    if _is_folder(path):
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def _stamps_of(path: Path) -> list[bytes]:
    """An agent may round a file's time either way."""
    status = path.stat()
    return [stamp_of((status.st_mtime_ns + error, status.st_size, status.st_mode)) for error in range(-2000, 2001, 1000)]


def _is_folder(path: Path) -> bool:
    return path.is_dir() and not path.is_symlink()


def _folder_mode(mode: int) -> int:
    return mode & 0o775 | 0o700


def _has_details(path: Path, mode: int, modified: int) -> bool:
    status = path.stat()
    return mode in (0, status.st_mode) and (not modified or abs(modified - status.st_mtime_ns) < 2000)


def _replaces(name: str) -> tuple[str, str]:
    return "would replace a file of yours", f"Remove that file, or name it exactly: outputs=[{json.dumps(name)}]."


def _error(message: str, fix: str | None, files: dict[str, bytes]) -> OutputError:
    error = OutputError("OUTPUT_REFUSED", printable(message), fix=fix)
    error.files = files
    return error
