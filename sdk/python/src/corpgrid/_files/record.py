"""Finds the files of this machine that a job's record shows as missed (contract/agent/watch-record.ts).

The record comes from machines that may lie, so it only ever causes an error, or sends what `Inputs.add` allows.
"""

import contextlib
import os
import re
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from pathlib import Path
from typing import Any, Literal, NamedTuple

from .._file_patterns import shared_pattern
from .._worker.patterns import REPLACED_FOLDER, TOOL_CACHE, is_cache
from .local_disk import LocalDisk

MIRROR = "corpgrid.files"
"""Holds the client's folders under their own names, apart from the worker's files. With the dot, no search for packages enters it."""
_GIT = re.compile(r"(^|/)\.git(/|$)")
_PROGRAM_OR_SETTING = re.compile(r"/(usr/(local/)?)?s?bin/[^/]+$|/etc/")
_SYSTEM = re.compile(r"/(usr|s?bin|lib\w*|etc|var|proc|sys|dev|run)/|/[^/]*$")
_LOADER_CACHE = Path("/etc/ld.so.cache")
UNWATCHED = {"kind": "incomplete", "subject": "hidden", "detail": "", "failed": False}
"""Stands for the record of a machine that cannot watch."""


class Origin(NamedTuple):
    """Where a job's files came from."""

    project: Path
    places: Sequence[tuple[str, Path]]
    """The starts of paths in a record, each with a local folder that it may stand for."""
    sent: Set[Path] = frozenset()
    """Files and folders."""
    links: Mapping[Path, tuple[str, Path]] = {}
    """The sent ones, with their texts and targets."""
    translates: bool = False
    stand_ins: Set[Path] = frozenset()
    """The files of which workers have only the name."""


class Miss(NamedTuple):
    path: Path
    how: Literal["relative", "absolute", "home", "system", "created", "companion", "listed", "unsure", "possible"]
    """By which path the program looked for it, that it then created it, or that it listed its folder. A companion has the stem of a file
    that the program had. `unsure` is for the source files and hidden entries of a listed folder, which few listings are about,
    and for the project of an unwatched process. A miss is `possible` if the record had no room for the paths in its folder."""
    is_private: bool
    is_listed: bool = False
    """Its name may be all that the program needs."""


def named(names: Iterable[str]) -> str:
    """The first ones, on one line."""
    ordered = sorted(set(names))
    shown = ", ".join(name if name.isprintable() else ascii(name) for name in ordered[:8])
    return f"{shown} and {len(ordered) - 8} more" if ordered[8:] else shown


