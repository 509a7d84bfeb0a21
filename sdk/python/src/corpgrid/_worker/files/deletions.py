"""Refuses to delete or replace a file of the client while its content may exist only on the worker."""

import contextlib
import os
import stat
from collections.abc import Iterable, Iterator, Mapping

from ..._errors import OutputError
from .. import background, paths, script
from ..scan import Version, digest_of, exists_unrecorded, scan
from .places import Places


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

        Second runs replace files and write caches, so only an exact copy counts for a replaced file.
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

    def _scan_targets(self) -> dict[str, Version]:
        """Those in a shared folder outlast the worker."""
        found = {paths.visible(os.path.realpath(path)) for path in self.targets if exists_unrecorded(path)}
        starts = tuple(os.path.join(folder, "") for folder in self._places.transient)
        return dict(each for path in found if path.startswith(starts) for each in scan(path))

    def _is_copy(self, path: str, source: str) -> bool:
        is_newer = os.lstat(path).st_ctime_ns > self.ctimes.get(source, 0)
        return is_newer and digest_of(path) == self.digests.get(self._places.name_of(source))

    def _left_behind(self, files: Iterable[tuple[str, Version]], outputs: set[str]) -> Iterator[tuple[str, Version]]:
        """The data that calls and the initializer have written, and that does not arrive."""
        for path, version in files:
            is_internal = script.FILE_PREFIX in path or path.startswith("/dev/shm/sem.")
            if version[1] and stat.S_ISREG(version[2]) and not is_internal and version != self.expendable.get(path) and path not in outputs:
                yield path, version
