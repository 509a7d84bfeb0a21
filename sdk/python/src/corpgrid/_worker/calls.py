"""Runs the calls of a shard, and records how each one ended."""

import contextlib
import linecache
import os
import sys
import time
import traceback
import types
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from .._errors import GridError
from . import background, kept, script, script_state
from .absent import AbsentModules
from .encode import OversizeError, encode, named_classes
from .files.folder import WorkFolder
from .hints import add_hint
from .messages import (
    BATCH_BYTES,
    HAS_HISTORY,
    HAS_PRINTED,
    RECORD,
    STUB_MARK,
    Control,
    Inputs,
    Outcome,
    Pickled,
    Settings,
    Setup,
    State,
    Turn,
)
from .output import Output
from .paths import check_result, has_worker_path, result_to_worker, to_client, to_worker
from .restart import become_child
from .scan import exists_unrecorded
from .scientific import UnsupportedError
from .settings import AppliedSettings, set_environment
from .system import count_waits, deadline
from .unpickling import awaited, file_path, keep_bytes_of, load, load_bytes, load_script
from .withheld import forget_refusals, raise_if_caught

BATCH_SECONDS = 0.5
"""A batch that takes longer was sized by faster calls. The worker then returns the rest, so that other workers can share it."""
_ERROR_BYTES = 2**20
_TRACEBACK_CHARACTERS = 50_000
_STUB_MARK = os.path.abspath(f"{__file__}/../../../{STUB_MARK}")
_NO_CONTEXT = contextlib.nullcontext()

Ending = tuple[Outcome, bytes | bytearray]
Call = tuple[Pickled, Pickled, Pickled, Control, Inputs | None]


@dataclass
class Shard:
    """A request, and its output so far."""

    files: Mapping[str, str]
    calls: list[Call]
    is_whole: bool
    turn: Turn | None = None
    finished: int = 0
    has_printed: bool = False
    has_report: bool = False
    has_history: bool = False
    records: bytearray = field(default_factory=bytearray)
    kept_files: dict[str, list[bytes | bytearray]] = field(default_factory=dict)
    kept_bytes: int = 0
    last_kept_bytes: int = 0

    def add(self, outcome: Outcome, seconds: float, payload: bytes | bytearray) -> None:
        self.records += RECORD.pack(outcome, seconds, len(payload))
        self.records += payload

    def output(self) -> list[bytes | bytearray]:
        flags = bytes([self.has_printed * HAS_PRINTED | self.has_history * HAS_HISTORY])
        return kept.file_set(flags + self.records, self.kept_files) if self.kept_files else [flags, self.records]


@dataclass
class _Ended:
    """The last call of a shard so far."""

    start: int
    """The place of its records."""
    outcome: Outcome
    payload: bytes | bytearray
    seconds: float
    has_waited: bool
    additions: dict[Outcome, Any] = field(default_factory=dict)
    is_scanned: bool = False
    """Whether they have all files that this call and the earlier ones have left."""

    def add(self, kind: Outcome, value: Any) -> None:
        self.additions[kind] = _joined(self.additions[kind], value) if kind in self.additions else value


def _joined(first: Any, second: Any) -> Any:
    if type(first) is tuple:
        return tuple(map(_joined, first, second))
    return first + second if type(first) is list else first | second


