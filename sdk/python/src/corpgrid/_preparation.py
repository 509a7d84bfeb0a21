"""What an executor prepares before its first call, and keeps current: the connection, the job spec and the program's settings."""

import dataclasses
import json
import os
import pickle
import sys
import threading
import time
from collections.abc import Callable, Container, Iterable
from pathlib import Path
from typing import Any

from ._bundles import upload_bundles
from ._connection import Connection
from ._environment import describe
from ._errors import RUN_MAIN_FIX, NotReproducibleError, StartError
from ._file_set import upload_file_set, upload_times
from ._files.caches import Caches
from ._files.inputs import Inputs
from ._files.leftovers import Leftovers
from ._files.outputs import Outputs
from ._files.project import InodeVersion, current_version, is_same_file
from ._files.record import Origin
from ._files.updates import upload_updates
from ._options import INITIALIZER, Options
from ._outcomes import ONE_WORKER_FIX
from ._pickling import Packed, Packer, Reference, globals_of, pickle_whole
from ._program.changes import Changes
from ._program.secrets import secret_lines
from ._program.top import STARTED_AT, current_top
from ._worker.messages import (
    CLIENT_PATHS_VARIABLE,
    INITIALIZER_FILE,
    SAVED_FILE,
    SETUP_FILE,
    TIMES_FILE,
    Layout,
    Outcome,
    Settings,
    Setup,
    Update,
)


