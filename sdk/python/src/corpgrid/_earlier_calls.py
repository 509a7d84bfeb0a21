"""Gives the process that replaces a single worker after a miss the state of that worker, by repeating its calls."""

import dataclasses
from concurrent.futures import Future

from ._batches import Call
from ._errors import NotReproducibleError
from ._outcomes import ONE_WORKER_FIX, Record

_MAX_SECONDS = 10
_MAX_BYTES = 64 * 2**20
_CALL_BYTES = 500
_NOBODY: Future[object] = Future()
"""In place of the program's future, which would keep its result in memory."""


class EarlierCalls:
    def __init__(self) -> None:
        self._expected: dict[Call, bytes] = {}
        """The repetitions that have not given their first result again."""
        self.clear()

    def clear(self) -> None:
        """A new process has started."""
        self.is_complete = True
        self._served: list[tuple[Call, bytes]] = []
        self._seconds = self._bytes = 0.0

    def served(self, call: Call, record: Record, has_other_effects: bool) -> NotReproducibleError | None:
        """Returns the call's error if a repetition before it has differed."""
        self._seconds += record.seconds
        self._bytes += _CALL_BYTES + call.function.size + call.arguments.size + len(record.payload)
        has_effects = has_other_effects or record.files or call.control.keeps or call.inputs
        self.is_complete &= not has_effects and self._seconds <= _MAX_SECONDS and self._bytes <= _MAX_BYTES
        if self.is_complete:
            self._served.append((dataclasses.replace(call, receiver=_NOBODY), record.payload))
        else:
            self._served.clear()
        if call in self._expected:
            if self._expected[call] == record.payload:
                del self._expected[call]
        elif self._expected:
            self._expected.clear()
            message = "A call has missed a file or a module, and the earlier calls gave other results in the new worker that has it."
            return NotReproducibleError(
                "NOT_SENT", message, fix=f"Name the files, and import modules before the first call. {ONE_WORKER_FIX}"
            )
        return None

    def repetitions(self) -> list[Call]:
        repeated = {dataclasses.replace(call, receiver=Future()): payload for call, payload in self._served}
        self._expected |= repeated
        return [*repeated]
