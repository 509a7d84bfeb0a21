"""The client's side of results that stay on the grid (_worker/kept.py). It reads only the start of their shard's output."""

from __future__ import annotations

import json
import re
import threading
import weakref
from collections.abc import Callable
from typing import Any

import cloudpickle

from ._decode import decode, malformed
from ._decode.classes import in_usual_place
from ._errors import ResultError
from ._pickling import Reference
from ._worker.kept import HEAD, MAGIC, read_result
from ._worker.objects import tracked_id

START_BYTES = 2048
"""Enough for the listing and the records of most shards."""
_MAX_LISTING_BYTES = 2**20


def _may_send(kind: type, known_as: object) -> bool:
    """A class that travels by value brings the globals that it uses. Only a worker that has got it knows its random id."""
    return bool(cloudpickle.cloudpickle._should_pickle_by_reference(kind)) or (known_as is not None and tracked_id(kind) == known_as)


class KeptOutput:
    """The output of a shard with kept results. `read` returns at least its first bytes, and with None all of them, after a check."""

    def __init__(self, reference: Reference, start: bytes, read: Callable[[int | None], bytes], pickle_results: bool) -> None:
        self.reference, self.pickle_results = reference, pickle_results
        self._read = read
        self._lock = threading.Lock()
        self._results: weakref.WeakSet[Kept] = weakref.WeakSet()
        self._places: dict[str, slice] = {}
        while (end := start.find(b"\n", len(MAGIC))) < 0 and len(start) < min(_MAX_LISTING_BYTES, reference["size"]):
            start = read(8 * len(start))
        self._read_listing(start[len(MAGIC) : end], end + 1)
        head = self._places[HEAD]
        self.head = (start if head.stop <= len(start) else read(head.stop))[head]
        self._whole = start if len(start) == reference["size"] else None

    def _read_listing(self, listing: bytes, at: int) -> None:
        """The set becomes a bundle of later calls, so it may have nothing but its own results."""
        try:
            for index, entry in enumerate(json.loads(listing)):
                path, size = entry["path"], entry["size"]
                is_named = path == HEAD if index == 0 else path == entry["sha256"] and re.fullmatch("[0-9a-f]{64}", path)
                if entry["type"] != "file" or not is_named or type(size) is not int or size < 0:
                    raise ValueError
                self._places[path], at = slice(at, at + size), at + size
        except (ValueError, TypeError, KeyError, RecursionError):
            at = -1
        if at != self.reference["size"] or not self._places:
            raise malformed("the list of its kept results is invalid")

    def result_of(self, payload: bytes) -> Kept:
        """For the payload of an `Outcome.KEPT`."""
        try:
            name, classes = decode(payload)
            found = [(in_usual_place(*each), each[2]) for each in classes]
            place = self._places[name]
        except (TypeError, ValueError, KeyError, AttributeError):
            raise malformed("it names no kept result") from None
        kept = Kept(self, name, [kind for kind, known_as in found if kind is not None and _may_send(kind, known_as)])
        kept.data = self._whole and self._whole[place]
        with self._lock:
            self._results.add(kept)
        return kept

    def delivered(self) -> None:
        """Each result now holds what it needs."""
        self._whole, self.head = None, b""

    def download(self, kept: Kept) -> bytes:
        """The other results of the shard get their bytes too."""
        with self._lock:
            if kept.data is None:
                whole = self._read(None)
                for each in list(self._results):
                    if not each.is_loaded:
                        each.data = whole[self._places[each.name]]
            assert kept.data is not None
            return kept.data


class Kept:
    """Stands for a result until the program asks for it."""

    def __init__(self, output: KeptOutput, name: str, classes: list[type]) -> None:
        self.output, self.name, self.classes = output, name, classes
        self.data: bytes | None = None
        self.is_loaded = False
        self._value: Any = None
        self._lock = threading.Lock()

    def value(self) -> Any:
        with self._lock:
            if not self.is_loaded:
                data = self.output.download(self)
                try:
                    self._value = read_result(data, self.output.pickle_results)
                except ResultError:
                    raise
                except Exception as error:
                    raise ResultError("RESULT_MALFORMED", f"The client cannot unpickle the result: {error!r}") from error
                self.is_loaded, self.data = True, None
            return self._value
