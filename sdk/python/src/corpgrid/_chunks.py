"""The bytes of an object, and the sender of a chunked upload (runtime/chunks/upload-chunks.ts)."""

from __future__ import annotations

import functools
import hashlib
import re
import struct
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

from ._errors import GridError, grid_error

CHUNK_BYTES = 2**20
_MIN_CHUNK_BYTES = 768 * 2**10
_MAX_CHUNK_BYTES = 2 * 2**20
_SCAN_BYTES = 2**15
_OVERLAP_BYTES = 64
_MULTIPLIER = int.from_bytes(hashlib.sha256(b"corpgrid.chunks.v1").digest(), "little")
_CUT = re.compile(rb"\xa7\x5b[\x40-\x7f]")
"""18 bits, so a chunk ends 256 KiB after its minimum on average."""
_PART_BYTES = 16 * 2**20
_MAX_FRUITLESS = 16
"""The answers in a row that ask for no later bytes than before."""


class FilePart(NamedTuple):
    """The first `size` bytes of a file."""

    path: Path
    size: int
    sha256: str


Part = bytes | memoryview | FilePart
State = dict[str, Any]


def size_of(part: Part) -> int:
    return part.size if isinstance(part, FilePart) else len(part)


def changed(what: object) -> GridError:
    return grid_error("CONFLICT", f"{what} changed while it was uploaded", fix="try again when nothing writes to it")


def file_part(path: Path) -> FilePart:
    digest, size = hashlib.sha256(), 0
    with path.open("rb") as file:
        while piece := file.read(CHUNK_BYTES):
            digest.update(piece)
            size += len(piece)
    return FilePart(path, size, digest.hexdigest())


def _pieces(part: Part, start: int, end: int) -> Iterator[bytes | memoryview]:
    if not isinstance(part, FilePart):
        yield from (memoryview(part)[at : min(end, at + CHUNK_BYTES)] for at in range(start, end, CHUNK_BYTES))
        return
    with part.path.open("rb") as file:
        file.seek(start)
        for at in range(start, end, CHUNK_BYTES):
            piece = file.read(size := min(CHUNK_BYTES, end - at))
            if len(piece) < size:
                raise changed(part.path)
            yield piece


def _first_chunk_size(data: bytearray) -> int:
    """Multiplying the data, as one integer, by a constant of 32 bytes gives a rolling hash at every offset, without a loop over bytes.

    A pattern in the data itself would not do: none is rare but present in text, arrays and compressed data alike.
    """
    end = min(len(data), _MAX_CHUNK_BYTES)
    for at in range(_MIN_CHUNK_BYTES, end, _SCAN_BYTES):
        block = data[at - _OVERLAP_BYTES : min(at + _SCAN_BYTES, end)]
        hashes = (int.from_bytes(block, "little") * _MULTIPLIER).to_bytes(len(block) + 32, "little")
        # A match has three bytes, and may begin in the previous block.
        if match := _CUT.search(hashes, _OVERLAP_BYTES - 2, len(block)):
            return at - _OVERLAP_BYTES + match.end()
    return end


class Content:
    """Parts end to end, with their SHA-256 and their chunk list. Files are read again for each use.

    The cuts depend on the content, so an edit or an insertion changes only the chunks near it. A part of at least 1 MiB has its own chunks.
    """

    def __init__(self, parts: Sequence[Part]) -> None:
        self._parts = parts
        self.size = sum(map(size_of, parts))
        whole = hashlib.sha256()
        for part in parts:
            own = hashlib.sha256()
            for piece in _pieces(part, 0, size_of(part)):
                whole.update(piece)
                if isinstance(part, FilePart):
                    own.update(piece)
            if isinstance(part, FilePart) and own.hexdigest() != part.sha256:
                raise changed(part.path)
        self.sha256 = whole.hexdigest()

    @property
    def reference(self) -> dict[str, Any]:
        return {"sha256": self.sha256, "size": self.size}

    @functools.cached_property
    def chunk_list(self) -> bytearray:
        """Only the upload of a large object that the grid lacks needs it. The grid notices if a file has changed since `sha256`."""
        listed = bytearray(b"corpgrid.chunks.v1\n")
        uncut = bytearray()

        def cut(to_end: bool) -> None:
            while len(uncut) >= (1 if to_end else _MAX_CHUNK_BYTES):
                size = _first_chunk_size(uncut)
                listed.extend(struct.pack("<I", size) + hashlib.sha256(memoryview(uncut)[:size]).digest())
                del uncut[:size]

        for part in self._parts:
            is_large = size_of(part) >= CHUNK_BYTES
            cut(is_large)
            for piece in _pieces(part, 0, size_of(part)):
                uncut += piece
                cut(False)
            cut(is_large)
        cut(True)
        return listed

    def read(self, start: int, end: int) -> bytes | memoryview:
        if len(self._parts) == 1 and not isinstance(self._parts[0], FilePart):
            return memoryview(self._parts[0])[start:end]
        pieces: list[bytes | memoryview] = []
        offset = 0
        for part in self._parts:
            first, last = max(start - offset, 0), min(end - offset, size_of(part))
            if first < last:
                pieces += _pieces(part, first, last)
            offset += size_of(part)
        return b"".join(pieces)


class ChunkedUpload:
    """`send` makes one request, and returns its parsed response. Call `step` until it returns True, also after `send` has failed."""

    def __init__(self, url: str, content: Content, send: Callable[[str, str, bytes | memoryview | None], State]) -> None:
        self._url, self._content, self._send = url, content, send
        self._known: State = {"state": "unknown"}
        self._wanted = self._fruitless = self._steps = 0
        self._was_listed = "chunk_list" in vars(content)

    def step(self) -> bool:
        known, self._steps = self._known, self._steps + 1
        of_session = f"{self._url}&session={quote(known.get('session', ''))}"
        if known["state"] == "unknown":
            known = self._send("POST", self._url, memoryview(self._content.chunk_list))
        elif known["state"] == "working":
            known = self._send("GET", of_session, None)
        else:
            part = self._content.read(known["start"], min(known["end"], known["start"] + _PART_BYTES))
            # If this request fails, only the grid knows how much of it has arrived.
            self._known = {**known, "state": "working"}
            known = self._send("PUT", f"{of_session}&offset={known['start']}", part)
        self._known = known
        if known["state"] in ("wants", "unknown"):
            start = known.get("start", self._wanted)
            self._wanted, self._fruitless = start, 0 if start > self._wanted else self._fruitless + 1
        if self._fruitless > _MAX_FRUITLESS:
            fix = "try again; if it fails again, check the coordinator's log, and that no proxy limits the size of requests"
            raise grid_error("INTERNAL", f"the upload does not get past byte {self._wanted:,}", fix=fix)
        return bool(known["state"] == "stored")

    @property
    def may_have_expired(self) -> bool:
        """During earlier steps, or while the chunks were hashed."""
        return (self._steps > 1 or not self._was_listed) and self._known["state"] == "unknown"
