"""Shows what the calls print, and why they wait."""

import base64
import codecs
import contextlib
import functools
import io
import json
import logging
import math
import os
import re
import shutil
import sys
import threading
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from ._program.top import STREAMS_AT_IMPORT, current_top
from ._worker.messages import LOG_RECORD

_CONTROL = re.compile(r"(\x1b\[[0-9;]{0,40}m)|[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\ud800-\udfff]")
_RUN_FIELDS = re.compile(r'"(created|msecs|relativeCreated|process|thread)": [\d.]+')
"""Those of a log record that differ between two runs of a call."""
_HOLD_SECONDS = 0.9
"""The log is read each second, so the text of a running call appears one read later."""
_QUIET_SECONDS = 2
_PLAIN_LINE_SECONDS = 3.5
"""A file gets a line this often during the first `_LONG_SECONDS` of a wait, and less often afterwards."""
_LONG_SECONDS = 300


def printable(text: str) -> str:
    """Without the control characters, other than colours, by which a worker could command the terminal."""
    return _CONTROL.sub(lambda match: match[1] or "\ufffd", text)


def _write(target: Any, text: str) -> None:
    # A closed or missing stream must not fail the calls.
    with contextlib.suppress(OSError, ValueError, AttributeError):
        encoding = getattr(target, "encoding", None) or "utf-8"
        target.write(text.encode(encoding, "replace").decode(encoding))
        target.flush()


def _print(target: Any, text: str) -> None:
    """As with `corpgrid run`, a file or a pipe gets the bytes of a call as they are."""
    if (safe := printable(text)) != text:
        with contextlib.suppress(OSError, ValueError, AttributeError):
            if not os.isatty(target.fileno()):
                target.flush()
                target.buffer.write(text.encode(errors="surrogateescape"))
                safe = ""
    _write(target, safe)


@functools.cache
def notice(text: str) -> None:
    """Writes each text once."""
    _write(sys.stderr, f"corpgrid: {text}\n")


def _exact_fields(name: str, value: Any, message: str) -> dict[str, Any]:
    """In place of their text: an `extra` for the formatters, or the format and its arguments for the filters."""
    if name != "msg":
        return {name: value} if name not in ("args", "exc_info") and printable(str(value)) == str(value) else {}
    template, args = value
    is_same = not re.search(r"\d{5}|%[^a-z]*\*|\)[^a-z]*\*", template) and (template % args if args else template) == message
    return {"msg": template, "args": args} if is_same else {}


def _emit(handler: logging.Handler, record: logging.LogRecord, text: object) -> None:
    """`text` is the record in the format that a call has chosen."""
    formatter = handler.formatter
    if type(text) is str:
        handler.formatter, record.msg, record.exc_text, record.stack_info = logging.Formatter(), printable(text), None, None
    try:
        handler.emit(record)
    finally:
        handler.formatter = formatter


