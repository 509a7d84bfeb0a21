"""Small objects in one request or response (runtime/chunks/object-batch.ts)."""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Callable, Iterable
from typing import TypeVar

from ._chunks import Content

T = TypeVar("T")

MAX_BATCH_BYTES = 4 * 2**20
_MAX_OBJECTS = 256
HEAD = struct.Struct("<32sI")


def cut_into_batches(items: Iterable[T], size_of: Callable[[T], int]) -> list[list[T]]:
    """It keeps the order. An item above `MAX_BATCH_BYTES` is alone."""
    batches: list[list[T]] = []
    room = 0
    for item in items:
        if not batches or size_of(item) > room or len(batches[-1]) == _MAX_OBJECTS:
            batches.append([])
            room = MAX_BATCH_BYTES
        batches[-1].append(item)
        room -= size_of(item)
    return batches


def join_batch(contents: Iterable[Content]) -> bytes:
    return b"".join(piece for each in contents for piece in (HEAD.pack(bytes.fromhex(each.sha256), each.size), each.read(0, each.size)))


def split_batch(batch: bytes) -> dict[str, bytes]:
    """The objects by the SHA-256 that they really have, so that a damaged one is not found."""
    objects: dict[str, bytes] = {}
    at = 0
    while (start := at + HEAD.size) <= len(batch):
        at = start + HEAD.unpack_from(batch, at)[1]
        data = batch[start:at]
        objects[hashlib.sha256(data).hexdigest()] = data
    return objects
