"""Runs the commands of a workflow as jobs of one shard, in copies of its folder, and puts their files into that folder."""

from __future__ import annotations

import base64
import contextlib
import functools
import hashlib
import itertools
import json
import os
import pickle
import re
import shutil
import sys
import sysconfig
import tarfile
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ._bundles import upload_bundles
from ._connection import Connection
from ._console import printable
from ._environment import describe
from ._environment.own_code import MAX_DATA_BYTES, MAX_UNIMPORTED_FILES
from ._errors import GridError, NotFoundError, grid_error
from ._file_set import upload_file_set, upload_times
from ._files.inputs import MAX_STAND_IN_BYTES
from ._files.outputs import LOADED
from ._files.project import Listing, Versions, is_within, mentioned, smallest, version_of
from ._files.record import MissFinder, Origin, named, notes_on
from ._files.returned import ReturnedFiles
from ._open_job import OpenJob
from ._options import merged
from ._worker.command import ARCHIVE, ORDER, OUTSIDE, PROJECT
from ._worker.scan import digest_of

_SHARED_BYTES = 64 * 2**20
"""Every command gets the smallest files that the folder had at the start, up to this size."""
_CHANGED_BYTES = 4 * 2**20
"""The same for the files that were written since, which are uploaded for each command."""
_MENTIONED_BYTES = 2**30
"""The same for the files and folders that a command names without declaring them."""
_SYSTEM = {"/bin", "/sbin", "/lib", "/lib64", "/usr/bin", "/usr/sbin", "/usr/lib", "/proc", "/sys", "/dev/fd"}
_WORKFLOW_CODE = re.compile(r"snakefile|.*\.smk|profiles", re.I)
_MAX_LINKED = 10_000
"""Each command gets a stand-in for each entry of a linked folder."""
_PATIENT_SECONDS = 20


@dataclass(frozen=True)
class Ending:
    failure: str | None
    stdout: str
    stderr: str


@dataclass(frozen=True)
class Command:
    title: str
    line: str
    """For a shell, in which $1 is the job's folder."""
    inputs: list[str]
    products: list[str]
    texts: set[str]
    """In which it may name further files."""
    order: Mapping[str, Any]
    """Further entries of the file `ORDER`."""


@dataclass
class _Running:
    job: OpenJob
    products: list[str]
    since: float
    command: Command
    sent_at: float
    listing: Listing
    said: str = ""