class Session:
    def __init__(self, connect: Callable[[], Connection], options: Options) -> None:
        top = current_top(options.run_main)
        if top and (line := min(secret_lines(top.source.text), default=None)):
            message = f"Workers run the script above its __main__ guard, but line {line} of {top.source.file} looks secret."
            raise NotReproducibleError("NOT_SENT", message, path="run_main", fix=RUN_MAIN_FIX)
        self.initial_globals = globals_of(options.start, INITIALIZER)
        """Every call brings them, because a new process runs the initializer again."""
        if options.start is not None:
            options = dataclasses.replace(options, initializer=pickle_whole(options.start, INITIALIZER, top))
        self.connection = connection = connect()
        self._options = options
        self._started_at = time.time_ns()
        self.packer = Packer(lambda name, data: upload_file_set(connection, {name: data}, is_named_by_hash=True))
        self.outputs = Outputs(connection, options)
        self._caches = Caches(options.cwd)
        self.leftovers = Leftovers(options.cwd)
        self._saved: set[str] = set()
        """The files that workers copy before they run the top."""
        self._sent_saved: frozenset[str] = frozenset()
        self.packer.top = top
        self.inputs = Inputs(options.cwd, options.files, options.outputs)
        job = options.job or {}
        self._changes = Changes({"PYTHONHASHSEED", *options.variables}, top)
        self._lock = threading.RLock()
        self._examined_at = self._examining_seconds = 0.0
        self.has_unexamined_files = False
        self._wanted: frozenset[str] = frozenset()
        """The modules of public packages without which a call has gone on."""
        self._settings: Settings | None = None
        self.settings: Packed
        self.spec: dict[str, Any] = {}
        self.may_repeat = self.defers = job.keys().isdisjoint(("network", "mounts", "secrets"))
        """Packages and files are sent when a call needs them, unless repeating it could have outside effects."""
        self._is_due_project = options.is_single and self.may_repeat
        self.detached_origin: Origin | None = None
        """That of the files without the project, once a single worker has got it."""
        self.default_system: str | None = None
        """The system that a grid of one machine uses in place of Linux, if the options leave it to the grid."""
        try:
            self.inputs.named_files(must_exist=True)
            self.count_workers()
            self.describe()
        except BaseException:
            connection.close()
            raise

    def count_workers(self) -> None:
        devices = self.connection.request("GET", "/api/devices")
        if not self.spec and len(devices) == 1 and "defaultSystem" in devices[0] and self._options.takes_default_system:
            self.default_system = system = devices[0]["defaultSystem"]
            self._options = dataclasses.replace(self._options, systems=(system,))
        self.workers = self._options.max_workers or self._options.workers_on(devices)

    def describe(self) -> None:
        options = self._options
        with self._lock:
            self._modules = set(sys.modules)
            self.environment = describe(
                self.connection,
                pip=options.pip,
                conda=options.conda,
                gpu=options.gpus > 0,
                systems=options.systems,
                defers=self.defers and not options.is_single,  # A new environment may cost that worker its state.
                wanted=self._wanted,
                lists_public=True,
            )
            own, top = self.environment.own_files, self.packer.top
            self._changes.note_sent(own)
            settings, _ = self._take_settings()
            variables = [*self._changes.variables.items()]
            absent = [(name, self.environment.absent[name]) for name in sorted(self.environment.can_send)]
            self._setup = Setup(Layout(), settings, variables, top.source if top else None, options.background, absent)
            self._describe_files()

    def _describe_files(self) -> None:
        own = self.environment.own_files
        layout, files, links = self._place(self.inputs)
        self.packer.roots = tuple(client for client, _ in layout.roots if layout.translates)
        self._package_data = [file for file in own.values() if file.suffix != ".py"]
        self._versions = _versions_of([*files.values(), *self._package_data, *self.inputs.names])
        self._unplaced = {*self._package_data} - {own[name] for _, names in layout.modules for name in names}
        self.outputs.versions.clear()
        self.outputs.links.clear()
        self.leftovers.clear()
        self._sent_saved = frozenset(self._saved)
        self.spec = self._spec_of(layout, files, links)

    def _place(self, inputs: Inputs) -> tuple[Layout, dict[str, Path], dict[str, str]]:
        top = self.packer.top
        return inputs.place(self.environment.own_files, may_repeat=self.defers, start=top.folder if top else None)

    def _spec_of(self, layout: Layout, files: dict[str, Path], links: dict[str, str]) -> dict[str, Any]:
        options = self._options
        bundles = upload_bundles(self.connection, files, links)
        versions = {name: version[0] for name, file in files.items() if (version := self._versions.get(file))}
        if versions:
            listed = pickle.dumps([(name, modified, _private_mode(files[name])) for name, (_, modified, _) in versions.items()], 5)
            saved = {SAVED_FILE: pickle.dumps(sorted(self._saved), 5)} if self._saved else {}
            bundles.insert(0, {"object": upload_file_set(self.connection, {TIMES_FILE: listed, **saved})})
        setup = {SETUP_FILE: pickle.dumps(self._setup._replace(layout=layout), 5)}
        setup |= {} if options.initializer is None else {INITIALIZER_FILE: options.initializer}
        bundles.append({"object": upload_file_set(self.connection, setup)})
        times = {"fileTimes": upload_times(self.connection, versions)} if versions else {}
        spec = {**options.spec(self.environment.spec, bundles), **times}
        # A brace must not start a placeholder.
        spec["env"][CLIENT_PATHS_VARIABLE] = json.dumps(layout.mounts).replace("{", "\\u007b")
        return spec

    def add_project(self) -> None:
        """Before a call that is not detached. A single worker gets a small project at once, because a miss may cost it its state."""
        with self._lock:
            if self._is_due_project and self.inputs.add_small_project(self.outputs.returned.has):
                self.detached_origin = self.detached_origin or self.inputs.origin
                self._describe_files()
            self._is_due_project = False

    def save_recent_files(self) -> None:
        """No client repeats a detached call. The top has run here too, so it changes no file that is older than this program."""
        with self._lock:
            files = self.inputs.find() if self.packer.top else []
            recent = [each for file in files if file.stat().st_ctime_ns >= STARTED_AT for each in (file, file.resolve())]
            self._saved.update(os.path.relpath(file, self._options.cwd) for file in recent if file.anchor == self._options.cwd.anchor)

    def detached_spec(self) -> dict[str, Any]:
        """A detached map is recognized by its files, so it does not get those of `add_project`."""
        with self._lock:
            if self.detached_origin is None:
                return self.spec
            inputs = Inputs(self._options.cwd, self._options.files, self._options.outputs)
            spec = self._spec_of(*self._place(inputs))
            self.detached_origin = inputs.origin
            return spec

    def refresh(self, is_thorough: bool, is_idle: bool) -> bool:
        """Updates `settings`, and returns whether the workers' code or files are outdated.

        Files are examined if `is_thorough` or no call is unfinished, and otherwise for 2 % of the time, or by `catch_up`. Those of a
        single worker are left to `updates`.
        """
        with self._lock:
            if is_thorough or self._is_due(is_idle):
                return self._examine(is_idle)
            self.has_unexamined_files = True
            return not self._changes.is_unchanged() and self._take_settings()[1]

    def _is_due(self, is_idle: bool) -> bool:
        return is_idle or time.monotonic() - self._examined_at > 50 * self._examining_seconds

    def _examine(self, is_idle: bool) -> bool:
        start = time.monotonic()
        _, has_edits = self._take_settings()
        if self._options.is_single:
            self.has_unexamined_files, has_changed_files = True, False
        else:
            has_changed_files = self._examine_files([*self.inputs.find(), *self._package_data, *self.inputs.names], is_idle)
        self._examined_at = time.monotonic()
        self._examining_seconds = self._examined_at - start
        return has_edits or has_changed_files

    def catch_up(self) -> bool:
        """Returns whether a sent file is outdated for the calls that wait. A new file needs no search, because a call reports its miss."""
        with self._lock:
            return self.has_unexamined_files and self._examine_files(self._versions, is_idle=False)

    def has_newer_files(self) -> bool:
        """Whether the successor of a single worker would get a file that differs from what that worker's calls could have found."""
        with self._lock:
            unsent = self.inputs.next_paths() - self._versions.keys() - self.inputs.sent
            is_new = any(path.exists() and path.stat().st_ctime_ns > self._started_at for path in unsent)
            return self._examine_files(self._versions, is_idle=False) or is_new

    def updates(self) -> tuple[list[Update], list[Reference]]:
        """For the next shard of a single worker: the files that have changed, except by its own calls."""
        with self._lock:
            delivered, self.outputs.versions = self.outputs.versions, {}
            self._versions.update(delivered)
            self.inputs.sent.note_delivered(delivered.keys(), self.outputs.links, self._options.cwd)
            undelivered, self.outputs.undelivered = self.outputs.undelivered, set()
            touched = [Update(name, is_doubt=not is_removed) for name, is_removed in self.leftovers.take_touched().items()]
            if not self.has_unexamined_files and not undelivered:
                return touched, []
            self.has_unexamined_files = False
            new = [*self.inputs.add_new(self._versions), *self.inputs.folders(), *self.inputs.dangling]
            named = {*self.inputs.named_files(), *self._package_data}
            earlier, self._versions = self._versions, _versions_of({*named, *new, *self._versions}, self.outputs.links)
            changed = {path for path, version in self._versions.items() if version != earlier.get(path)}
            if outside := changed & self._unplaced:
                message = f"The program has changed {min(outside)}, which the only worker cannot get without losing its state."
                raise NotReproducibleError("NOT_SENT", message, fix=f"Keep that file below the working directory. {ONE_WORKER_FIX}")
            edited = {path for path in changed if is_same_file(path, earlier.get(path), self._versions[path])}
            self.outputs.links -= changed
            # A folder that the program has recreated must lose the files that only the worker has.
            recreated = {path for path in changed if earlier.get(path) and path.is_dir()}
            if recreated:
                recreated -= {each for path, version in self._versions.items() if version and path not in changed for each in path.parents}
            cleared = self._caches.take_cleared()
            # The worker loses what a refused call has written. A name that the device chose is no reason to send a file.
            refused = {each for path in undelivered for each in (path, *path.parents) if self._options.cwd in each.parents}
            refused -= self._versions.keys() | self.inputs.sent
            removed = cleared | (recreated - {self._options.cwd}) | refused
            undone = {path for path in (undelivered | refused) - changed if path in refused or not path.is_dir()}
            changed |= cleared | (undelivered & self._versions.keys())
            updates, contents = upload_updates(self.connection, self.inputs, changed, edited, named, removed, undone)
            return [*touched, *updates], contents

    def watch_caches(self, names: Iterable[str]) -> None:
        with self._lock:
            self._caches.watch(names)

    def close(self) -> None:
        self.leftovers.clear()
        self._caches.remove_placeholders()
        self.connection.close()

    def _examine_files(self, files: Iterable[Path], is_idle: bool) -> bool:
        self.has_unexamined_files = False
        versions = _versions_of(files)
        changed = {file for file, _ in versions.items() ^ self._versions.items()}
        # A new output of a running call is no reason to replace the workers. A call that misses it is repeated.
        if has_changed := any(is_idle or file in self._versions or file not in self.outputs.written for file in changed):
            self._versions = versions
        return self._has_outdated_copies() or has_changed

    def _has_outdated_copies(self) -> bool:
        """Of the files that workers have written themselves."""
        kept = {} if self._options.is_single else dict(self.outputs.versions)
        has_changed = any(current_version(path) != version for path, version in kept.items())
        undelivered, self.outputs.undelivered = self.outputs.undelivered, set()
        return any([self._caches.take_cleared(), undelivered, has_changed, self.leftovers.take_touched()])

    def _take_settings(self) -> tuple[Settings, bool]:
        settings, has_edits = self._changes.settings()
        if settings != self._settings or self.settings.files:
            self.settings = self.packer.pack(settings, "the settings")
            self._settings = settings
        return settings, has_edits

    def needs_new_environment(self, outcome: int, error: BaseException) -> bool:
        """If a new environment would not bring a missing module either, the error gets the reason as a note."""
        if outcome == Outcome.NEEDS_PACKAGES:
            self.defers = False
            return True
        error = error.__cause__ if isinstance(error, StartError) and error.__cause__ else error
        if outcome == Outcome.TOP_RAISED and type(error) is NotReproducibleError and type(error.changed_files) is list:
            self._saved.update(map(str, error.changed_files))
            return not self._sent_saved.issuperset(map(str, error.changed_files))
        if type(error) is NotReproducibleError and self.may_repeat and type(error.modules) is list:
            sendable = {name for name, can_send in self.environment.can_send.items() if can_send and name in error.modules}
            self._wanted |= sendable
            return bool(sendable)
        if type(error) is not ModuleNotFoundError or type(error.name) is not str:
            return False
        # The client has imported it after the environment was described, as happens in a notebook.
        if error.name in sys.modules and error.name not in self._modules:
            return True
        # A library may have found it by an entry point.
        if self.may_repeat and self.environment.can_send.get(error.name):
            self._wanted |= {error.name}
            return True
        if type(error.msg) is str and (note := self.environment.explain(error.name)):
            error.msg = f"{error.msg}. {note}"
        return False


def _private_mode(file: Path) -> int:
    """Zero if others can read the file. A call's copy of any other must not become readable."""
    return 0 if (mode := file.stat().st_mode) & 0o004 else mode & 0o777


def _versions_of(files: Iterable[Path], links: Container[Path] = ()) -> dict[Path, InodeVersion | None]:
    return {file: current_version(file, links) for file in files}
