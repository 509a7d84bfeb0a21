"""A call gets what the program has changed before it, however long the client needs to look for changes."""

import importlib
import os
import sys
from collections.abc import Iterator
from concurrent.futures import Future
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from local_grid import LocalGrid

import corpgrid
from corpgrid._preparation import Session
from corpgrid._program.fingerprint import Fingerprint

pytestmark = [pytest.mark.timeout(120), pytest.mark.filterwarnings("error::UserWarning")]
SOURCE = """
import numpy
ARRAY, SMALL = numpy.zeros(2**18), {"rate": 0, "array": numpy.zeros(1)}
def look():
    return int(ARRAY[0]), SMALL["rate"], open("data.txt").read()
"""
LARGE = 2**28 + 8


@pytest.fixture
def late(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    (tmp_path / "late.py").write_text(SOURCE)
    (tmp_path / "data.txt").write_text("old")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    for patch in LocalGrid(1, {"late.py": tmp_path / "late.py"}).patches():
        monkeypatch.setattr(*patch)
    yield importlib.import_module("late")
    del sys.modules["late"]


def test_a_change_between_calls_arrives(late: Any) -> None:
    with corpgrid.Executor(1, files=["data.txt"]) as executor:
        assert executor.submit(late.look).result() == (0, 0, "old")
        Path("data.txt").write_text("newer")
        assert executor.submit(late.look).result() == (0, 0, "newer")


def test_a_change_in_a_container_or_a_large_array_arrives_while_calls_wait(late: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Session, "_is_due", lambda *_: False)
    with corpgrid.Executor(1, files=["data.txt"]) as executor:
        gate, futures = Future[int](), []
        for late.ARRAY[0], late.SMALL["rate"] in ((0, 0), (1, 0), (0, 0), (1, 2)):
            futures.append(executor.submit(lambda _: late.look()[:2], gate))
        gate.set_result(0)
        assert [each.result() for each in futures] == [(0, 0), (1, 0), (0, 0), (1, 2)]


def test_a_change_at_the_end_of_a_large_array_is_found() -> None:
    array = np.zeros(LARGE, "u1")
    before = Fingerprint(array)
    assert before.matches(Fingerprint(array))
    array[-1] = 1
    assert not before.matches(Fingerprint(array))


@pytest.mark.parametrize("size", [4096, 4097])
@pytest.mark.parametrize("mode", ["r", "r+", "w+", "c"])
def test_a_change_of_a_mapped_file_is_found(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, size: int, mode: Any) -> None:
    monkeypatch.setattr("corpgrid._worker.module_values._MAX_READ_BYTES", 4096)
    (tmp_path / "array").write_bytes(bytes(size))
    os.utime(tmp_path / "array", (1, 1))
    array = np.asarray(np.memmap(tmp_path / "array", "u1", mode, shape=size))
    before = Fingerprint(array)
    assert before.matches(Fingerprint(array))
    if mode == "r":
        (tmp_path / "array").write_bytes(b"x" * size)
    else:
        array[-1] = 1
    assert not before.matches(Fingerprint(array))
