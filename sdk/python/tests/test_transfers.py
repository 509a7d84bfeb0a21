"""Compressed bodies and batches. tests/slow/test_real_connection.py exchanges them with a coordinator."""

import random
import zlib
from http.client import HTTPException
from io import BytesIO

import pytest

from corpgrid._blocks import BLOCK_BYTES, LinkSpeed, copy_blocks, to_blocks
from corpgrid._chunks import Content
from corpgrid._object_batch import MAX_BATCH_BYTES, cut_into_batches, join_batch, split_batch

NOISE = random.Random(0).randbytes(BLOCK_BYTES)


def deflated_block(data: bytes) -> bytes:
    body = zlib.compress(data)[2:-4]
    return (2 * len(body) + 1).to_bytes(4, "little") + body


@pytest.mark.parametrize("size", [BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 1])
def test_only_the_blocks_that_shrink_are_compressed(size: int) -> None:
    data, received = NOISE + bytes(size), BytesIO()
    blocks = to_blocks(data)
    assert blocks is not None
    assert NOISE in blocks
    assert copy_blocks(BytesIO(blocks), received, len(data)) == len(blocks) < len(NOISE) + 2000
    assert received.getvalue() == data
    assert to_blocks(NOISE[:size]) is None


@pytest.mark.parametrize(
    "body",
    [deflated_block(bytes(1001)), 2 * deflated_block(bytes(1000)), deflated_block(bytes(99))[:-1], b"\x03\0\0\0\xff", b"\x02", bytes(4)],
    ids=["too large", "one too many", "cut", "not deflate", "cut head", "empty"],
)
def test_a_malformed_body_is_refused_within_the_declared_size(body: bytes) -> None:
    received = BytesIO()
    with pytest.raises(HTTPException):
        copy_blocks(BytesIO(body), received, 1000)
    assert received.tell() <= 1000


def test_a_fast_link_becomes_slow_after_two_slow_transfers() -> None:
    link = LinkSpeed()
    assert link.is_slow_for(10**6)
    for size, seconds, is_slow in ((10**6, 0.01, False), (10**6, 1, False), (100, 1, False), (10**6, 1, True)):
        link.record(size, seconds)
        assert link.is_slow_for(10**6) == is_slow


def test_batches_keep_to_their_limits() -> None:
    most = MAX_BATCH_BYTES
    assert cut_into_batches([most - 1, 1, 1, most + 1, 0], int) == [[most - 1, 1], [1], [most + 1], [0]]
    assert list(map(len, cut_into_batches([1] * 257, int))) == [256, 1]


def test_a_damaged_or_cut_object_of_a_batch_is_not_found() -> None:
    contents = [Content([data]) for data in (b"first", b"", b"third", b"fourth")]
    found = split_batch(join_batch(contents).replace(b"first", b"FIRST")[:-1])
    assert [found.get(each.sha256) for each in contents] == [None, b"", b"third", None]