def _handle(line: str) -> bool:
    """Returns False if it is no log record. Another machine has written it, so it gives only plain values, and replaces no method."""
    from ._decode import decode  # It imports this module.

    try:
        sent = json.loads(line)
        logger = logging.root.manager.loggerDict[sent["logger"]] if sent["logger"] else logging.root
        fields = {name: printable(value) if type(value) is str else value for name, value in sent["record"].items()}
        fields |= {"args": None, "exc_info": None}
        for name, data in sent.get("data", {}).items():
            with contextlib.suppress(Exception):
                fields |= _exact_fields(name, decode(data.encode("latin-1")), fields["msg"])
        record = logging.makeLogRecord({name: value for name, value in fields.items() if not hasattr(logging.LogRecord, name)})
        for at, handler in enumerate(getattr(logger, "handlers", ())):
            if sent.get("only") == at:  # Its filters have run on the worker.
                with handler.lock or contextlib.nullcontext():
                    _emit(handler, record, sent.get("text"))
            elif "only" not in sent and at not in sent.get("skip", ()) and record.levelno >= handler.level:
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
    def __init__(self, progress: bool, run_main: bool = False) -> None:
        self._progress = progress
        self._top = current_top(run_main, for_calls=False)
        self._streams = {"stdout": sys.stdout, "stderr": sys.stderr}
        self._since: float | None = None
        self._shown = ("", 0.0)
        self._line_width = 0
        self._notes: Sequence[str] = ()
        self._estimate = Estimate("", 0.0)
        self._unfinished: dict[object, bytes] = {}
        """The start of a character or a log record whose remainder is in the next entry of the log, or comes with a result."""
        self._offsets: dict[object, int] = {}
        self._lock = threading.RLock()
        self._held: list[tuple[float, int, str, bytes]] = []
        """Entries of the log with their times of arrival. They wait for their shard's result, which may be discarded."""
        self._early: dict[int, Counter[tuple[str, str]]] = {}
        """By shard, the lines that were shown before its result."""
        self._surplus: Counter[tuple[str, str]] = Counter()
        """Such lines of discarded shards. The repeated calls do not show them again."""

    def log(self, entry: Mapping[str, Any], hold: bool = False) -> None:
        key, data = (entry["shard"], entry["attempt"], entry["stream"]), base64.b64decode(entry["base64"])
        if (lost := entry.get("offset", 0) - self._offsets.pop(key, 0)) > 0:
            self.note(f"the log lacks {lost:,} bytes that a worker has printed")
        self._offsets[key] = entry.get("offset", 0) + len(data)
        if len(self._offsets) > 10_000:
            del self._offsets[next(iter(self._offsets))]
        if hold:
            with self._lock:
                self._held.append((time.monotonic(), entry["shard"], entry["stream"], data))
        else:
            self.show(entry["stream"], data, entry["shard"])

    def show_overdue(self) -> None:
        """Of calls that run for long."""
        with self._lock:
            while self._held and self._held[0][0] + _HOLD_SECONDS <= time.monotonic():
                _, shard, stream, data = self._held.pop(0)
                self.show(stream, data, shard, self._early.setdefault(shard, Counter()))

    def settle(self, shard: int, is_discarded: bool = False) -> None:
        """Shows or drops what a finished shard has printed."""
        with self._lock:
            own, early = [each for each in self._held if each[1] == shard], self._early.pop(shard, ())
            self._held = [each for each in self._held if each[1] != shard]
            self._surplus.update(early if is_discarded else ())
            for _, _, stream, data in () if is_discarded else own:
                self.show(stream, data, shard)

    def release(self) -> None:
        """At the end of a job."""
        with self._lock:
            while self._held:
                self.settle(self._held[0][1])
            self._early.clear()

    def forget_surplus(self) -> None:
        """When no call is left that could repeat those lines."""
        if count := self._surplus.total():
            self.note(f"{count:,} of the printed lines came from a call that lacked a file or a package, and then ran again")
            self._surplus.clear()

    def show(self, stream: str, data: bytes, shard: int, shown: Counter[tuple[str, str]] | None = None) -> None:
        """Printed text goes to this process's stream, and log records go to its handlers."""
        self._erase()
        data = self._unfinished.pop((shard, stream), b"") + data
        text, used = codecs.utf_8_decode(data, "surrogateescape", False)
        start = text.rfind(LOG_RECORD[0])
        if start >= 0 and "\n" not in text[start:] and LOG_RECORD.startswith(text[start : start + len(LOG_RECORD)]):
            text, used = text[:start], data.rindex(LOG_RECORD[0].encode())
        if used < len(data):
            self._unfinished[shard, stream] = data[used:]
        for index, part in enumerate(re.split(f"({re.escape(LOG_RECORD)}.*\n)", text)):
            if self._surplus or shown is not None:
                lines = [part] if index % 2 else part.splitlines(keepends=True)
                part = "".join(line for line in lines if self._is_new((stream, _RUN_FIELDS.sub("", line)), shown))
            if part and not (index % 2 and _handle(part[1:])):
                _print(self._target("stdout" if stream == "stdout" else "stderr"), part)

    def finish(self, shard: int) -> None:
        """Binary output may end with the start of a character."""
        for stream in ("stdout", "stderr"):
            if rest := self._unfinished.pop((shard, stream), b""):
                _print(self._target(stream), rest.decode(errors="surrogateescape"))

    def _target(self, name: str) -> Any:
        """As in a pool, a later redirection does not catch the text of calls, and neither does one into memory."""
        streams = [self._streams[name], STREAMS_AT_IMPORT[name], getattr(sys, name)]
        # The text has already passed the worker's copy of a stream that the top has made.
        if self._top and (replacement := self._top.streams.get(name)):
            with contextlib.suppress(Exception):
                replacement.flush()
            streams.insert(0, getattr(sys, f"__{name}__") if streams[1] is replacement else streams[1])
        for stream in streams:
            with contextlib.suppress(ValueError):  # The program has detached it.
                if type(stream) is not io.StringIO and not getattr(stream, "closed", False):
                    return stream
        return getattr(sys, f"__{name}__")

    def _is_new(self, line: tuple[str, str], shown: Counter[tuple[str, str]] | None) -> bool:
        if shown is not None:
            shown[line] += 1
        if is_surplus := self._surplus[line] > 0:
            self._surplus[line] -= 1
        return not is_surplus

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
            _write(sys.stderr, f"{line if is_new else short}\n")
            for each in advice if is_new else ():
                _write(sys.stderr, f"  {' '.join(printable(each).split())}\n")
        elif is_live:
            line = short[: shutil.get_terminal_size().columns - 1]
            _write(sys.stderr, f"\r{line:{self._line_width}}")
            self._line_width = len(line)

    def note(self, text: str) -> None:
        _write(sys.stderr, f"corpgrid: {text}\n")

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
            _write(sys.stderr, f"\r{'':{self._line_width}}\r")
            self._line_width = 0
