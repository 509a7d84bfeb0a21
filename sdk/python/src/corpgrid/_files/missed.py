"""Finds the files of this machine that calls have missed, from their workers' reports and their sandboxes' records."""

import contextlib
import glob
import itertools
import json
import math
import os
import posixpath
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from .._console import notice
from .._decode import decode, malformed
from .._errors import RUN_MAIN_FIX, GridError, NotReproducibleError, OutputError, ResultError
from .._options import Options
from .._outcomes import ONE_WORKER_FIX, Record, needs_same_process
from .._pickler import source_files
from .._program.top import INHERITED, STARTED_AT
from .._worker.messages import Outcome, Search
from .._worker.patterns import found_by, has_wildcard, is_cache, is_home_cache, literal_start
from .._worker.scan import birth_time, digest_of
from .caches import placeholders
from .former_versions import former_versions_of
from .local_disk import LocalDisk
from .record import UNWATCHED, Miss, MissFinder, Origin, named, notes_on
from .returned import ReturnedFiles
from .unsent import Unsent

_MAX_ADVISED = 8
_MAX_MATCHES = 1_000_000
_RECORDS_PER_PAGE = 100
_UNCERTAIN = ("unsure", "possible")
_STAYS = "The only worker cannot get them now, because its earlier calls cannot be repeated."

REPEAT = GridError("REPEAT", "The call has missed a file that the next job has.")


class _Report(NamedTuple):
    searches: Sequence[Search] = ()
    strays: Sequence[str] = ()
    discarded: Mapping[str, bytes] = {}
    caches: Sequence[str] = ()
    leftovers: Sequence[str] = ()
    may_lose_data: bool = False
    has_subprocess: bool = False


def _report_of(record: Record) -> _Report:
    with contextlib.suppress(TypeError, ValueError):
        report = _Report(*decode(record.report)) if record.report else _Report()
        report = report._replace(searches=[Search(*each) for each in report.searches])
        texts = [*(each.pattern for each in report.searches), *report.strays, *report.discarded, *report.caches, *report.leftovers]
        has_counts = all(type(each.matches) in (int, type(None)) for each in report.searches)
        if all(type(text) is str for text in texts) and has_counts and type(report.discarded) is dict:
            return report
    raise malformed("its report of files is invalid")


