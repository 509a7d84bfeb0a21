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
import time
from collections.abc import Iterator
from typing import Any

from .messages import LOG_RECORD, LoggerSetting
from .system import c_library, locked

LIVE_BYTES = 256 * 2**10
"""Half of what the log of a shard keeps for certain."""
_LEASE_SECONDS = 5
"""With `durable=False`, the shards of this time share a log."""
_ROOM, _IS_USED = range(2)


class _WindowsStream(io.FileIO):
    output: "Output"

    def write(self, data: Any) -> int:
        if not self.output.is_discarding:
            self.output.pass_on(self.fileno(), bytes(data))
        return len(data)


class Output:
    def __init__(self) -> None:
        self.is_discarding = False
        self._shared = memoryview(mmap.mmap(-1, 16)).cast("q")
        self._shared[_ROOM], self._since = LIVE_BYTES, time.monotonic()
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
        sys.stdout, sys.stderr = self._streams

    def start_process(self) -> None:
        for descriptor, (_, writer) in self._pipes.items():
            os.dup2(writer, descriptor)

    def start_shard(self) -> None:
        if (now := time.monotonic()) > self._since + _LEASE_SECONDS:
            self._shared[_ROOM], self._since = LIVE_BYTES, now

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
        for stream in self._streams:
            with contextlib.suppress(ValueError):  # A call may have closed it.
                stream.flush()
        self._flush_c_streams(None)

    def take_held(self, is_thorough: bool) -> list[tuple[int, bytes]]:
        """Unless `is_thorough`, it may leave some for a later call."""
        held: list[tuple[int, bytes]] = []
        if is_thorough or self._shared[_ROOM] < 0:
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
        saved, self.is_discarding = [os.dup(1), os.dup(2)], True
        with open(os.devnull, "wb") as nowhere:
            os.dup2(nowhere.fileno(), 1)
            os.dup2(nowhere.fileno(), 2)
        try:
            yield
        finally:
            self._flush()
            self.is_discarding = False
            for descriptor, copy in enumerate(saved, 1):
                os.dup2(copy, descriptor)
                os.close(copy)


class ClientHandlers(logging.Handler):
    """Passes records to the handlers that one logger has on the client."""

    def __init__(self, setting: LoggerSetting) -> None:
        super().__init__(setting.handler_level or 0)
        self._logger = setting.name
        self._stream: Any = sys.stdout if setting.is_stdout else sys.stderr

    def emit(self, record: logging.LogRecord) -> None:
        try:
            trace = logging.Formatter().formatException(record.exc_info) if record.exc_info else record.exc_text
            fields = {**vars(record), "msg": record.getMessage(), "exc_text": trace, "args": None, "exc_info": None}
            text = json.dumps(self._logger) + ', "record": ' + json.dumps(fields, default=str, skipkeys=True)
            self._stream.write(f"{LOG_RECORD}{text}}}\n")
        except Exception:
            self.handleError(record)
