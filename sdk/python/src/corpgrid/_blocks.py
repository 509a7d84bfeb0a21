"""The compression of objects in transit (runtime/net/deflate-blocks.ts), and the rule for its use (runtime/net/link-speed.ts)."""

from __future__ import annotations

import zlib
from http.client import HTTPException, IncompleteRead
from typing import IO

ENCODING_HEADER = "x-corpgrid-encoding"
IS_IN_BLOCKS = {ENCODING_HEADER: "deflate-blocks"}
ACCEPTS_BLOCKS = {"x-corpgrid-accept": "deflate-blocks"}
BLOCK_BYTES = 256 * 2**10
_HEAD_BYTES = 4
_SAMPLE_BYTES = 4096
_MAX_SAMPLE_RATIO = 0.9
_MIN_COMPRESSED_BYTES = 16 * 2**10
_MIN_TIMED_BYTES = 64 * 2**10
"""The time of a shorter transfer is mostly latency."""
_FAST_BYTES_PER_SECOND = 12.5e6
_SLOW_TRANSFERS = 2
"""One slow transfer may be due to a busy disk."""


class LinkSpeed:
    """One direction of a link, which counts as slow until a transfer has been fast."""

    def __init__(self) -> None:
        self._slow_transfers = _SLOW_TRANSFERS

    def is_slow_for(self, size: int) -> bool:
        return size >= _MIN_COMPRESSED_BYTES and self._slow_transfers >= _SLOW_TRANSFERS

    def record(self, wire_bytes: int, seconds: float) -> None:
        if wire_bytes >= _MIN_TIMED_BYTES:
            self._slow_transfers = 0 if wire_bytes >= seconds * _FAST_BYTES_PER_SECOND else self._slow_transfers + 1


def _deflated(data: memoryview) -> bytes:
    deflater = zlib.compressobj(1, wbits=-zlib.MAX_WBITS)
    return deflater.compress(data) + deflater.flush()


def to_blocks(data: bytes | memoryview) -> bytes | None:
    """None if the data does not shrink."""
    pieces: list[bytes | memoryview] = []
    for at in range(0, len(data), BLOCK_BYTES):
        block = memoryview(data)[at : at + BLOCK_BYTES]
        sample = block[len(block) // 2 :][:_SAMPLE_BYTES]
        deflated = _deflated(block) if len(_deflated(sample)) <= _MAX_SAMPLE_RATIO * len(sample) else block
        shortest = deflated if len(deflated) < len(block) else block
        pieces += (2 * len(shortest) + (shortest is not block)).to_bytes(_HEAD_BYTES, "little"), shortest
    return b"".join(pieces) if sum(map(len, pieces)) < len(data) else None


def copy_blocks(source: IO[bytes], target: IO[bytes], max_size: int) -> int:
    """Inflates `source`, and returns its length. Raises HTTPException if it is malformed, or `target` would grow beyond `max_size`."""
    wire_bytes = 0
    while head := source.read(_HEAD_BYTES):
        length, is_deflated = divmod(int.from_bytes(head, "little"), 2)
        limit = min(BLOCK_BYTES, max_size - target.tell())
        if not 0 < length <= limit:
            raise HTTPException(f"a block of the response has {length} bytes instead of 1 to {limit}")
        if len(block := source.read(length)) < length:
            raise IncompleteRead(block)
        target.write(_inflated(block, limit) if is_deflated else block)
        wire_bytes += _HEAD_BYTES + length
    return wire_bytes


def _inflated(block: bytes, limit: int) -> bytes:
    inflater = zlib.decompressobj(-zlib.MAX_WBITS)
    try:
        data = inflater.decompress(block, limit)
    except zlib.error as error:
        raise HTTPException(f"a block of the response is malformed: {error}") from error
    if not inflater.eof:
        raise HTTPException(f"a block of the response does not end within {limit} bytes")
    return data