class Workflow:
    def __init__(self, folders: list[str], files: Iterable[str], made: Iterable[str], say: Callable[[str], object]) -> None:
        """`files` are all that the workflow mentions, and `made` those that it will write. `say` gets warnings."""
        self._say = say
        self._say_once = functools.cache(lambda text: say(printable(text)))
        self._connection = Connection()
        self._running: dict[str, _Running] = {}
        self._environment = functools.cache(lambda conda, pip: describe(self._connection, conda=conda, pip=pip))
        devices = self._connection.request("GET", "/api/devices")
        usable = [each for each in devices if each["state"] == "present" and each.get("os", "linux") == "linux"]
        self.most_cores: int = max((min(each["slots"] or 1, each["cores"] or 1) for each in usable), default=0)
        files = set(files)
        parents = [os.path.dirname(name) for name in files if not os.path.isabs(name)]
        self.root = Path(os.path.commonpath([os.path.abspath(each) for each in (*folders, *parents)]))
        outer = (path for path in map(_absolute, files) if not path.is_relative_to(self.root))
        self._outer = {str(each) for path in outer for each in (path, *path.parents)}
        self._returned = ReturnedFiles(self.root)
        self._folders = {os.path.abspath(each) for each in folders}
        self.list_files()
        outdated = set(map(os.path.abspath, made))
        self._shared = smallest({file: each for file, each in self._listing.files.items() if not is_within(file, outdated)}, _SHARED_BYTES)
        self._bundles = self._upload(self._shared)

    def list_files(self) -> None:
        """Call it before commands start, so that they see what earlier ones wrote."""
        self._listing = Listing(self._folders)
        self._linked = _linked_entries(self._listing)

    def _name(self, file: str | Path) -> str:
        return _absolute(file).relative_to(self.root).as_posix()

    def _place(self, file: str) -> str:
        root = str(self.root).rstrip(os.sep)
        place = PROJECT + file[len(root) :] if (file + os.sep).startswith(root + os.sep) else OUTSIDE + os.path.splitdrive(file)[1]
        return place.replace(os.sep, "/")

    def _upload(self, files: Iterable[str]) -> list[dict[str, Any]]:
        return upload_bundles(self._connection, {self._place(file): Path(file) for file in files})

    def _send_files(self, command: Command, mounts: Iterable[str]) -> tuple[list[dict[str, Any]], Versions, dict[str, Any]]:
        """The bundles, their files by place, and the entries of the order that complete the copy of the folder."""
        listing, root, products = self._listing, str(self.root), set(map(os.path.abspath, command.products))
        on_worker = {*_SYSTEM, sys.executable, sysconfig.get_path("stdlib"), *(f"/data/{name}" for name in mounts)}

        def is_outside(path: str) -> bool:
            is_data = (os.path.isfile(path) or os.path.isdir(path)) and os.path.dirname(path) != "/dev"
            return is_data and not Path(path).is_relative_to(root) and not is_within(path, on_worker)

        inputs = [path for path in map(os.path.abspath, command.inputs) if Path(path).is_relative_to(root) or is_outside(path)]
        paths = [each for path in inputs for each in _tree(Path(path))]
        declared = {str(path): version_of(path.stat()) for path in paths if path.is_file()}
        folders = {file: time for file, time in listing.folders.items() if not is_within(file, products)}
        folders |= {str(path): path.stat().st_mtime_ns for path in (*self._linked, *paths) if path.is_dir()}
        present = {file: each for file, each in listing.files.items() if not is_within(file, products)} | declared
        kept = {file: each for file, each in self._shared.items() if present.get(file) == each}
        others = {file: each for file, each in present.items() if file not in kept and file not in declared}
        names = mentioned(command.texts)
        # A program finds an index such as ref.fa.fai beside its input.
        wanted = {file: each for file, each in others.items() if is_within(file, names) or os.path.splitext(file)[0] in declared}
        chosen = smallest(wanted, _MENTIONED_BYTES)
        changed = smallest({file: each for file, each in others.items() if file not in chosen}, _CHANGED_BYTES)
        bundles = [*self._bundles, *self._upload(chosen), *self._upload(changed), *self._upload(declared.keys() - kept.keys())]
        sent = kept | chosen | changed | declared
        unsent = {*listing.withheld, *map(str, self._linked)}
        withheld = {file: version_of(os.stat(file)) for file in unsent if os.path.isfile(file) and not is_within(file, products)}
        absent = {file: each for file, each in (others | withheld).items() if file not in sent}
        places = {path: self._place(path) for path in (root, *filter(is_outside, inputs))}
        order = {
            "places": places,
            "outdated": [self._place(file) for file in self._shared.keys() - sent.keys()],
            "absent": {self._place(file): min(size, MAX_STAND_IN_BYTES) for file, (size, *_) in absent.items()},
            "folders": {self._place(folder): time for folder, time in folders.items()},
            "times": {self._place(file): time for file, (_, time, _) in (sent | absent).items()},
        }
        return bundles, {self._place(file): each for file, each in (self._shared | sent).items()}, order

    def start(self, command: Command, packages: tuple[list[str], list[str]], fields: list[Mapping[str, Any]]) -> str:
        """Returns the job's id. `packages` are those of conda and pip. Later `fields` of the spec replace earlier ones."""
        if outside := [name for name in command.products if os.path.isabs(name) and not name.startswith("/dev/")]:
            raise ValueError(f"{outside[0]} is an absolute path, which means another file on a worker; make it relative")
        names = [self._name(name) for name in command.products if not os.path.isabs(name)]
        spec: dict[str, Any] = {"version": 1, "shards": {"count": 1}}
        spec = functools.reduce(lambda base, more: merged(base, more, is_strict=False), fields, spec)
        while True:
            try:
                files, versions, order = self._send_files(command, spec.get("mounts", ()))
                break
            except FileNotFoundError as error:  # The workflow has removed a temporary file since the listing.
                if self._listing.files.pop(str(error.filename), None) is None:
                    raise
        described = self._environment(*map(tuple, packages))
        if described.incomplete:
            raise ValueError(
                f"your package {described.incomplete[0]} has over {MAX_UNIMPORTED_FILES:,} files or {MAX_DATA_BYTES >> 20} MiB of data, "
                "so its workers would lack some; move the data out of it and declare them as inputs, or add `localrule: True`"
            )
        environment = described.spec
        private = {name: described.absent[name] for name, can_send in described.can_send.items() if not can_send}
        order |= {**command.order, "command": command.line, "cwd": self._name("."), "products": names, "modules": private}
        bundles = [*environment["bundles"], *files, {"object": upload_file_set(self._connection, {ORDER: pickle.dumps(order)})}]
        spec["fileTimes"] = upload_times(self._connection, versions)
        job = OpenJob(self._connection, lambda _: None)
        self._running[job.id] = _Running(job, names, time.monotonic(), command, time.time(), self._listing)
        run = ["python", "-m", "corpgrid._worker.command"]
        job.submit(merged(spec, {**environment, "run": run, "bundles": bundles, "outputs": [ARCHIVE]}))
        return job.id

    def finish(self, job_id: str) -> Ending | None:
        """None while the job runs. It says why the job waits."""
        running = self._running[job_id]
        status = running.job.get("")
        if status["state"] not in ("done", "failed", "cancelled"):
            if time.monotonic() - running.since > _PATIENT_SECONDS:
                running.since, why = time.monotonic(), running.job.get("/why")
                if (why["pending"] or "waiting" in status) and why["text"] != running.said:
                    running.said = why["text"]
                    self._say(printable(f"job {job_id} waits: {running.said}"))
            return None
        reason = (status.get("failure") or {}).get("message") or status.get("reason") or "no reason was given"
        failure = None if status["state"] == "done" else f"job {job_id} {status['state']}: {reason}"
        route = f"/api/jobs/{job_id}/shards/0/{'failed-files' if failure else 'output'}"
        failure = "\n".join(filter(None, [failure, self._miss_of(running)])) or None
        try:
            with contextlib.suppress(*([NotFoundError] if failure else [])):
                self._receive(route, running, takes_others=failure is None)
        except (GridError, OSError, ValueError, tarfile.TarError) as error:
            failure = failure or f"the files of job {job_id} cannot be received: {error}"
        entries = list(running.job.new_log_entries())
        report = running.job.get("/shards")[0] if "interruptions" in status else {}
        last = [each for each in entries if each["attempt"] == report.get("attempt", entries[-1]["attempt"])]
        streams = [b"".join(base64.b64decode(each["base64"]) for each in last if each["stream"] == name) for name in ("stdout", "stderr")]
        del self._running[job_id]
        return Ending(failure and printable(failure), *(printable(each.decode(errors="replace")) for each in streams))

    def _miss_of(self, running: _Running) -> str | None:
        """Why the result is not the local one."""
        if (record := running.job.record()) is None:
            return None
        for note in notes_on(record, False):
            self._say_once(note)
        origin = Origin(self.root, [(f"{PROJECT}/", self.root), ("", self.root.parent)])
        products = {str(self.root / name) for name in running.products}
        # On the worker, the workflow itself lists all folders and checks their visible files, so that shows nothing about the command.
        looked_for = {"observations": [each for each in record["observations"] if each["kind"] == "missing"]}
        # It also looks for the outer files of other rules, as with glob_wildcards(), but uses the values of the client.
        harmless = running.listing.folders.keys() | (self._outer - mentioned(running.command.texts))
        missed = [
            repr(os.path.relpath(path) if path.is_relative_to(self.root) or how == "relative" else str(path))
            for path, how, is_private, _ in MissFinder(origin).new_misses(looked_for, running.sent_at)
            if not (str(path) in harmless or is_within(str(path), products) or how == "system" or (how == "home" and is_private))
        ]
        fix = "Declare each as an input, unless it holds secrets, or add `localrule: True`."
        if missed:
            return f"{running.command.title} looked for {named(missed)}, which its worker lacked. {fix}"
        gaps = [each for each in record["observations"] if each["kind"] != "walked" and each["subject"] != "hidden"]
        sent = {*map(Path, (*running.listing.files, *running.listing.folders))}
        misses = MissFinder(origin._replace(sent=sent)).possible_misses(gaps)
        # The worker has a stand-in for each file, so only other entries can be missing.
        unsent = [path for path, *_ in misses if (str(path) in running.listing.withheld and not path.is_file()) or path == self.root]
        declared = products | {*map(os.path.abspath, running.command.inputs)}
        if possible := [os.path.relpath(path) for path in unsent if not is_within(str(path), declared)]:
            return f"{running.command.title} may have missed {named(possible)}: it used too many paths. Add `localrule: True`."
        return None

    def _receive(self, route: str, running: _Running, takes_others: bool) -> None:
        with tempfile.TemporaryDirectory(prefix=".corpgrid-", dir=".") as folder, tempfile.TemporaryFile(dir=folder) as file:
            self._connection.download_into(file, route)
            file.seek(0)
            file.readline(100)
            [listed] = json.loads(file.readline(10_000))
            start, digest = file.tell(), hashlib.sha256()
            while chunk := file.read(2**20):
                digest.update(chunk)
            if digest.hexdigest() != listed["sha256"]:
                raise grid_error("HASH_MISMATCH", "the download is damaged")
            file.seek(start)
            with tarfile.open(fileobj=file, mode="r:") as archive:
                for member in archive:
                    _extract(archive, member, Path(folder).resolve())
            for name in sorted(set(running.products)):
                if (made := Path(folder, name)).exists():
                    (target := self.root / name).parent.mkdir(parents=True, exist_ok=True)
                    if target.is_dir() and not target.is_symlink():
                        shutil.rmtree(target)
                    shutil.move(made, target)
            for made in sorted(filter(Path.is_file, Path(folder).rglob("*"))) if takes_others else []:
                self._take_undeclared(made, made.relative_to(folder), running.listing)

    def _take_undeclared(self, made: Path, name: Path, listing: Listing) -> None:
        """The device chose the content of the archive, so such a file may be no code, and may replace none of the user's."""
        target, digest = self.root / name, digest_of(made)
        if target.is_file() and digest_of(target) == digest:
            return
        if target.is_file() and version_of(target.stat()) != listing.files.get(str(target)):
            raise ValueError(f"{os.path.relpath(target)} is no declared output, and was written meanwhile; give each job a file of its own")
        is_code = any(LOADED.fullmatch(part) or _WORKFLOW_CODE.fullmatch(part) for part in name.parts)
        is_taken = os.path.lexists(target) and not self._returned.has(target)
        if is_code or is_taken or target.resolve() != self.root.resolve() / name:
            problem = "can be loaded as code" if is_code else "would replace a file of yours, or lies behind a link"
            raise ValueError(f"{os.path.relpath(target)} is no declared output, and {problem}; declare it, or let the rule remove it")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.move(made, target)
        self._returned.add(target, digest)

    def cancel(self) -> None:
        for running in list(self._running.values()):
            running.job.cancel()


