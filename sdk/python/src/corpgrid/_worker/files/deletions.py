"""Tells the files that calls leave on the worker from those whose deletion with it loses nothing."""

import itertools
import os
import stat
from collections.abc import Mapping, Set

from .. import paths, script
from ..scan import Version, exists_unrecorded, scan
from .places import Places

MAX_SURVEYED = 500
"""A worker that would have to check more files after each batch assumes that a call has left one."""


class Deletions:
    def __init__(self, places: Places) -> None:
        self._places = places
        self.expendable: dict[str, Version] = {}
        """The files that the client has sent or received, and those that the top and imports make again."""
        self.digests: dict[str, bytes] = {}
        """By name. Of the sent files, before a call wrote to them."""
        self.of_top: dict[str, Version] = {}
        """The files that the top has written and no call has read. The program may have changed its own since."""
        self.targets: set[str] = set()
        """The paths that Python code has written or renamed to since the last scan, also in places that no scan covers."""
        self.shared: set[str] = set()
        """The paths that the client has sent or received."""
        self.left: dict[str, Version] = {}
        """The files that calls have written and that stay here."""
        self.may_lose_data = False
        """Whether such a file has had any content, or that is unknown. It may be the only copy of a replaced or deleted file."""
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

    def survey(self, scanned: Mapping[str, Version] | None) -> dict[str, Version]:
        """The files that decide `may_lose_data`. `scanned` has those of the client's folders, if they are known."""
        if self.may_lose_data:
            return {}
        folders = self._places.transient.difference(() if scanned is None else self._places.folders)
        others = [*itertools.islice((each for folder in folders for each in scan(folder)), MAX_SURVEYED + 1)]
        self.may_lose_data = len(others) > MAX_SURVEYED
        return {**(scanned or {}), **dict(others)}

    def note_left(self, files: Mapping[str, Version], outputs: Set[str]) -> list[str]:
        """Returns the new ones among these files and those that Python code has written."""
        new = []
        for path, version in {**files, **self._scan_targets(outputs)}.items():
            if version == self.expendable.get(path) or version == self.left.get(path) or path in outputs:
                continue
            is_internal = script.FILE_PREFIX in path or path.startswith(("/dev/shm/sem.", self._places.packages)) or path.endswith(".pyc")
            if stat.S_ISREG(version[2]) and not is_internal:
                new += [] if path in self.left else [path]
                self.left[path] = version
                self.may_lose_data |= bool(version[1])
                self.doubted.discard(path)
        return new

    def _scan_targets(self, outputs: Set[str]) -> dict[str, Version]:
        """Those in a shared folder outlast the worker."""
        found = {paths.visible(os.path.realpath(path)) for path in self.targets - outputs if exists_unrecorded(path)}
        starts = tuple(os.path.join(folder, "") for folder in self._places.transient)
        return dict(each for path in found if path.startswith(starts) for each in scan(path))