class MissedFiles:
    """For one job."""

    def __init__(
        self,
        get: Callable[[str], Any],
        origin: Origin,
        options: Options,
        add: Callable[[Sequence[Miss]], frozenset[Path]] | None = None,
        collected: ReturnedFiles | None = None,
    ) -> None:
        """`get` reads a route of the job. `add` gives later jobs the files that it can, and returns these; None if no call may repeat.

        A detached map has the files that were `collected` from it.
        """
        self._get = get
        self._origin = origin
        self._options = options
        self._add = add
        self._collected = collected
        self._disk = LocalDisk(options.cwd)
        main = getattr(sys.modules.get("__main__"), "__file__", None)
        self._script = Path(os.path.abspath(main)) if main else options.cwd
        self._explained: set[Path] = {self._script}
        """The paths that a record may show as missing, although workers have written their own."""
        searched = [Path(os.path.abspath(each)) for each in os.environ.get("PYTHONPATH", "").split(os.pathsep) if each]
        self._python_path = {each for path in searched if not path.is_relative_to(options.cwd) for each in (path, *path.parents)}
        """Each Python that a call starts looks for these folders. It has their modules from the sent ones."""
        self._searched: set[tuple[Path, bool]] = set()
        """The folders in which Python code has searched, each with whether it went deeper. A record lacks the patterns."""
        self._spoiled: dict[object, GridError] = {}
        """By device. A worker that has gone on without a file may have kept a wrong value for its later calls."""
        self._records: tuple[int, Any] | None = None
        self.unsent: Callable[[], Unsent | None] = lambda: None
        """Of the folder in which a map was detached."""
        self.lacks_unsent = False
        """Whether the caller may not read that list."""
        self.caches: set[str] = set()
        """Those that the last shard has filled."""
        self.leftovers: list[str] = []
        """The other new files of that shard that stay on its worker."""
        self.needs_new_workers = False
        self._has_failed = False

    def next_results(self) -> None:
        """The records that were read so far may lack the shards of these."""
        self._records = None

    def check(
        self, result: Mapping[str, Any], records: Sequence[Record], sent_at: float, since: float = math.inf
    ) -> list[GridError | None]:
        """For each call of a shard: `REPEAT`, the error that replaces its result, or None. `since` is when the last was submitted."""
        device = result.get("device")
        self.caches.clear()
        self.leftovers.clear()
        if not any(record.report for record in records):
            return [self._spoiled.get(device)] * len(records)
        try:
            reports = [*map(_report_of, records)]
        except ResultError as error:
            return [error] * len(records)
        discarded = {self._path_of(name): digest for report in reports for name, digest in report.discarded.items()}
        self.caches.update(name for report in reports for name in report.caches)
        self.leftovers += [name for report in reports for name in report.leftovers]
        former_versions_of(self._options.cwd).are_needed |= any(report.may_lose_data for report in reports)
        self._explained.update(discarded)
        self._searched.clear()
        searched = [[*self._searched_for(report, sent_at)] for report in reports]
        recorded = self._recorded(result, sent_at, any(report.has_subprocess for report in reports))
        own = [[miss for miss in misses if not _has_stand_in(miss.path, discarded)] for misses in searched]
        reported = {miss.path for misses in own for miss in misses}
        # In a pool, a call cannot rely on the outputs of concurrent ones either.
        recorded = [miss for miss in recorded if miss.how not in _UNCERTAIN or not miss.path.is_file() or _is_older(miss.path, since)]
        shared = [miss for miss in recorded if miss.path not in reported]
        has_lacked_python = any(miss.path == Path(sys.executable) for miss in shared)
        verdicts = []
        for record, report, misses in zip(records, reports, own, strict=True):
            verdict = self._spoiled.get(device) or self._judge([*misses, *(shared if record.report else ())], report, record)
            verdict = _python_error() if has_lacked_python and record.report else verdict
            if record.outcome == Outcome.TOP_RAISED and type(verdict) is NotReproducibleError and RUN_MAIN_FIX not in str(verdict.fix):
                verdict = NotReproducibleError(verdict.code, verdict.message, path="files", fix=f"{verdict.fix} {RUN_MAIN_FIX}")
            if verdict is not None and type(verdict) is not OutputError and (record.outcome != Outcome.RAISED or report.discarded):
                self._spoiled[device] = verdict
            self.needs_new_workers |= verdict is REPEAT or bool(self._spoiled)
            verdicts.append(verdict)
        return verdicts

    def delivered(self, error: BaseException | None) -> None:
        """A call has ended, perhaps with an error that the sandbox caused."""
        self._has_failed |= isinstance(error, OSError | subprocess.SubprocessError) and not isinstance(error, FileNotFoundError)

    def finish(self, record: Mapping[str, Any] | None) -> None:
        """Takes the record of the whole job."""
        if record is None or not self._options.watch:
            return
        for text in notes_on(record, self._has_failed):
            notice(text)

    def _path_of(self, name: str) -> Path:
        return Path(os.path.normpath(self._options.cwd / name))

    def _searched_for(self, report: _Report, sent_at: float) -> Iterator[Miss]:
        """It looks only in and beside the project and at the hidden files of the home, because the device chose the patterns."""
        cwd = self._options.cwd
        for pattern, count, is_own, has_hidden in report.searches:
            if unsent := self.unsent():
                yield from map(self._miss_of, unsent.of_search(pattern, has_hidden))
                if (start := literal_start(pattern)) != pattern:
                    self._searched.add((self._path_of(start), "/" in pattern[len(start) + 1 :]))
            with contextlib.suppress(OSError, ValueError, NotImplementedError):
                home = Path(os.path.expanduser("~")) if pattern.startswith("~/.") else None
                if home and is_home_cache(str(home), pattern[2:]):
                    continue
                pattern = glob.escape(str(home)) + pattern[1:] if home else pattern
                is_absolute = os.path.isabs(pattern)
                start = literal_start(pattern)
                folder = self._path_of(start)
                allowed = [each for each in (home or cwd, self._script.parent, cwd if is_absolute else cwd.parent) if each != each.parent]
                if folder in cwd.parents[1:-1] and start != pattern:  # The sandbox has these folders, but only with the project in them.
                    pattern, count = (
                        os.path.join(glob.escape(str(folder)), pattern[len(start) + 1 :].split("/")[0].replace("**", "*")),
                        None,
                    )
                    allowed = [folder]
                if not any(map(folder.is_relative_to, allowed)) or not self._disk.find(folder):
                    continue
                if start != pattern:
                    self._searched.add((folder, "/" in pattern[len(start) + 1 :]))
                found = [*map(Path, itertools.islice(found_by(os.path.join(glob.escape(str(cwd)), pattern), has_hidden), _MAX_MATCHES))]
                # Another process may have sent the files of a detached map.
                for path in found if count is None or len(found) > count else ():
                    is_listed = has_wildcard(pattern)
                    is_known = (
                        (path in self._origin.sent and not is_absolute)
                        or path in cwd.parents
                        or (is_listed and path in self._origin.stand_ins)
                    )
                    if not is_known and self._is_missed(path, sent_at, is_own):
                        yield Miss(path, "absolute" if is_absolute else "relative", self._disk.is_private(path), is_listed)

    def _is_missed(self, path: Path, sent_at: float, counts_caches: bool) -> bool:
        """A file that is newer than the call would have been missing in a pool too. Only a detached map's own outputs are surely newer."""
        if path in placeholders and not any(each.is_file() for each in path.rglob("*")):
            return False
        is_older = _is_older(path, sent_at) or bool(self._collected and path.is_file() and not self._collected.had(path))
        cwd, prefix = self._options.cwd, Path(sys.prefix)
        if not (counts_caches or path in self._origin.stand_ins) and path.is_relative_to(cwd):
            return is_older and not is_cache(str(cwd), path.relative_to(cwd).as_posix())
        return is_older and not (prefix in path.parents and cwd in prefix.parents)

    def _recorded(self, result: Mapping[str, Any], sent_at: float, has_subprocess: bool) -> list[Miss]:
        """What libraries and subprocesses have missed in a shard."""
        if not self._options.watch or result.get("is_reply"):
            return []
        shard = result.get("stored_as", result["shard"])
        if self._records is None or not 0 <= shard - self._records[0] < _RECORDS_PER_PAGE:
            self._records = shard, self._get(f"/records?from={shard}")
        attempts = [
            each for each in self._records[1] if (each["shard"], each["device"], each["failed"]) == (shard, result["device"], False)
        ]
        fields = ("kind", "subject", "detail", "failed")
        observations = [dict(zip(fields, (*each, False), strict=True)) for attempt in attempts for each in attempt["observations"]]
        if has_subprocess and not attempts and self._get("/record")["unwatched"]:
            observations = [UNWATCHED]
        subjects = {
            posixpath.join("/work", re.sub(r"^~(?=/)", "/tmp", str(each["subject"]))) for each in observations if each["kind"] == "missing"
        }
        if sys.executable in subjects and not _has_added_python_to_path():
            return [Miss(Path(sys.executable), "absolute", False)]
        return [*self._counted(observations, sent_at), *self._elsewhere(observations)]

    def _miss_of(self, name: str) -> Miss:
        return Miss(path := self._path_of(name), "relative", self._disk.is_private(path))

    def _is_searched(self, path: Path) -> bool:
        return any(path.parent == top or (deep and path.is_relative_to(top)) for top, deep in self._searched)

    def _elsewhere(self, observations: list[Any]) -> Iterator[Miss]:
        """Of the files that only the folder of a detached map has."""
        for kind, subject, detail in ((each["kind"], each["subject"], each["detail"]) for each in observations):
            if kind in ("missing", "listed", "searched", "walked") and subject and (unsent := self.unsent()):
                for miss in map(self._miss_of, unsent.of_record(kind, subject, detail)):
                    if not (self._is_searched(miss.path) if kind == "listed" else miss.path in self._explained):
                        yield miss if kind in ("missing", "listed") else miss._replace(how="possible")

    def _counted(self, observations: list[Any], sent_at: float) -> Iterator[Miss]:
        """As for `corpgrid run`, the machine's software and the hidden files of the home do not count."""
        if not observations:
            return
        finder = MissFinder(self._origin)
        for miss in finder.possible_misses(observations):
            is_code = miss.path in self._explained or str(miss.path) in source_files
            if miss.path == self._options.cwd or (not is_code and self._is_missed(miss.path, sent_at, False)):
                yield miss
        for miss in finder.new_misses({"observations": observations}, math.inf):
            path = miss.path
            is_searched = miss.is_listed and self._is_searched(path)
            is_setting = miss.how == "system" or (miss.how == "home" and "/." in path.as_posix())
            # A traceback looks for the source files of the functions that have travelled by value.
            is_explained = not miss.is_listed and (path in self._explained or path in self._python_path or str(path) in source_files)
            if not (is_searched or is_setting or is_explained) and self._is_missed(path, sent_at, miss.is_listed):
                yield miss

    def _judge(self, misses: list[Miss], report: _Report, record: Record) -> GridError | None:
        cwd, origin, strays = self._options.cwd, self._origin, report.strays
        # Until the workers have files, an absolute path of the project stays as it is, and leads elsewhere.
        moved = [name for name in strays if os.path.isabs(name) and Path(name).is_relative_to(cwd) and not origin.translates]
        stays = needs_same_process(record, self._options)
        if self._add is not None and (misses or moved) and not stays:
            added = self._add([*misses, *[Miss(cwd, "absolute", False)] * bool(moved)])
            if (moved and added) or any(each.path in added and not (each.path in origin.sent and origin.translates) for each in misses):
                return REPEAT
        # If a call has created a file that this machine has, its delivery decides.
        if certain := [miss for miss in misses if miss.how not in ("created", *_UNCERTAIN)]:
            return self._error_for(certain, f" {_STAYS} {ONE_WORKER_FIX}" if stays and self._add else "")
        if possible := [os.path.relpath(miss.path, cwd) for miss in misses if miss.how == "possible"]:
            message = f"A call may have missed {named(possible)}: it used too many paths to check them all."
            fix = "Name what subprocesses and compiled libraries read in Executor(files=[...]), and add watch=False."
            return NotReproducibleError("NOT_SENT", message, path="watch", fix=fix)
        if self.lacks_unsent and (failed := [each.pattern for each in report.searches if each.matches == 0]):
            message = f"A call found no {named(failed)} on its worker, and a viewer cannot check whether the map's folder had it."
            return NotReproducibleError("NOT_SENT", message, fix="Collect the map with the key of a submitter.")
        if strays:
            message = f"A call has changed a path outside the working directory, which cannot arrive here: {named(strays)}."
            fix = 'Write below the working directory, as with TemporaryDirectory(dir="."). Make scratch files with `tempfile` in the call.'
            folders = {each for name in strays for each in self._path_of(name).parents}
            links = [link for link, (_, target) in origin.links.items() if target in folders and not cwd.is_relative_to(target)]
            fix = f"To write behind your link, add {self._outputs_for(links)}." if links else fix
            return OutputError("OUTPUT_REFUSED", message, fix=fix)
        return None

    def _is_late(self, path: str | Path) -> bool:
        return birth_time(self._options.cwd / path) > self._options.created_at

    def _is_temporary(self, path: Path) -> bool:
        """Whether this program has made it with `tempfile`, so that the next run has another name for it."""
        cwd, folder = self._options.cwd, Path(tempfile.gettempdir())
        tops = (each for each in (path, *path.parents) if each.parent == folder != cwd and not cwd.is_relative_to(each) and each.exists())
        return any((birth_time(top) or top.stat().st_ctime_ns) >= STARTED_AT for top in tops)

    def _outer_link(self, name: str) -> Path | None:
        """The link to a folder outside the project by which a path leaves it. No miss sends that folder, so the advice names all of it."""
        cwd, path = self._options.cwd, self._path_of(name)
        steps = [each for each in (*reversed(path.parents), path) if cwd in each.parents]
        link = next((each for each in steps if not each.resolve().is_relative_to(cwd.resolve())), None)
        return link if link and link.is_dir() else None

    def _outputs_for(self, links: Iterable[Path]) -> str:
        names = sorted(link.relative_to(self._options.cwd).as_posix() for link in links)
        return f"outputs={json.dumps([*names, *(self._options.outputs or ['**'])])}"

    def _nameable(self, name: str) -> str:
        """`files` must exist at the first call, so a later file is sent by its folder, if that is below the working directory."""
        path = Path(name)
        if (link := self._outer_link(name)) and link not in self._origin.sent:
            return link.relative_to(self._options.cwd).as_posix()
        while len(path.parts) > 1 and path.parts[0] != ".." and path.name[0] != "." and self._is_late(path):
            path = path.parent
        return path.as_posix()

    def _error_for(self, misses: list[Miss], other_fix: str) -> GridError:
        names = {miss: Path(os.path.relpath(miss.path, self._options.cwd)).as_posix() for miss in misses}
        public = [re.sub(r"(?<![^/])\.git/.*", ".git", self._nameable(name)) for miss, name in names.items() if not miss.is_private]
        # A pattern or a folder leaves out files that are hidden or look secret.
        advised = sorted(set(public) if len(public) <= _MAX_ADVISED else set(map(_pattern_for, public)))
        listed = json.dumps(advised, ensure_ascii=not "".join(advised).isprintable())
        path = ", and open them by these relative paths" if any(miss.how in ("absolute", "home") for miss in misses) else ""
        create = f" Create {named(late)} before the executor." if (late := sorted(filter(self._is_late, {*public}))) else ""
        fix = f"To send your files, add Executor(files={listed}){path}.{create}{other_fix}"
        if folders := {miss.path for miss, name in names.items() if miss.path == self._outer_link(name)}:
            fix += f" If calls write there, also add {self._outputs_for(folders)}."
        if any(self._is_temporary(miss.path) for miss in misses):
            fix = 'Make temporary files and folders for calls below the working directory, as with TemporaryDirectory(dir=".").'
        elif not public:
            fix = 'Such a file may hold secrets. If the call needs one, use Executor(job={"secrets": [...]}).'
        return NotReproducibleError("NOT_SENT", f"A call found no {named(names.values())} on its worker.", path="files", fix=fix)