class MissFinder:
    def __init__(self, origin: Origin) -> None:
        self._origin = origin
        self._disk = LocalDisk(origin.project)
        self._examined: set[tuple[str, str]] = set()

    def new_misses(self, record: Mapping[str, Any], sent_at: float) -> list[Miss]:
        """Examines each observation once. A file that is newer than `sent_at` would have been missing locally too."""
        present = {each["subject"] for each in record["observations"] if each["kind"] == "present"}
        uses_git = _uses_git(record["observations"])
        folders = [each["subject"] for each in record["observations"] if each["kind"] == "made"]
        made = tuple(f"{folder}/" for folder in folders if not self._is_of_worker(folder))
        listed = {each["subject"] for each in record["observations"] if each["kind"] == "listed"}
        misses: list[Miss] = []
        for each in record["observations"]:
            kind = each["kind"]
            subject = each["subject"]
            # Only a walk from above shows that the program needs the content of a cache.
            is_walked = kind == "listed" and subject.rpartition("/")[0] in listed
            is_of_tool = (_GIT.search(subject) and not uses_git) or TOOL_CACHE.search(subject.removeprefix(f"{MIRROR}/"))
            if kind not in ("missing", "created", "listed") or (kind, subject) in self._examined or (is_of_tool and not is_walked):
                continue
            self._examined.add((kind, subject))
            with contextlib.suppress(OSError, ValueError):
                found = self._unlisted(subject, each["detail"], present, is_walked) if kind == "listed" else self._existing(subject)
                is_own = kind == "created" or (kind == "missing" and not each["failed"] and f"{subject}/".startswith(made))
                for miss in [miss._replace(how="created") for miss in found] if is_own else found:
                    status = miss.path.stat() if miss.path.exists() else miss.path.lstat()
                    if min(status.st_mtime, status.st_ctime) <= sent_at and self._may_matter(miss):
                        misses.append(miss._replace(is_private=self._disk.is_private(miss.path)))
        return misses

    def possible_misses(self, observations: Sequence[Mapping[str, Any]]) -> Iterator[Miss]:
        """The unsent entries of the folders for which the record lacks paths."""
        project, uses_git = self._origin.project, _uses_git(observations)
        for kind, subject, detail in ((each["kind"], each["subject"], each["detail"]) for each in observations):
            paths: Iterable[Path] = ()
            if kind in ("searched", "walked") and (subject != "." or detail) and not _is_unsafe(subject):
                entries = self._candidates("*" if subject == "." else f"{subject.rstrip('/')}/*")
                folders = {each.path.parent for each in entries if each.how != "system" and self._disk.find(each.path.parent)}
                paths = (path for folder in folders for path in self._unsent_in(folder, bool(detail), uses_git))
            elif (kind, subject) == ("incomplete", "hidden"):
                yield from (Miss(path, "unsure", False) for path in self._unsent_in(project, True, uses_git))
            elif (kind, subject, detail) == ("incomplete", "bound", ""):
                paths = [project]
            yield from (Miss(path, "possible", self._disk.is_private(path), True) for path in paths)

    def _unsent_in(self, folder: Path, is_deep: bool, uses_git: bool) -> Iterator[Path]:
        origin = self._origin
        with contextlib.suppress(OSError, ValueError):
            for path in sorted(folder.iterdir()):
                if (path.name == ".git" and not uses_git) or is_cache(str(folder), path.name) or path in origin.stand_ins:
                    continue
                if path not in origin.sent and not origin.project.is_relative_to(path):
                    yield from [path] if self._disk.find(path) else []
                elif is_deep and path.is_dir() and not path.is_symlink():
                    yield from self._unsent_in(path, is_deep, uses_git)

    def _is_of_worker(self, subject: str) -> bool:
        """The worker itself makes its working directory if no file was sent there, and the folders of which only the names were sent."""
        return any(self._origin.project.is_relative_to(miss.path) or miss.path in self._origin.sent for miss in self._candidates(subject))

    def _candidates(self, subject: str) -> Iterator[Miss]:
        # The home of a sandbox is also its /tmp.
        absolute = re.sub(r"^~(?=/)", "/tmp", subject)
        if absolute != subject:
            yield Miss(Path(os.path.expanduser("~"), subject[2:]), "home", False)
        if os.path.isabs(absolute) and os.name == "posix" and not _SYSTEM.match(absolute):
            yield Miss(Path(absolute), "absolute", False)
        if os.name == "posix" and _PROGRAM_OR_SETTING.match(absolute):
            yield Miss(Path(absolute), "system", False)
        for start, folder in self._origin.places:
            if f"{absolute}/".startswith(start) and not absolute[len(start) :].startswith("/"):
                yield Miss(folder / absolute[len(start) :], "relative", False)

    def _existing(self, subject: str) -> list[Miss]:
        if _is_unsafe(subject) or subject.endswith("pyvenv.cfg") or shared_pattern("machineState").search(subject):
            return []
        return [miss for miss in self._candidates(subject) if self._disk.find(miss.path)][:1]

    def _unlisted(self, subject: str, count: str, present: set[str], is_walked: bool) -> Iterator[Miss]:
        """Of a large folder the record has only the `count` of its entries."""
        start = "" if subject == "." else f"{subject}/"
        for folder, *_ in [] if subject.startswith(("/", "~")) else self._existing(subject):
            if subject == "." and self._origin.project.is_relative_to(folder):  # The worker's own folder has only modules.
                continue
            project = self._origin.project
            if not is_walked and folder.is_relative_to(project) and is_cache(str(project), folder.relative_to(project).as_posix()):
                continue
            entries = {each for each in folder.iterdir() if each.name not in ("__pycache__", REPLACED_FOLDER)}
            had = {each for each in entries if start + each.name in present or each in self._origin.sent or each in self._origin.stand_ins}
            stems = {each.name.partition(".")[0] for each in had if each.suffix != ".py"}
            is_complete = count and (int(count) >= sum(each.name[0] != "." for each in entries) or not had)
            for each in filter(self._disk.find, [] if is_complete else sorted(entries - had)):
                is_unsure = each.suffix in (".py", ".ipynb") or each.name[0] == "."
                yield Miss(each, "unsure" if is_unsure else "companion" if each.name.partition(".")[0] in stems else "listed", False, True)

    def _may_matter(self, miss: Miss) -> bool:
        path = miss.path
        project = self._origin.project
        if miss.how in ("system", "created"):
            return path.is_file() and path not in self._origin.sent
        if project.is_relative_to(path) or (path.is_relative_to(sys.prefix) and not project.is_relative_to(sys.prefix)):
            return False
        if miss.how == "absolute" and _is_system_library(path):
            return False
        if miss.how in ("absolute", "home"):
            # A traceback looks for the client's source files, and libraries look for the folders of their settings.
            return path.suffix != ".py" and (path.is_file() or (path.is_dir() and "/." not in path.as_posix()))
        return path not in self._origin.sent


def _uses_git(observations: Iterable[Mapping[str, Any]]) -> bool:
    return any(each["kind"] == "started" and each["subject"].rpartition("/")[2] == "git" for each in observations)


def _is_unsafe(subject: str) -> bool:
    return bool(re.search(r"//|(^|/)\.\.(/|$)", subject) or (os.name == "nt" and re.search(r"[\\:]", subject)))


def _is_system_library(path: Path) -> bool:
    """A machine's loader first tries the path in its cache. If the sandbox hides that, as below /opt, it takes the copy in /usr."""
    return _LOADER_CACHE.exists() and os.fsencode(path) + b"\0" in _LOADER_CACHE.read_bytes()


def notes_on(record: Mapping[str, Any], has_failed: bool) -> Iterator[str]:
    """What a record says without a look at this machine, like `recordNotes`. A shard whose call `has_failed` still counts as done."""

    def subjects(kind: str, of_all: bool) -> list[str]:
        return [each["subject"] for each in record["observations"] if each["kind"] == kind and (of_all or each["failed"])]

    if refused := subjects("refused", has_failed):
        yield f"before a failure, the sandbox refused these system calls: {named(refused)}. docs/reference/sandbox.md has the reasons"
    if denied := subjects("denied", has_failed):
        fix = "`corpgrid doctor` on its machine says how to get the full sandbox"
        yield f'before a failure, the sandbox grade "own" refused to write {named(denied)}. {fix}'
    if record["unwatched"] or "hidden" in subjects("incomplete", True):
        yield "not checked: a worker or its subprocess could not be watched for missing files. `corpgrid doctor` on its machine says why"
