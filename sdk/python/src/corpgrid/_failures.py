"""What a failed shard means for its calls. sdk/workers/call-pool.ts has the same rule, but also repeats a call once that ended its worker.

the worker did not start                      all calls are sent again, as `Starts` allows
it was killed, or no call is marked           the marked call, or else each, is sent again up to `MAX_REPEATS` times
it exceeded its memory at a call              that call runs once more, in a new process, and the others are sent again
it crashed or exceeded another limit          the marked call fails, and the others are sent again
it has ended to be restarted                  all calls are sent again
"""

import base64
import re
from collections.abc import Mapping
from typing import Any

from ._console import printable
from ._errors import StartError, WorkerError
from ._worker.messages import RESTART_ITEM, RESTART_STATUS
from ._worker.system import TIMEOUT_STATUS

MAX_REPEATS = 3
_KILLED = ("SIGKILL", "SIGTERM", "SIGHUP")
"""Somebody ended the worker. A crash has another signal, and an exceeded limit another cause."""

_CRASH_FRAME = re.compile(r"^Current thread .*\n((?:  File .*\n){1,3})", re.M)
_OPTION_OF = {
    "--pip": "pip=[...]",
    "--conda": "conda=[...]",
    "--cpus": "cpus=N",
    "--memory": "memory=SIZE",
    "--time": "time_limit=SECONDS",
    "--max-output": "result_limit=SIZE",
    "--scratch": 'job={"limits": {"scratchMiB": N}}',
    "--processes": 'job={"limits": {"processes": N}}',
    "--allow-host": 'job={"network": {"allow": [...]}}',
}


def options_fix(reason: str) -> str | None:
    """Agents recommend flags of `corpgrid run`. This names the executor's option for each."""
    flags = [flag for flag in dict.fromkeys(re.findall(r"--[a-z-]+", reason)) if flag in _OPTION_OF]
    return f"In Python, {', '.join(f'{flag} is Executor({_OPTION_OF[flag]})' for flag in flags)}." if flags else None


class Failure:
    """A failed shard, from its result."""

    def __init__(self, result: Mapping[str, Any], device: str) -> None:
        self._result = result
        self._device = device
        self._fields: Mapping[str, Any] = result["failure"]
        self.item: int | None = self._fields.get("item")
        """The call that the worker marked last."""
        self.was_killed = self._fields.get("signal") in _KILLED
        self.lacked_memory = (self._fields.get("limit") or {}).get("name") == "memoryMiB"
        self.is_restart = self.item in (None, RESTART_ITEM) and result.get("exitCode") == RESTART_STATUS

    def start_error(self) -> StartError | None:
        """Why the worker did not start. A worker that somebody has ended does not count."""
        if self._fields.get("worker") != "start" or self.was_killed:
            return None
        output = self._stderr()[-2000:].strip()
        message = f"A worker failed to start on {self._device}: {self._text()}\n{output}".strip()
        error = StartError("WORKER_START_FAILED", message, fix=options_fix(self._fields["message"]))
        error.failure = self._fields
        return error

    def call_error(self) -> WorkerError:
        text = printable(self._result.get("reason") or "") if self.item is None else self._text()
        fix = options_fix(self._fields.get("message", ""))
        if (signal := self._fields.get("signal")) in ("SIGALRM", f"status {TIMEOUT_STATUS:#x}"):
            text, fix = f"it exceeded its time limit ({signal})", "Raise the time_limit of with_options."
        elif frames := _CRASH_FRAME.search(self._stderr()):
            # faulthandler prints the innermost frame first, so the end of its output shows only the worker's own frames.
            lines = [line for line in frames[1].splitlines() if "/corpgrid/_worker/" not in line.replace("\\", "/")]
            text = "\n".join([f"{printable(self._fields['message'])}. Most recent call first:", *lines])
        error = WorkerError("WORKER_FAILED", f"The call ended its worker on {self._device}: {text}", fix=fix)
        error.failure = self._fields
        return error

    def _stderr(self) -> str:
        return printable(base64.b64decode(self._result.get("stderrBase64") or "").decode(errors="replace"))

    def _text(self) -> str:
        quote = self._fields.get("quote")
        return printable(self._fields["message"] + (f"; its {quote['stream']} ends: {quote['text']}" if quote else ""))
