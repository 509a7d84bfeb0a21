"""Shows what the calls print, and why they wait."""

import base64
import codecs
import contextlib
import functools
import json
import logging
import math
import re
import shutil
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from ._worker.messages import LOG_RECORD

_CONTROL = re.compile(r"(\x1b\[[0-9;]{0,40}m)|[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\ud800-\udfff]")
_QUIET_SECONDS = 2
_PLAIN_LINE_SECONDS = 3.5
"""A file gets a line this often during the first `_LONG_SECONDS` of a wait, and less often afterwards."""
_LONG_SECONDS = 300


def printable(text: str) -> str:
    """Without the control characters, other than colours, by which a worker could command the terminal."""
    return _CONTROL.sub(lambda match: match[1] or "\ufffd", text)


def _write(stream: str, text: str) -> None:
    # A closed or missing stream must not fail the calls.
    with contextlib.suppress(OSError, ValueError, AttributeError):
        target = getattr(sys, stream)
        encoding = getattr(target, "encoding", None) or "utf-8"
        target.write(text.encode(encoding, "replace").decode(encoding))
        target.flush()


@functools.cache
def notice(text: str) -> None:
    """Writes each text once."""
    _write("stderr", f"corpgrid: {text}\n")


def _handle(line: str) -> bool:
    """Returns False if it is no log record. Another machine has written it, so it gives only plain values, and replaces no method."""
    try:
        sent = json.loads(line)
        logger = logging.root.manager.loggerDict[sent["logger"]] if sent["logger"] else logging.root
        fields = {name: printable(value) if type(value) is str else value for name, value in sent["record"].items()}
        record = logging.makeLogRecord({name: value for name, value in fields.items() if not hasattr(logging.LogRecord, name)})
        record.args = record.exc_info = None
        for handler in getattr(logger, "handlers", ()):
            if record.levelno >= handler.level:
                handler.handle(record)
    except Exception:
        return False
    return True


@dataclass
class Estimate:
    """How much is left of a wait that reports its progress in steps."""

    reason: str
    start: float
    done: float = 0
    end: float = 0

    def left(self, done: float, now: float) -> str:
        if done != self.done:
            self.done, self.end = done, self.start + (now - self.start) / done
        seconds = self.end - now
        span = f"{math.ceil(seconds / 5) * 5} s" if seconds < 100 else f"{seconds / 60:.0f} min"
        return f"{1 - done:.0%} left, about {span}" if seconds > 0 else f"{1 - done:.0%} left"


class Console:
    def __init__(self, progress: bool) -> None:
        self._progress = progress
        self._since: float | None = None
        self._shown = ("", 0.0)
        self._line_width = 0
        self._notes: Sequence[str] = ()
        self._estimate = Estimate("", 0.0)
        self._unfinished: dict[object, bytes] = {}
        """The start of a character or a log record whose remainder is in the next entry of the log, or comes with a result."""
        self._offsets: dict[object, int] = {}

    def log(self, entry: Mapping[str, Any]) -> None:
        key, data = (entry["shard"], entry["attempt"], entry["stream"]), base64.b64decode(entry["base64"])
        if (lost := entry.get("offset", 0) - self._offsets.pop(key, 0)) > 0:
            self.note(f"the log lacks {lost:,} bytes that a worker has printed")
        self._offsets[key] = entry.get("offset", 0) + len(data)
        if len(self._offsets) > 10_000:
            del self._offsets[next(iter(self._offsets))]
        self.show(entry["stream"], data, entry["shard"])

    def show(self, stream: str, data: bytes, shard: int) -> None:
        """Printed text goes to this process's stream, and log records go to its handlers."""
        self._erase()
        data = self._unfinished.pop((shard, stream), b"") + data
        text, used = codecs.utf_8_decode(data, "replace", False)
        start = text.rfind(LOG_RECORD[0])
        if start >= 0 and "\n" not in text[start:] and LOG_RECORD.startswith(text[start : start + len(LOG_RECORD)]):
            text, used = text[:start], data.rindex(LOG_RECORD[0].encode())
        if used < len(data):
            self._unfinished[shard, stream] = data[used:]
        for index, part in enumerate(re.split(f"({re.escape(LOG_RECORD)}.*\n)", text)):
            if part and not (index % 2 and _handle(part[1:])):
                _write("stdout" if stream == "stdout" else "stderr", printable(part))

    def waiting(self, reason: str, detail: str, advice: Sequence[str] = (), done: float | None = None) -> None:
        """A terminal or a notebook gets one line that is rewritten. A file gets a line for each new reason, and at intervals."""
        now = time.monotonic()
        if reason != self._estimate.reason:
            self._estimate = Estimate(reason, now)
        if done:
            detail = f"{self._estimate.left(done, now)}; {detail}"
        self._since = self._since or now
        if not self._progress or now - self._since < _QUIET_SECONDS:
            return
        line = " ".join(printable(f"corpgrid: {reason} ({now - self._since:.0f} s; {detail})").split())
        short = " ".join(printable(f"corpgrid: {now - self._since:.0f} s; {detail}").split())
        is_new = reason != self._shown[0]
        is_live = hasattr(sys.stderr, "isatty") and (sys.stderr.isatty() or type(sys.stderr).__module__.startswith("ipykernel"))
        interval = _PLAIN_LINE_SECONDS if now - self._since < _LONG_SECONDS else (now - self._since) / 5
        if is_new or (not is_live and now - self._shown[1] >= interval):
            self._erase()
            self._shown = reason, now
            _write("stderr", f"{line if is_new else short}\n")
            for each in advice if is_new else ():
                _write("stderr", f"  {' '.join(printable(each).split())}\n")
        elif is_live:
            line = short[: shutil.get_terminal_size().columns - 1]
            _write("stderr", f"\r{line:{self._line_width}}")
            self._line_width = len(line)

    def note(self, text: str) -> None:
        _write("stderr", f"corpgrid: {text}\n")

    def interruptions(self, notes: Sequence[str]) -> None:
        """Shows the lines on suspensions, copies and restarts that have changed."""
        for line in notes:
            if line not in self._notes and (self._progress or line.startswith("warning: ")):
                self._erase()
                self.note(printable(line))
        self._notes = notes

    def running(self, is_starting: bool = False) -> None:
        self._erase()
        if is_starting and "is building the environment" in self._shown[0]:
            self.note("the environment is built; the machines unpack it and start their workers")
        self._since, self._shown = None, ("", 0.0)

    def _erase(self) -> None:
        if self._line_width:
            _write("stderr", f"\r{'':{self._line_width}}\r")
            self._line_width = 0
