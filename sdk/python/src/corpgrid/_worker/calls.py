"""Runs the calls of a shard, and records how each one ended."""

from __future__ import annotations

import contextlib
import os
import pickle
import sys
import time
import traceback
import types
from collections.abc import Callable, Mapping
from typing import Any

import cloudpickle

from .encode import OversizeError, encode
from .files import WorkFolder
from .hints import add_hint
from .messages import BATCH_BYTES, RECORD, STUB_MARK, Control, Outcome, Pickled, Settings
from .paths import arguments_to_worker, check_result, take_may_differ, to_client
from .scientific import UnsupportedError
from .settings import AppliedSettings
from .system import deadline
from .unpickling import awaited, initialize, keep_bytes_of, load

BATCH_SECONDS = 0.5
"""A batch that takes longer was sized by faster calls. The worker then returns the rest, so that other workers can share it."""
_ERROR_BYTES = 2**20
_TRACEBACK_CHARACTERS = 50_000
_STUB_MARK = os.path.abspath(f"{__file__}/../../../{STUB_MARK}")

Ending = tuple[Outcome, bytes | bytearray]


class Runner:
    def __init__(self, result_limit: int, pickle_results: bool, folder: WorkFolder) -> None:
        self._folder = folder
        self._settings = AppliedSettings()
        self._applied: Pickled | None = None
        self._limit = result_limit
        self._pickle_results = pickle_results
        self._failed_start: Ending | None = None
        self._last: tuple[Pickled, Any] | None = None

    def initialize(self, data: bytes, settings: Settings) -> None:
        """A failure is reported as the outcome of every call, because only an outcome can carry the exception."""
        try:
            self._settings.apply(settings)
            initialize(data)
        except BaseException as error:
            self._failed_start = Outcome.INITIALIZER_RAISED, self._describe(error)

    def run(self, batch: bytes, files: Mapping[str, str], mark: Callable[[int], object]) -> bytearray:
        records = bytearray()
        begin = last = time.perf_counter()
        # An agent without leases runs an empty input in place of one.
        calls, is_whole = pickle.loads(batch) if batch else ([], False)
        for item, (function, arguments, settings, control) in enumerate(calls):
            mark(item)
            outcome, payload = self._failed_start or self._call(function, arguments, settings, control, files)
            if os.access(_STUB_MARK, os.F_OK):
                outcome, payload = self._failed_start = Outcome.NEEDS_PACKAGES, b""
            if outcome in (Outcome.VALUE, Outcome.PICKLE):
                check_result(payload)
            outputs: dict[str, bytes] = {}
            bases: dict[str, bytes] = {}
            updated: list[str] = []
            if self._folder.patterns:
                try:
                    outputs, bases, updated = self._folder.take_outputs(max(0, self._limit - len(payload)))
                except OversizeError:
                    outcome, payload = Outcome.TOO_LARGE, b""
                except OSError as error:
                    outcome, payload = Outcome.RAISED, self._describe(error)
            now = time.perf_counter()
            records += RECORD.pack(outcome, now - last, len(payload))
            records += payload
            last = now
            is_last = item + 1 == len(calls) or (not is_whole and (now - begin > BATCH_SECONDS or len(records) > BATCH_BYTES))
            if outputs or is_last:
                is_last = is_last or (not is_whole and len(records) + sum(map(len, outputs.values())) > BATCH_BYTES)
                remarks = self._folder.take_remarks() if is_last else ([], [])
                if any(parts := (outputs, *remarks, bases, updated, take_may_differ())):
                    payload = encode(parts, 2 * self._limit + BATCH_BYTES)
                    records += RECORD.pack(Outcome.FILES, 0, len(payload)) + payload
                if is_last:
                    break
        return records

    def _call(self, function: Pickled, arguments: Pickled, settings: Pickled, control: Control, files: Mapping[str, str]) -> Ending:
        retries, time_limit = control
        try:
            if settings != self._applied:
                self._settings.apply(load(settings, files))
                self._applied = settings
            keep_bytes_of(arguments)
            while True:
                # Each try gets its own arguments, because the failed one may have changed them.
                with self._settings.importing():
                    target = self._function(function, files)
                    args, kwargs = arguments_to_worker(load(arguments, files))
                self._settings.after_imports()
                try:
                    with deadline(time_limit) if time_limit else contextlib.nullcontext():
                        value = to_client(awaited(target(*args, **kwargs)))
                    break
                except Exception as error:
                    if (retries := retries - 1) < 0:
                        raise
                    print(f"corpgrid: a call raised {type(error).__name__}, and is tried again", file=sys.stderr)
            del args, kwargs
            if type(value) in (types.GeneratorType, types.AsyncGeneratorType):
                return Outcome.GENERATOR, b""
            return self._pickled(value) if self._pickle_results else self._encoded(value)
        except BaseException as error:
            return Outcome.RAISED, self._describe(error)

    def _function(self, pickled: Pickled, files: Mapping[str, str]) -> Any:
        if self._last is not None and self._last[0] == pickled:
            return self._last[1]
        self._last = None
        function = load(pickled, files)
        # A closure or a callable object has state, of which each call gets its own copy.
        if type(function) is types.FunctionType and function.__closure__ is None and _are_constants(function):
            self._last = pickled, function
        return function

    def _encoded(self, value: object) -> Ending:
        try:
            return Outcome.VALUE, encode(value, self._limit)
        except UnsupportedError as error:
            return Outcome.NOT_DATA, encode(str(error), _ERROR_BYTES)
        except OversizeError:
            return Outcome.TOO_LARGE, b""

    def _pickled(self, value: object) -> Ending:
        try:
            data = cloudpickle.dumps(value)
        except Exception as error:
            return Outcome.NOT_PICKLABLE, encode(str(error)[:1000], _ERROR_BYTES)
        return (Outcome.PICKLE, data) if len(data) <= self._limit else (Outcome.TOO_LARGE, b"")

    def _describe(self, error: BaseException) -> bytearray:
        with contextlib.suppress(Exception):  # An exception's class may override anything.
            add_hint(error)
        # The first frame is that of this class.
        text = "".join(traceback.format_exception(type(error), error, error.__traceback__ and error.__traceback__.tb_next))
        if sys.version_info < (3, 11):  # Its tracebacks leave out notes.
            text += "".join(f"{note}\n" for note in vars(error).get("__notes__", ()))
        text = text[-_TRACEBACK_CHARACTERS:]
        limit = max(self._limit, _ERROR_BYTES)
        if self._pickle_results:
            with contextlib.suppress(Exception):
                return encode((error, text, cloudpickle.dumps(error)), limit)
        try:
            return encode((error, text, None), limit)
        except Exception:
            return encode((RuntimeError(f"the call raised a {type(error).__name__} that cannot be sent"), text, None), limit)


def _are_constants(function: types.FunctionType) -> bool:
    defaults = [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    return all(value is None or type(value) in (bool, int, float, str, bytes) for value in defaults)
