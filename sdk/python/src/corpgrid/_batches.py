"""Groups waiting calls into shards by their measured time."""

import contextlib
import pickle
import time
from collections import deque
from collections.abc import Hashable
from concurrent.futures import InvalidStateError
from dataclasses import dataclass, field
from typing import Any, Protocol

from ._pickling import Packed, Reference, pickle_whole
from ._worker.messages import Control, Inputs, Settings, Turn

TARGET_SECONDS = 0.1
"""Long enough that the overhead of a shard, a few milliseconds, does not matter."""
_MAX_CALLS = 2000
_MAX_BYTES = 4 * 2**20
MAX_BUNDLES = 48
"""Of a shard. With those of its job, it may have 64."""
_INLINE_BYTES = 60 * 2**10
"""With the framing of its calls, an input of this size fits into an append, and needs no upload."""
_FRAMING_BYTES = 24
_NO_SETTINGS = Packed(((1, (pickle_whole(Settings(), "the settings"),), ()), None), 0, ())
_NO_CONTROL = Control()


class Receiver(Protocol):
    """The methods of a Future that the dispatcher uses."""

    def cancel(self) -> bool: ...
    def done(self) -> bool: ...
    def set_running_or_notify_cancel(self) -> bool: ...
    def set_result(self, result: Any) -> None: ...
    def set_exception(self, exception: BaseException | None) -> None: ...


@dataclass(slots=True, eq=False)
class Call:
    function: Packed
    arguments: Packed
    kind: Hashable
    """Calls of one kind are expected to take a similar time."""
    receiver: Receiver
    settings: Packed = _NO_SETTINGS
    control: Control = _NO_CONTROL
    inputs: Inputs | None = None
    submitted_at: float = field(default_factory=time.time)
    sent_at: float = 0
    """By the wall clock, to be compared with the times of files."""
    started: bool = False
    """It was sent once, so it can no longer be cancelled."""
    repeats: int = 0
    """How often it was sent again after a failure that may not have been its own."""

    def finish(self, value: Any, error: BaseException | None) -> None:
        with contextlib.suppress(InvalidStateError):  # The program has set the future's result itself.
            if error is None:
                self.receiver.set_result(value)
            else:
                self.receiver.set_exception(error)


def shard_of(batch: list[Call], is_whole: bool = False, turn: Turn | None = None) -> tuple[bytes, list[Reference]]:
    """The input of a batch, and the file sets that it needs. `is_whole`: the worker must not leave any call for later."""
    files = {name: reference for call in batch for name, reference in call.function.files + call.arguments.files + call.settings.files}
    calls = [(call.function.pickled, call.arguments.pickled, call.settings.pickled, call.control, call.inputs) for call in batch]
    return pickle.dumps((calls, is_whole, turn), 5), list(files.values())


class Batcher:
    def __init__(self) -> None:
        self._seconds: dict[Hashable, float] = {}

    def measured(self, kind: Hashable, seconds: float) -> None:
        """One slow call raises the estimate at once; fast ones lower it step by step."""
        known = self._seconds.pop(kind, seconds)
        self._seconds[kind] = known + (seconds - known) * (0.5 if seconds > known else 0.25)
        if len(self._seconds) > 1000:
            del self._seconds[next(iter(self._seconds))]

    def is_short(self, call: Call) -> bool:
        return self._seconds.get(call.kind, TARGET_SECONDS) < TARGET_SECONDS

    def take(self, waiting: deque[Call], workers: int) -> tuple[list[Call], int]:
        """Removes the next batch, and returns it with the number of cancelled calls that it dropped.

        It never waits for more calls. A function that has not been measured goes alone, and a batch leaves a share for each other worker.
        """
        most = min(_MAX_CALLS, max(1, len(waiting) // workers))
        batch: list[Call] = []
        now = time.time()
        files: set[str] = set()
        seconds = size = dropped = 0.0
        while waiting and len(batch) < most:
            call = waiting[0]
            seconds += self._seconds.get(call.kind, TARGET_SECONDS)
            size += _FRAMING_BYTES + call.arguments.size + (0 if batch and batch[-1].function is call.function else call.function.size)
            size += 0 if batch and batch[-1].settings is call.settings else call.settings.size
            if call.function.files or call.arguments.files or call.settings.files:
                files.update(name for name, _ in call.function.files + call.arguments.files + call.settings.files)
            is_full = size > (_INLINE_BYTES if len(batch) >= 100 and call.arguments.size < 600 else _MAX_BYTES)
            if batch and (is_full or seconds > TARGET_SECONDS or len(files) > MAX_BUNDLES):
                break
            waiting.popleft()
            if not call.receiver.done() if call.started else call.receiver.set_running_or_notify_cancel():
                call.started, call.sent_at = True, now
                batch.append(call)
            else:
                dropped += 1
        return batch, int(dropped)
