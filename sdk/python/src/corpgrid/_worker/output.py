"""The printed text and the log records of calls. They travel in the job's log at once, and beyond its size with the call's result."""

import contextlib
import io
import json
import logging
import os
import sys
import time
from collections.abc import Iterator
from typing import Any

from .messages import LOG_RECORD, LoggerSetting
from .system import c_library

LIVE_BYTES = 256 * 2**10
"""Half of what the log of a shard keeps for certain. The rest is for subprocesses."""
_LEASE_SECONDS = 5
"""With `durable=False`, the shards of this time share a log."""


class _Stream(io.FileIO):
    def __init__(self, descriptor: int, output: "Output") -> None:
        super().__init__(descriptor, "w", closefd=False)
        self._output = output

    def write(self, data: Any) -> int:
        return len(data) if self._output.holds(self.fileno(), data) else super().write(data)


class Output:
    def __init__(self) -> None:
        self.is_used = False
        """The client then reads the log before it delivers the result."""
        self._process = os.getpid()
        self._room = LIVE_BYTES
        self._since = time.monotonic()
        self._held: list[tuple[int, bytes]] = []
        self._flush_c_streams = c_library().fflush
        self._streams = [
            io.TextIOWrapper(io.BufferedWriter(_Stream(descriptor, self)), "utf-8", "backslashreplace", "\n", line_buffering=True)
            for descriptor in (1, 2)
        ]
        sys.stdout, sys.stderr = self._streams

    def start_process(self) -> None:
        self._process = os.getpid()

    def start_shard(self) -> None:
        if (now := time.monotonic()) > self._since + _LEASE_SECONDS:
            self._room, self._since = LIVE_BYTES, now

    def holds(self, descriptor: int, data: Any) -> bool:
        self.is_used = True
        self._room -= len(data)
        if is_held := self._room < 0 and os.getpid() == self._process:
            self._held.append((descriptor, bytes(data)))
        return is_held

    def flush(self) -> None:
        for stream in self._streams:
            with contextlib.suppress(ValueError):  # A call may have closed it.
                stream.flush()
        self._flush_c_streams(None)

    def take_held(self) -> list[tuple[int, bytes]]:
        if self._room < 0:
            self.flush()
        held, self._held = self._held, []
        return held

    @contextlib.contextmanager
    def discarded(self) -> Iterator[None]:
        saved, room = [os.dup(1), os.dup(2)], self._room
        with open(os.devnull, "wb") as nowhere:
            os.dup2(nowhere.fileno(), 1)
            os.dup2(nowhere.fileno(), 2)
        try:
            yield
        finally:
            self.flush()
            self._room, self._held, self.is_used = room, [], False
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
