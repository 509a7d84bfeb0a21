"""Where the client cuts an object, within the limits of runtime/chunks/chunk-list.ts."""

import hashlib
import random
import struct
import tracemalloc
from collections.abc import Callable
from pathlib import Path

import numpy as np
import pytest

from corpgrid._chunks import Content, Part, file_part

MIB = 2**20
SIZE = 16 * MIB
KINDS: dict[str, Callable[[np.random.Generator], bytes]] = {
    "random": lambda rng: rng.bytes(SIZE),
    "csv": lambda rng: b"".join(b"%d,2026-01-01,sensor,%d.5,accepted\n" % row for row in enumerate(rng.integers(99, size=SIZE // 40))),
    "float64": lambda rng: rng.normal(size=SIZE // 8).tobytes(),
    "float32": lambda rng: rng.random(SIZE // 4, np.float32).tobytes(),
    "whole floats": lambda rng: rng.integers(100, size=SIZE // 8).astype(float).tobytes(),
    "ascending floats": lambda _: np.arange(SIZE // 8, dtype=float).tobytes(),
}


def chunks_of(*parts: Part) -> list[tuple[int, bytes]]:
    content, at = Content(parts), 0
    chunks = list(struct.iter_unpack("<I32s", content.chunk_list.removeprefix(b"corpgrid.chunks.v1\n")))
    for size, digest in chunks:
        assert 0 < size <= 8 * MIB
        assert hashlib.sha256(content.read(at, at + size)).digest() == digest
        at += size
    assert at == content.size
    assert len(chunks) <= 4 * at / MIB + 1
    return chunks


@pytest.mark.parametrize("kind", KINDS)
def test_an_insertion_or_a_deletion_changes_only_the_chunks_near_it(kind: str) -> None:
    data = KINDS[kind](np.random.default_rng(0))
    known = set(chunks_of(data))
    for inserted, deleted, most in ((b"new", 0, 3 * MIB), (b"", 4000, 3 * MIB), (data[-300_000:], 0, 8 * MIB)):
        edited = chunks_of(data[:MIB] + inserted + data[MIB + deleted :])
        assert 0 < sum(size for size, _ in set(edited) - known) <= most


def test_a_new_small_file_moves_no_later_cut() -> None:
    files = [random.Random(n).randbytes(50_000) for n in range(200)]
    assert len(set(chunks_of(b"new", *files)) - set(chunks_of(*files))) == 1


def test_uniform_data_and_alternating_sizes_stay_within_the_limits() -> None:
    assert [size for size, _ in chunks_of(b"\xff" * 5 * MIB)] == [2 * MIB, 2 * MIB, MIB]
    assert len(chunks_of(*[b"a", random.Random(0).randbytes(MIB), b""] * 4)) >= 8


def test_a_file_is_cut_like_its_bytes_without_being_held(tmp_path: Path) -> None:
    (file := tmp_path / "data").write_bytes(data := random.Random(0).randbytes(32 * MIB))
    tracemalloc.start()
    try:
        content = Content([file_part(file)])
        assert tracemalloc.get_traced_memory()[1] < 12 * MIB
    finally:
        tracemalloc.stop()
    assert content.chunk_list == Content([data]).chunk_list