def _extract(archive: tarfile.TarFile, member: tarfile.TarInfo, folder: Path) -> None:
    """Creates a file or folder below `folder`. Python before 3.10.12 and 3.11.4, as in Debian 12, has no filters for `TarFile.extract`.

    It gets the present time, because the workflow compares the times of files, and the device's clock may differ.
    """
    target = (folder / member.name).resolve()
    if not target.is_relative_to(folder) or not (member.isfile() or member.isdir()):
        raise ValueError(f"{member.name!r} is no file or folder of the working directory")
    content = archive.extractfile(member)
    (target if content is None else target.parent).mkdir(parents=True, exist_ok=True)
    if content is not None:
        with content, target.open("wb") as file:
            shutil.copyfileobj(content, file)
        target.chmod(member.mode & 0o755 | 0o600)


def _absolute(file: str | Path) -> Path:
    return Path(os.path.abspath(file))


def _linked_entries(listing: Listing) -> list[Path]:
    """Those of linked folders, of which a command gets the names."""
    entries: list[Path] = []
    for link in map(Path, sorted(listing.withheld)):
        if link.name[0] != "." and link.is_symlink() and link.is_dir():
            entries += itertools.islice(_tree(link), _MAX_LINKED + 1)
        if len(entries) > _MAX_LINKED:
            raise ValueError(
                f"with {os.path.relpath(link)}, the linked folders have over {_MAX_LINKED:,} entries, too many to list for each job; "
                "remove that link, and declare the inputs by their real paths"
            )
    return entries


def _tree(path: Path) -> Iterator[Path]:
    yield path
    for folder, folders, files in os.walk(path, followlinks=True):
        yield from (Path(folder, name) for name in (*folders, *files))