def _has_added_python_to_path() -> bool:
    """A search then goes on in the worker's own PATH, and finds its Python."""
    now, before = (each.get("PATH", "").split(os.pathsep).count(os.path.dirname(sys.executable)) for each in (os.environ, INHERITED))
    return now > before


def _python_error() -> GridError:
    message = f"A subprocess has looked for {sys.executable}, which its worker lacks. Only the name of a command is translated."
    return NotReproducibleError("NOT_SENT", message, fix="Read sys.executable inside the call.")


def _is_older(path: Path, moment: float) -> bool:
    with contextlib.suppress(OSError):
        status = path.stat() if path.exists() else path.lstat()
        return min(status.st_mtime, status.st_ctime) <= moment
    return False


def _has_stand_in(path: Path, discarded: Mapping[Path, bytes]) -> bool:
    """Whether the worker's run of the top has written the file too, and has either not looked at it or given it the same content."""
    with contextlib.suppress(OSError):
        return path in discarded and (not discarded[path] or discarded[path] == digest_of(path))
    return False


def with_cause(miss: GridError, raised: BaseException | None) -> GridError:
    """A copy for one call, which shows what that call has raised."""
    error = type(miss)(miss.code, miss.message, path=miss.path, fix=miss.fix)
    error.__cause__ = raised
    return error


def _pattern_for(name: str) -> str:
    path = Path(name)
    return path.with_stem("*").as_posix() if path.suffix and not path.name.startswith(".") and literal_start(name) == name else name
