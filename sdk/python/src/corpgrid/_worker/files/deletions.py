"""Refuses to delete or replace a file of the client while its content may exist only on the worker."""

import contextlib
import os
import re
import stat
from collections.abc import Iterable, Iterator, Mapping, Set

from ..._errors import OutputError
from .. import background, paths, script
from ..scan import Version, digest_of, exists_unrecorded, scan
from .places import Places

_ARCHIVE = re.compile(rb"\x1f\x8b|BZh|\xfd7zXZ|\x28\xb5\x2f\xfd|\x04\x22\x4d\x18|PK\x03\x04|7z\xbc\xaf|.{257}ustar", re.S)
"""The starts of gzip, bzip2, xz, Zstandard, LZ4, zip, 7z and tar."""


def _is_internal(path: str) -> bool:
    return script.FILE_PREFIX in path or path.startswith("/dev/shm/sem.")


def _is_named_after(path: str, original: str) -> bool:
    return bool(re.search(rf"(?<![^\W_]){re.escape(os.path.basename(original))}(?![^\W_])", os.path.basename(path)))


def _is_archive(path: str) -> bool:
    with contextlib.suppress(OSError), open(path, "rb") as file:
        return bool(_ARCHIVE.match(file.read(262)))
    return False


class Deletions:
    def __init__(self, places: Places) -> None:
        self._places = places
        self.expendable: dict[str, Version] = {}
        """The files that the client has sent or received, and those that the top and imports make again."""
        self.ctimes: dict[str, int] = {}
        """Of the outputs that count as sent. No older file can be a copy of one."""
        self.digests: dict[str, bytes] = {}
        """By name. Of the sent files, before a call wrote to them."""
        self.of_top: dict[str, Version] = {}
        """The files that the top has written and no call has read. The program may have changed its own since."""
        self.targets: set[str] = set()
        """The paths that Python code has written or renamed to since the last scan, also in places that no scan covers."""
        self.shared: set[str] = set()
        """The paths that the client has sent or received."""
        self.scans = 0
        """How often the outputs were taken. It orders reads and writes, for which the clock of files is too coarse."""
        self.read: dict[str, int] = {}
        """The sent files that Python code has read or moved since they last changed, each with `scans` at the first time."""
        self.left: dict[str, tuple[Version, int]] = {}
        """The files that calls have written and that stay here, each with `scans` at its last change."""
        self.doubted: set[str] = set()
        """Those of them that the program has looked for in vain."""
        self.refused: set[str] = set()
        """The open files that have changes of a refused call, and cannot be reverted."""
        self.top_runs_on = False
        """Whether the next call waits for work of the top."""
        self.may_be_of_startup = False
        """Whether a deletion may be that of the top, the initializer or an import. Each new worker would repeat it."""
        self.is_resumed = False
        """Whether an earlier process has handed it over at a restart. The files of that process stay."""

    def scan(self) -> dict[str, Version]:
        return dict(each for folder in self._places.transient for each in scan(folder))

    def note_import(self, before: Mapping[str, Version]) -> dict[str, Version]:
        """Returns the files that it has changed, except those that the program had written."""
        changed = {path: version for path, version in self.scan().items() if version != before.get(path)}
        own = {path: version for path, version in changed.items() if before.get(path) in (None, self.expendable.get(path))}
        self.expendable.update(own)
        return own

    def refusal_of(self, deleted: list[str], replaced: list[str], outputs: set[str], known: Mapping[str, Version]) -> OutputError | None:
        """A file that stays here may hold, in any format, the content of an older one that was deleted.

        For a replaced file, an exact copy counts here, and any other in `backups_of`.
        """
        name_of = self._places.name_of
        if deleted and self.may_be_of_startup:
            message = f"The script's top, the initializer or an import may have deleted {name_of(min(deleted))} on a worker."
            return OutputError("OUTPUT_REFUSED", message, fix="Each new worker would repeat that, so delete it in the program.")
        lost = [path for path in deleted if path in known and known[path][1]]
        oldest = min(lost, key=lambda path: (self.ctimes.get(path, 0), path), default=None)
        scanned = self.scan() if lost or (replaced and background.has_started) else {}
        written = self._scan_targets() if lost or replaced else {}
        for path, version in self._left_behind((scanned | written).items(), outputs):
            with contextlib.suppress(FileNotFoundError):  # Another thread or process may remove its temporary files.
                status = os.lstat(path)
                is_newer = oldest and path in scanned and max(status.st_ctime_ns, status.st_mtime_ns) >= self.ctimes.get(oldest, 0)
                alike = (each for each in lost + replaced if known[each][1] == version[1])
                copied = (each for each in alike if version == known[each] or self._is_copy(path, each))
                if source := oldest if is_newer else next(copied, None):
                    action = f"{'deleted' if source in lost else 'replaced'} {name_of(source)}"
                    message = f"The call has {action}, but {name_of(path)} would stay on its worker, and may be the only copy."
                    fix = "Let that file arrive, as by adding it to outputs, or remove it if it is not needed. Or delete in the program."
                    self.expendable.update(written)  # The client keeps what they were made from.
                    return OutputError("OUTPUT_REFUSED", message, fix=fix)
        return None

    def note_left(self, outputs: set[str], is_thorough: bool) -> list[str]:
        """Returns the new ones. Unless it `is_thorough`, it finds only those that Python code has written."""
        new = []
        for path, version in (self.scan() if is_thorough else self._scan_targets(outputs)).items():
            is_known = version in (self.expendable.get(path), self.left.get(path, [None])[0])
            is_of_python = path.endswith(".pyc") or path.startswith(self._places.packages)
            if stat.S_ISREG(version[2]) and not (is_known or path in outputs or _is_internal(path) or is_of_python):
                new += [] if path in self.left else [path]
                self.left[path] = version, self.scans
                self.doubted.discard(path)
        return new

    def backups_of(self, replaced: Iterable[str], unobserved: Set[str]) -> dict[str, str]:
        """For each file, one that stays here and was written after it may have been read.

        Nothing shows whether a subprocess or compiled code has read an `unobserved` one. Such tools leave scratch files in each run, so
        only an archive or a file with its name counts for it.
        """
        backups = {}
        for path in replaced:
            since = self.read.pop(path, None)
            for other, (version, at) in self.left.items() if since is not None or path in unobserved else ():
                if at < (self.scans if since is None else since) or not version[1] or self._places.is_of_joblib(other):
                    continue
                if exists_unrecorded(other) and (since is not None or _is_named_after(other, path) or _is_archive(other)):
                    backups[self._places.name_of(path)] = self._places.name_of(other)
                    break
        return backups

    def _scan_targets(self, outputs: Set[str] = frozenset()) -> dict[str, Version]:
        """Those in a shared folder outlast the worker."""
        found = {paths.visible(os.path.realpath(path)) for path in self.targets - outputs if exists_unrecorded(path)}
        starts = tuple(os.path.join(folder, "") for folder in self._places.transient)
        return dict(each for path in found if path.startswith(starts) for each in scan(path))

    def _is_copy(self, path: str, source: str) -> bool:
        is_newer = os.lstat(path).st_ctime_ns > self.ctimes.get(source, 0)
        return is_newer and digest_of(path) == self.digests.get(self._places.name_of(source))

    def _left_behind(self, files: Iterable[tuple[str, Version]], outputs: set[str]) -> Iterator[tuple[str, Version]]:
        """The data that calls and the initializer have written, and that does not arrive."""
        for path, version in files:
            if (
                version[1]
                and stat.S_ISREG(version[2])
                and not _is_internal(path)
                and version != self.expendable.get(path)
                and path not in outputs
            ):
                yield path, version
