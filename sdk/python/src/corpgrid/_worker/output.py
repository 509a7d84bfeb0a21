"""The printed text and the log records of calls. They travel in the job's log at once, and beyond its size with the call's result.

The process of the calls prints into pipes, as do its subprocesses and compiled code. The first process passes that on while a call runs,
and the process of the calls passes on the rest. Windows has only one process, so there only Python's own streams are held back.
"""

import contextlib
import io
import json
import logging
import mmap
import os
import pickle
import select
import sys
import tempfile
import threading
from collections.abc import Iterator, Sequence
from typing import Any

from .encode import encode
from .messages import LOG_RECORD, LoggerSetting, handler_setting
from .module_values import ATOMS
from .paths import client_text
from .system import c_library, locked

LIVE_BYTES = 256 * 2**10
"""Half of what the log of a shard keeps for certain."""
_ROOM, _IS_USED, _IS_DISCARDING = range(3)


_STREAMS: list[Any] = [sys.stdout, sys.stderr]
"""The script may replace those of `sys` by streams that log their text."""


class _WindowsStream(io.FileIO):
    output: "Output"

    def write(self, data: Any) -> int:
        self.output.pass_on(self.fileno(), bytes(data))
        return len(data)


class Output:
    def __init__(self) -> None:
        self._shared = memoryview(mmap.mmap(-1, 24)).cast("q")
        self.start_shard()
        self._held = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115
        self._logs = {descriptor: os.fdopen(os.dup(descriptor), "wb") for descriptor in (1, 2)}
        self._pipes = {descriptor: os.pipe() for descriptor in (1, 2) if sys.platform != "win32"}
        for reader, _ in self._pipes.values():
            os.set_blocking(reader, False)
        self._flush_c_streams = c_library().fflush
        _WindowsStream.output = self
        kind = io.FileIO if self._pipes else _WindowsStream
        self._streams = [
            io.TextIOWrapper(io.BufferedWriter(kind(each, "w", closefd=False)), "utf-8", "backslashreplace", "\n", line_buffering=True)
            for each in (1, 2)
        ]
        sys.stdout, sys.stderr = _STREAMS[:] = self._streams

    def start_process(self) -> None:
        for descriptor, (_, writer) in self._pipes.items():
            os.dup2(writer, descriptor)

    def start_shard(self) -> None:
        """A lease ends with a call that has printed, so that call has a log of its own too."""
        self._shared[_ROOM] = LIVE_BYTES

    def wait_for(self, child: int) -> int:
        """Passes on what the process prints until it ends. Returns its exit code."""
        statuses: list[int] = []
        ended, running = os.pipe()

        def wait() -> None:
            statuses.append(os.waitpid(child, 0)[1])
            os.close(running)

        (waiting := threading.Thread(target=wait)).start()
        while ended not in select.select([ended, *(reader for reader, _ in self._pipes.values())], [], [])[0]:
            with locked(self._held):
                self._read_pipes()
        waiting.join()
        os.close(ended)
        return os.waitstatus_to_exitcode(statuses[0])

    def _read_pipes(self) -> None:
        for descriptor, (reader, _) in self._pipes.items():
            with contextlib.suppress(BlockingIOError):
                self.pass_on(descriptor, os.read(reader, 2**16))

    def pass_on(self, descriptor: int, data: bytes) -> None:
        if self._shared[_IS_DISCARDING]:
            return
        data = client_text(data)
        self._shared[_IS_USED] = True
        self._shared[_ROOM] -= len(data)
        if self._shared[_ROOM] < 0:
            self._held.write(pickle.dumps((descriptor, data)))
        else:
            self._log(descriptor, data)

    def _log(self, descriptor: int, data: bytes) -> None:
        self._logs[descriptor].write(data)
        self._logs[descriptor].flush()

    def _flush(self) -> None:
        for stream in (sys.stdout, sys.stderr, *self._streams):
            with contextlib.suppress(Exception):  # The program may have closed or replaced it.
                stream.flush()
        self._flush_c_streams(None)

    @property
    def is_holding(self) -> bool:
        return self._shared[_ROOM] < 0

    def take_held(self, is_thorough: bool) -> list[tuple[int, bytes]]:
        """Unless `is_thorough`, it may leave some for a later call."""
        held: list[tuple[int, bytes]] = []
        if is_thorough or self.is_holding:
            self._flush()
            with locked(self._held):
                self._read_pipes()
                if self._held.tell():
                    self._held.seek(0)
                    with contextlib.suppress(EOFError, pickle.UnpicklingError):
                        while True:
                            held.append(pickle.load(self._held))
                    self._held.seek(0)
                    self._held.truncate()
        return held

    def finish(self) -> bool:
        """Logs what no result can carry any longer. Returns whether the client must read the log before it delivers the results."""
        for descriptor, data in self.take_held(is_thorough=True):
            self._log(descriptor, data)
        is_used, self._shared[_IS_USED] = self._shared[_IS_USED], False
        return bool(is_used)

    @contextlib.contextmanager
    def discarded(self) -> Iterator[None]:
        earlier, self._shared[_IS_DISCARDING] = self._shared[_IS_DISCARDING], True
        try:
            yield
        finally:
            self.take_held(is_thorough=True)
            self._shared[_IS_DISCARDING] = earlier


