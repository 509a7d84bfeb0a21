"""Results that stay on the grid. The output of their shard is a file set, which later shards get as a bundle.

Its first file, `HEAD`, is the ordinary output, in which a record names the file of each kept result. Such a file is named by its hash, and
has the `Outcome` as one byte, and then the payload.
"""

import hashlib
import io
import json
import pickle
from collections.abc import Callable, Mapping
from typing import Any

import cloudpickle

from .messages import Outcome
from .objects import tracked_id

MIN_KEPT_BYTES = 32 * 2**10
MAGIC = b"corpgrid.files.v1\n"
HEAD = "-"
"""It sorts before every hash."""


class Unkept(tuple[Any, ...]):
    """A result that the client needs, however large it is."""


def file_of(outcome: Outcome, payload: bytes | bytearray) -> tuple[str, list[bytes | bytearray]]:
    digest = hashlib.sha256(bytes([outcome]))
    digest.update(payload)
    return digest.hexdigest(), [bytes([outcome]), payload]


def file_set(head: bytes, files: Mapping[str, list[bytes | bytearray]]) -> list[bytes | bytearray]:
    sizes = [(HEAD, len(head), hashlib.sha256(head).hexdigest()), *((name, sum(map(len, files[name])), name) for name in sorted(files))]
    entries = [{"type": "file", "path": path, "size": size, "sha256": sha256, "executable": False} for path, size, sha256 in sizes]
    listing = json.dumps(entries, separators=(",", ":")).encode()
    return [MAGIC, listing, b"\n", head, *(part for name in sorted(files) for part in files[name])]


class _ResultUnpickler(pickle.Unpickler):
    """cloudpickle would give a class that this process already has the attributes and the globals of the sender's copy."""

    def __init__(self, data: bytes) -> None:
        super().__init__(io.BytesIO(data))
        self._known = dict(cloudpickle.cloudpickle._DYNAMIC_CLASS_TRACKER_BY_ID)

    def find_class(self, module: str, name: str) -> Any:
        found: Callable[..., Any] = super().find_class(module, name)
        if found is cloudpickle.cloudpickle._make_skeleton_class:
            return lambda *parts: self._known[parts[4]] if parts[4] in self._known else found(*parts)
        if found is cloudpickle.cloudpickle._class_setstate:
            return lambda kind, state: kind if tracked_id(kind) in self._known else found(kind, state)
        return found


def unpickle_result(data: bytes) -> Any:
    return _ResultUnpickler(data).load() if b"_class_setstate" in data else pickle.loads(data)


def read_result(data: bytes, pickle_results: bool) -> Any:
    """The result in a kept file. Another machine has written it, so it is a pickle only in a job of trusted devices."""
    from .._decode import decode, malformed

    if data[:1] == bytes([Outcome.VALUE]):
        return decode(data[1:])
    if data[:1] == bytes([Outcome.PICKLE]) and pickle_results:
        return unpickle_result(data[1:])
    raise malformed("a kept result is invalid")
