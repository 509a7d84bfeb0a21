"""The second run with `files=`, against the grid of CORPGRID_URL."""

import mmap
import os
import random
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from corpgrid import Executor, _bundles, _scan_cache
from corpgrid._connection import Connection
from corpgrid._file_set import upload_file_set


@pytest.fixture
def tmp_path() -> Iterator[Path]:
    """/tmp may be a tmpfs, whose files the client always reads."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        yield Path(folder)


def test_an_edit_that_keeps_size_and_mtime_arrives_and_only_its_part_is_read(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("CORPGRID_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.setattr(_scan_cache, "_SETTLED_NS", 0)
    Path("data").mkdir()
    for n in range(100):
        Path(f"data/{n}").write_bytes(random.Random(n).randbytes(100_000))
    read: list[str] = []
    folder = "data"

    def upload(grid: Connection, files: dict[str, Path], links: dict[str, str]) -> object:
        read.extend(files)
        return upload_file_set(grid, files, links)

    monkeypatch.setattr(_bundles, "upload_file_set", upload)

    def describe() -> dict[str, tuple[bytes, int]]:
        return {file.name: (file.read_bytes()[:8], file.stat().st_nlink) for file in Path(folder).iterdir()}

    def files_read(executor: Executor) -> int:
        assert list(executor.map(lambda _: describe(), [0])) == [describe()]
        count = len(read)
        read.clear()
        return count

    with Executor(files=["data"]) as executor:
        assert files_read(executor) == 100
        before = os.stat("data/7")
        Path("data/7").write_bytes(bytes(100_000))
        os.utime("data/7", ns=(before.st_atime_ns, before.st_mtime_ns))
        assert 0 < files_read(executor) <= 10
    os.rename("data/50", "data/renamed")
    with Executor(files=["data"]) as executor:
        assert 0 < files_read(executor) <= 30
    with Executor(files=["data"]) as executor:
        assert files_read(executor) == 0
    os.rename("data", "moved")
    folder = "moved"
    with Executor(files=["moved"]) as executor:
        assert files_read(executor) == 0


def test_a_write_through_an_open_mapping_arrives(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("CORPGRID_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.setattr(_scan_cache, "_SETTLED_NS", 0)
    Path("array").write_bytes(bytes(2**21))
    with open("array", "r+b") as file, mmap.mmap(file.fileno(), 0) as array:
        for value in 1, 2:
            array[0] = value
            with Executor(files=["array"]) as executor:
                assert executor.submit(lambda: Path("array").read_bytes()[0]).result() == value


def test_a_detached_map_whose_files_travel_in_parts_is_found_again(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    for name in "ab":
        Path(name).write_bytes(random.Random(name).randbytes(2**20))

    def run() -> list[bytes]:
        with Executor(files=["a", "b"]) as executor:
            return list(executor.map(os.urandom, [8], detach=tmp_path.name))

    first = run()
    assert run() == first