class Runner:
    def __init__(
        self,
        limit: int,
        pickle_results: bool,
        folder: WorkFolder,
        absent: AbsentModules,
        output: Output,
        setup: Setup,
        initializer: bytes | None,
        max_calls: int,
    ) -> None:
        """With `max_calls`, the process runs no more calls than that."""
        self._folder = folder
        self._absent = absent
        self._output = output
        self._setup = setup
        self._initializer = initializer
        self._settings = AppliedSettings()
        self._applied: Pickled | None = None
        self._state: State | None = None
        self._limit = limit
        self._pickle_results = pickle_results
        self._max_calls = max_calls
        self._calls = 0
        self._scan_seconds = 0.0
        self._failed_start: Ending | None = None
        self._last: tuple[Pickled, Any] | None = None

    def start(self, settings: Settings, load_globals: Callable[[], None] = lambda: None) -> None:
        """A failure is reported as the outcome of every call, because only an outcome can carry the exception."""
        self._state = settings.state
        set_environment(self._setup.variables, settings.state)
        if self._setup.top:
            try:
                with self._folder.running_top(), self._output.discarded():
                    os.chdir(self._setup.layout.start)
                    script.start()
                    self._raise_if_caught()
            except BaseException as error:
                self._failed_start = Outcome.TOP_RAISED, self._describe(error)
                return
        become_child()
        with self._folder.loading():
            self._settings.start(settings)
            with self._settings.loading():
                load_globals()
        if self._initializer:
            try:
                with self._folder.loading(), self._settings.loading():
                    initializer, arguments = load_bytes(self._initializer)
                with background.noting_exit_handlers:
                    awaited(initializer(*arguments))
                self._raise_if_caught()
                self._folder.keep_files()
            except BaseException as error:
                self._failed_start = Outcome.INITIALIZER_RAISED, self._describe(error)

    def run(self, shard: Shard, mark: Callable[[int], object]) -> bool:
        """Returns False if a new process must run the rest."""
        begin = last = time.perf_counter()
        ended, is_finished = None, True
        for item in range(shard.finished, len(shard.calls)):
            call = shard.calls[item]
            try:
                if self._calls and (self._calls == self._max_calls or call[3].needs_new_worker):
                    raise script_state.Outdated
                mark(item)
                waits = count_waits() if self._calls else None
                with self._output.discarded() if call[3].is_quiet else _NO_CONTEXT:
                    outcome, payload = self._failed_start or self._call(shard, *call)
            except script_state.Outdated:
                # Where a process cannot be forked, a restart would lose the finished calls.
                is_finished = item > 0 and not shard.is_whole and sys.platform == "win32"
                break
            has_waited = waits != count_waits()
            self._absent.forget_call()
            shard.has_history |= item == 0 and self._calls > 0
            self._calls += 1
            script_state.is_new = False
            is_active = self._folder.take_activity() or has_waited or self._output.is_holding
            if is_active and exists_unrecorded(_STUB_MARK):
                outcome, payload = self._failed_start = Outcome.NEEDS_PACKAGES, b""
            now = time.perf_counter()
            size = len(shard.records) + shard.kept_bytes + len(payload)
            is_last = item + 1 == len(shard.calls) or (not shard.is_whole and (now - begin > BATCH_SECONDS or size > BATCH_BYTES))
            ended = _Ended(len(shard.records), outcome, payload, now - last, has_waited)
            if is_active or is_last:
                # Compiled code may have written a file. With many files and short calls, only the last call of a batch looks for it.
                is_hurried = not (is_last or background.has_started or self._scan_seconds < max(0.002, now - last))
                self._finish(shard, ended, is_last or self._folder.needs_scan or (has_waited and not is_hurried), is_hurried)
            else:
                shard.add(outcome, now - last, payload)
            shard.finished, last = item + 1, time.perf_counter()
            if is_last or (not shard.is_whole and len(shard.records) > BATCH_BYTES):
                break
        if ended and not ended.is_scanned:
            self._finish(shard, ended, scans=True, is_hurried=False)
        return is_finished

    def _finish(self, shard: Shard, call: _Ended, scans: bool, is_hurried: bool) -> None:
        """Records the call, and what it has left. A second time, it adds what a further scan finds."""
        start, has_subprocess = time.perf_counter(), background.has_started
        searches = self._folder.searches.take(counts=shard.is_whole)
        printed = self._output.take_held(is_thorough=scans)
        used = max(shard.last_kept_bytes if call.outcome == Outcome.KEPT else len(call.payload), len(shard.records) - call.start)
        room = self._limit - used - sum(len(data) for _, data in printed)
        outputs = None
        try:
            if printed and room < 0:
                printed = []
                raise OversizeError
            if scans or self._folder.patterns:
                outputs = self._folder.take_outputs(max(0, room), scans, call.payload, shard.turn is not None, is_hurried)
                self._scan_seconds = self._scan_seconds if is_hurried else time.perf_counter() - start
        except OversizeError:
            call.outcome, call.payload = Outcome.TOO_LARGE, b""
        except (OSError, GridError) as error:
            call.outcome, call.payload = Outcome.RAISED, self._describe(error)
        call.is_scanned = scans and not is_hurried
        if self._folder.dropped:
            call.add(Outcome.DROPPED, self._folder.dropped)
            self._folder.dropped = {}
        if has_outputs := bool(outputs and outputs[0]):
            call.add(Outcome.FILES, outputs)
        searches = self._folder.take_exclusive() + searches
        report = [*map(tuple, searches)], *self._folder.take_changes(), self._folder.take_loss(has_outputs), has_subprocess
        if call.has_waited or any(report):
            shard.has_report = True
            call.add(Outcome.REPORT, report)
        if printed:
            call.add(Outcome.PRINTED, printed)
        del shard.records[call.start :]
        shard.add(call.outcome, call.seconds, call.payload)
        for kind, value in call.additions.items():
            shard.add(kind, 0, encode(value, sys.maxsize))

    def _call(
        self, shard: Shard, function: Pickled, arguments: Pickled, settings: Pickled, control: Control, inputs: Inputs | None
    ) -> Ending:
        retries, time_limit, keeps = control.retries, control.time_limit, control.keeps
        files = shard.files
        try:
            if settings != self._applied:
                given = load(settings, files)
                if self._state is None:
                    self.start(given, lambda: load_script(function, files))
                # A pool's only worker keeps its state, and the settings, variables and arguments with which it has started.
                elif given.state.changes != self._state.changes if shard.turn and self._calls else given.state != self._state:
                    raise script_state.Outdated
                if self._failed_start:
                    return self._failed_start
                self._settings.follow(given)
                self._applied = settings
            keep_bytes_of(arguments)
            while True:
                # Each try gets its own arguments, because the failed one may have changed them.
                with self._folder.loading(), self._settings.loading():
                    in_function, in_arguments = ((), ()) if inputs is None else self._results_of(inputs, files)
                    target = self._function(function, files, in_function)
                    args, kwargs = to_worker(load(arguments, files, in_arguments))
                try:
                    with deadline(time_limit) if time_limit else _NO_CONTEXT, background.noting_exit_handlers:
                        forget_refusals()
                        value = awaited(target(*args, **kwargs))
                        self._raise_if_caught()
                    break
                except Exception as error:
                    # The program's fallback may have failed, or a library may have raised its own error for a failed import.
                    if not (isinstance(error, GridError) or (type(error) is ModuleNotFoundError and error.name)):
                        self._raise_if_caught()
                    if (retries := retries - 1) < 0:
                        raise
                    self._absent.forget_call()
                    print(f"corpgrid: a call raised {type(error).__name__}, and is tried again", file=sys.stderr)
            del args, kwargs, in_function, in_arguments
            background.finish()
            if type(value) is kept.Unkept:
                value, keeps = tuple(value), False
            return self._ending_with(value, shard if keeps else None)
        except script_state.Outdated:
            raise
        except BaseException as error:
            self._absent.read_notes()  # They are not those of the next call.
            with contextlib.suppress(GridError):
                background.finish()
            return Outcome.RAISED, self._describe(error)

    def _raise_if_caught(self) -> None:
        raise_if_caught()
        self._absent.raise_if_missed()

    def _results_of(self, inputs: Inputs, files: Mapping[str, str]) -> list[Any]:
        """Of the futures in the function, and of those in the arguments."""
        _classes, results = load(inputs[0], files)
        sent = iter(results)

        def result_in(name: str | None) -> object:
            if name is None:
                return next(sent)
            return result_to_worker(kept.read_result(Path(file_path(name, files)).read_bytes(), self._pickle_results))

        return [[result_in(name) for name in names] for names in inputs[1:]]

    def _function(self, pickled: Pickled, files: Mapping[str, str], results: Any) -> Any:
        if self._last is not None and self._last[0] == pickled:
            load_script(pickled, files)
            return self._last[1]
        self._last = None
        function = load(pickled, files, results)
        if type(function) is types.BuiltinFunctionType and function.__module__ == os.name:
            function = getattr(os, function.__name__, function)  # Its pickle names the original of a watched one.
        # Only to save time: a second copy of such a function could not be told from the first.
        if not results and type(function) is types.FunctionType and "<" in function.__qualname__ and _has_no_state(function):
            self._last = pickled, function
        return function

    def _ending_with(self, value: object, keeping: Shard | None) -> Ending:
        if type(value) in (types.GeneratorType, types.AsyncGeneratorType):
            return Outcome.GENERATOR, b""
        named_classes.clear()
        serialize = self._pickled if self._pickle_results else self._encoded
        outcome, payload = serialize(value)
        if outcome not in (Outcome.VALUE, Outcome.PICKLE):
            return outcome, payload
        if has_worker_path(payload):
            outcome, payload = serialize(to_client(value))
            check_result(payload)
        if keeping is None or len(payload) < kept.MIN_KEPT_BYTES:
            return outcome, payload
        name, keeping.kept_files[name] = kept.file_of(outcome, payload)
        keeping.last_kept_bytes = len(payload)
        keeping.kept_bytes += len(payload)
        return Outcome.KEPT, encode((name, list(named_classes)), self._limit)

    def _encoded(self, value: object) -> Ending:
        try:
            return Outcome.VALUE, encode(value, self._limit)
        except UnsupportedError as error:
            return Outcome.NOT_DATA, encode(str(error), _ERROR_BYTES)
        except OversizeError:
            return Outcome.TOO_LARGE, b""

    def _pickled(self, value: object) -> Ending:
        try:
            data = script.pickle_result(value)
        except GridError:
            raise
        except Exception as error:
            return Outcome.NOT_PICKLABLE, encode(str(error)[:1000], _ERROR_BYTES)
        return (Outcome.PICKLE, data) if len(data) <= self._limit else (Outcome.TOO_LARGE, b"")

    def _describe(self, error: BaseException) -> bytearray:
        with contextlib.suppress(Exception):  # An exception's class may override anything.
            add_hint(error)
            if (args := to_client(error.args)) is not error.args:
                error.args = args
            for name in ("filename", "filename2") if isinstance(error, OSError) else ():
                if (path := to_client(getattr(error, name))) is not None:
                    setattr(error, name, path)
        text = _traceback_of(error)
        if sys.version_info < (3, 11):  # Its tracebacks leave out notes.
            text += "".join(f"{note}\n" for note in vars(error).get("__notes__", ()))
        text = text[-_TRACEBACK_CHARACTERS:]
        limit = max(self._limit, _ERROR_BYTES)
        if self._pickle_results:
            with contextlib.suppress(Exception):
                return encode((error, text, script.pickle_result(error)), limit)
        try:
            return encode((error, text, None), limit)
        except Exception:
            return encode((RuntimeError(f"the call raised a {type(error).__name__} that cannot be sent"), text, None), limit)


def _traceback_of(error: BaseException) -> str:
    """It looks for no source file that is absent, because the sandbox would record that as a miss of the call."""
    update = linecache.updatecache
    linecache.updatecache = lambda filename, module_globals=None: update(filename, module_globals) if exists_unrecorded(filename) else []
    try:
        # The first frame is that of `Runner`.
        return "".join(traceback.format_exception(type(error), error, error.__traceback__ and error.__traceback__.tb_next))
    finally:
        linecache.updatecache = update


def _has_no_state(function: types.FunctionType) -> bool:
    defaults = [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    are_constants = all(value is None or type(value) in (bool, int, float, str, bytes) for value in defaults)
    return are_constants and function.__closure__ is None and not vars(function)