class ClientHandlers(logging.Handler):
    """Passes records to the handlers that one logger has on the client."""

    def __init__(self, setting: LoggerSetting) -> None:
        super().__init__(setting.handler_level or 0)
        self.skipped: list[int] = []
        """The places of those that have a copy here."""
        self._logger = setting.name
        self._stream = _STREAMS[0 if setting.is_stdout else 1]
        self._has_filters = any(each.filters for each in setting.handlers)

    def emit(self, record: logging.LogRecord) -> None:
        try:
            self._send(record, "skip", self.skipped)
        except Exception:
            self.handleError(record)

    def redirect(self, handler: logging.Handler, at: int) -> None:
        """The copy still filters its records here, and formats them if its formatter is the program's own, or is replaced."""
        formatter = handler.formatter if type(handler.formatter) is logging.Formatter else None

        def emit(record: logging.LogRecord) -> None:
            try:
                text = None if handler.formatter is formatter else handler.format(record)
                self._send(record, "only", at, text)
            except Exception:
                handler.handleError(record)

        vars(handler)["emit"] = emit

    def _send(self, record: logging.LogRecord, selection: str, handlers: object, formatted: str | None = None) -> None:
        trace = logging.Formatter().formatException(record.exc_info) if record.exc_info else record.exc_text
        fields = {**vars(record), "msg": record.getMessage(), "exc_text": trace, "args": None, "exc_info": None}
        exact = {name: value for name, value in fields.items() if type(value) not in ATOMS}
        exact |= {"msg": (record.msg, record.args)} if self._has_filters and selection == "skip" else {}
        data = {}
        for name, value in exact.items():
            with contextlib.suppress(Exception):  # Its text remains.
                data[name] = encode(value, 2**16).decode("latin-1")
        sent = {"logger": self._logger, selection: handlers, "record": fields, "data": data, "text": formatted}
        text = json.dumps(sent, default=str, skipkeys=True)
        self._stream.write(f"{LOG_RECORD[0]}{text}\n")


def handlers_for(setting: LoggerSetting, own: Sequence[logging.Handler]) -> list[logging.Handler]:
    """`own` are those that the top has made here. One that the client still has stays, so that a call can read and change it."""
    client, kept = ClientHandlers(setting), []
    for at, handler in enumerate(own):
        here, there = handler_setting(handler), setting.handlers[at] if at < len(setting.handlers) else None
        # A call may read what it has logged into memory.
        if type(getattr(handler, "stream", None)) is io.StringIO:
            kept.append(handler)
        elif there is not None and (here.kind, here.filters) == (there.kind, there.filters):
            kept.append(handler)
            client.skipped.append(at)
            handler.setLevel(there.level)
            if not here.output or here.output != there.output:
                client.redirect(handler, at)
    return [*kept, client] if setting.handler_level is not None and len(client.skipped) < len(setting.handlers) else kept
