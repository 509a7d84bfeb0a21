"""Shows what the calls print, and why they wait."""

import base64
import codecs
import contextlib
import functools
import math
import re
import shutil
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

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
        self._unfinished: dict[tuple[int, int, str], bytes] = {}
        """The first bytes of a character whose remainder is in the next entry of the log."""

    def log(self, entry: Mapping[str, Any]) -> None:
        self._erase()
        key = entry["shard"], entry["attempt"], entry["stream"]
        data = self._unfinished.pop(key, b"") + base64.b64decode(entry["base64"])
        text, used = codecs.utf_8_decode(data, "replace", False)
        if used < len(data):
            self._unfinished[key] = data[used:]
        _write("stdout" if entry["stream"] == "stdout" else "stderr", printable(text))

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
