"""Warns of the ways in which calls have differed from those of a process pool. The workers observe them (_worker/remarks.py)."""

import hashlib
import sys
from collections.abc import Collection

from ._console import printable
from ._decode import decode, malformed
from ._decode.checks import exact
from ._errors import StateWarning, warn
from ._program.import_values import differing_values, has_cached_other

_MAX_WARNINGS = 20
_MAX_STATES = 100_000
_TEXTS = {
    "generator": "copies of the random generator {} have given several workers or calls the same numbers. Give each call a generator of "
    "its own: create it in the call from a seed that you pass, or pass one from rng.spawn(count).",
    "memmap": "a call wrote to the memmap {}, but it had a copy, so your array and its file are unchanged. Return the values, and assign "
    "them in your program.",
    "stored": "dask.array.store wrote to copies of your {}, which is unchanged. Use target[...] = array.compute(), or store into files "
    "that Executor(outputs=...) names.",
    "assigned": "you have changed the global {}, but a worker keeps the value that a call has assigned. Pass the value as an argument, or "
    "use a new executor.",
    "kept": "a worker keeps the global {}, which a call has assigned, although you have since changed a global that its function uses. If "
    "it depends on that one, use a new executor; otherwise assign it in an initializer.",
    "initialized": "you have changed the global {}, but a worker keeps the earlier object, which the initializer has modified. Let the "
    "initializer assign a global of its own, or use a new executor.",
    "overwritten": "your change of {} has replaced what the initializer had stored in it on a worker. Let the initializer assign a "
    "variable of its own, or use a new executor.",
    "reloaded": "a worker has lost its changes to the global {}, because a later call uses another global that shares objects with it. "
    "Use both in an initializer.",
    "imported": "a worker's import has given {} another value than yours. If calls need yours, pass it as an argument, or "
    "assign it in an initializer. If each machine should have its own, compute it in a function.",
    "cached": "{}() has cached another value on a worker than in your program. If calls need yours, pass it as an argument.",
    "arguments": "code on a worker has read {}, which lacks your script's arguments there. Parse them in your script, and pass the values.",
    "unsent": "a call has examined {}, but a worker has only the globals that some function names. Put what it looks for into a list or a "
    "dict, and use that.",
    "copied": "the script has imported {} by its name, but on a worker the two differ, so calls use a copy. Use it through its module.",
}


class Remarks:
    def __init__(self, variables: Collection[str]) -> None:
        self._variables = variables
        self._warned: set[tuple[str, str]] = set()
        self._compared: set[bytes] = set()
        self._states: dict[bytes, None] = {}
        """Those from which a call has drawn numbers."""

    def deliver(self, payload: bytes, raised: BaseException | None) -> BaseException | None:
        """Takes the payload of an `Outcome.REMARKS`, and returns the call's exception, which is its own if it raised."""
        try:
            remarks = decode(payload)
            if type(remarks) is not list or any(type(each) is not tuple or [*map(type, each)] != [str, str, bytes] for each in remarks):
                raise malformed("its remarks are invalid")
            # The generators of one call may start alike on purpose.
            for kind, name, state in {
                (kind, state if kind == "generator" else name): (kind, name, state) for kind, name, state in remarks
            }.values():
                if kind == "imported":
                    self._compare(name, state)
                elif self._has_effect(kind, name, state):
                    self._warn(kind, printable(name[:200]))
        except Exception as error:  # Also a warning that the program has made an error.
            return raised or error.with_traceback(None)
        return raised

    def _has_effect(self, kind: str, name: str, state: bytes) -> bool:
        if kind == "arguments":
            return len(sys.argv) > 1 and "ipykernel" not in sys.modules
        if kind == "cached":
            return has_cached_other(name, state)
        return kind != "generator" or self._is_repeated(state[:16])

    def _compare(self, module: str, digests: bytes) -> None:
        if (mark := hashlib.sha256(module.encode() + digests).digest()) not in self._compared:
            self._compared.add(mark)
            for name in differing_values(module, exact(decode(digests), dict), self._variables):
                self._warn("imported", name)

    def _is_repeated(self, state: bytes) -> bool:
        is_known = state in self._states
        self._states[state] = None
        if len(self._states) > _MAX_STATES:
            del self._states[next(iter(self._states))]
        return is_known

    def _warn(self, kind: str, name: str) -> None:
        if kind in _TEXTS and (kind, name) not in self._warned and len(self._warned) < _MAX_WARNINGS:
            warn(_TEXTS[kind].format(name), StateWarning)
            self._warned.add((kind, name))
