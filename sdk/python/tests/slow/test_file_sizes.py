"""Calls see the files of `files=` as a local call does, on both sides of each count and size at which their handling changes."""

import os
import uuid
import zlib
from pathlib import Path
from typing import Any

import pytest

import corpgrid
from corpgrid import _bundles, _file_set

MIB = 2**20


def executor(**more: Any) -> corpgrid.Executor:
    return corpgrid.Executor(1, cpus=0.2, pip="packaging", progress=False, files=["data"], **more)


def compare(sizes: list[int], **more: Any) -> None:
    def look() -> list[tuple[str, bool, bool, int, int]]:
        return [
            (file.name, file.is_symlink(), os.access(file, os.W_OK), round(file.stat().st_mtime * 1000), zlib.crc32(file.read_bytes()))
            for file in sorted(Path("data").iterdir())
        ]

    for n, size in enumerate(sizes):
        (file := Path("data", str(n))).write_text(str(n))
        os.truncate(file, size)
        os.utime(file, (1e9, 1e9 + n / 4))
    with executor(**more) as pool:
        assert pool.submit(look).result() == look()


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "data").mkdir()
    monkeypatch.chdir(tmp_path)


SIZES = {
    "one request": [0, 5],
    "chunks": [MIB - 1, MIB, MIB + 1],
    "parts, and files that are not held": [16 * MIB + 1] * 2,
    "many and large": [5] * 400 + [257 * MIB],
    "two bundles": [5] * (_bundles._MAX_ENTRIES + 1),
}


@pytest.mark.parametrize("name", SIZES)
def test_files_are_as_on_the_client(name: str) -> None:
    compare(SIZES[name])


def test_leased_calls_see_the_times() -> None:
    compare([5, 6], durable=False)


def test_the_worker_sets_the_times_that_the_spec_has_no_room_for(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_file_set, "_MAX_TIMES_BYTES", 100)
    compare([5] * 20)


def test_the_agent_sets_the_times_so_that_no_worker_copies_a_file() -> None:
    Path("data/a").touch()
    os.utime("data/a", ns=(10**18, 10**18 + 500))
    with executor() as pool:
        # The agent sets whole microseconds, and the worker would set nanoseconds.
        assert pool.submit(lambda: os.stat("data/a").st_mtime_ns).result() == 10**18


def test_a_file_that_is_written_again_does_not_change_a_detached_map() -> None:
    name = str(uuid.uuid4())
    for _ in range(2):
        Path("data/a").write_text("abc")
        with executor() as pool:
            pool.map(os.path.getsize, ["data/a"], detach=name)
            assert list(pool.collect(name)) == [3]
