"""Gives the process that replaces a single worker the state of that worker, by repeating its calls, or raises.

A single worker runs only the next shard of its own job, so each replacement starts a new job, whatever its cause.
"""

import dataclasses
from concurrent.futures import Future

from ._batches import Call
from ._errors import NotReproducibleError
from ._failures import MAX_REPEATS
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
        self._interruptions = 0
        """The jobs in a row that have ended before them."""
        self.is_due_new_pool = False
        """The next job starts without the state: the program has edited code, or a changed global has ended a worker that cannot fork."""
        self.clear()

    def clear(self) -> None:
        """A new process has started."""
        self.is_complete = True
        self._served: list[tuple[Call, bytes]] = []
        self._seconds = self._bytes = 0.0

    def served(self, call: Call, record: Record, has_other_effects: bool) -> None:
        """Raises if a repetition has differed, or has not run."""
        self._seconds += record.seconds
        self._bytes += _CALL_BYTES + call.function.size + call.arguments.size + len(record.payload)
        has_effects = has_other_effects or record.files or call.control.keeps or call.inputs
        self.is_complete &= not has_effects and self._seconds <= _MAX_SECONDS and self._bytes <= _MAX_BYTES
        if self.is_complete:
            quiet = call.control._replace(is_quiet=True)
            self._served.append((dataclasses.replace(call, receiver=_NOBODY, repeats=0, control=quiet), record.payload))
        else:
            self._served.clear()
        if self._expected and self._expected.pop(call, None) != record.payload:
            raise self._lost("its earlier calls gave other results in the new one")

    def note_files(self, has_changed: bool) -> None:
        """A repetition would read the new content."""
        self.is_complete &= not (has_changed and (self._served or self._expected))

    def repetitions(self) -> list[Call]:
        """The calls with which a new job starts."""
        if self.is_due_new_pool:
            self.is_due_new_pool = False
            self.clear()
        if not self.is_complete:
            raise self._lost("its earlier calls cannot be repeated to restore its state")
        self._interruptions = self._interruptions + 1 if self._expected else 0
        if self._interruptions > MAX_REPEATS:
            raise self._lost("so were its successors")
        repeated = {dataclasses.replace(call, receiver=Future()): payload for call, payload in self._served}
        self._expected |= repeated
        self.clear()
        return [*repeated]

    def _lost(self, why: str) -> NotReproducibleError:
        """The unfinished calls fail with it. Later ones start as in a new pool."""
        self._expected.clear()
        self.clear()
        return replaced_error(why)


def replaced_error(why: str) -> NotReproducibleError:
    message = f"The only worker was lost, gave way to other work, or was replaced after a failure or a miss, and {why}."
    fix = f"Run the calls again. Name their files and their memory, and import their modules before the first call. {ONE_WORKER_FIX}"
    return NotReproducibleError("NOT_SENT", message, fix=fix)
