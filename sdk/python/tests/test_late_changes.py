"""A call gets what the program has changed before it, or the program is warned, however long the client needs to look for changes."""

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
from corpgrid._worker.portable_digest import PortableDigests

pytestmark = [pytest.mark.timeout(120), pytest.mark.filterwarnings("error::corpgrid.NotReproducibleWarning")]
SOURCE = """
import numpy
ARRAY, SMALL = numpy.zeros(10), {"rate": 0, "array": numpy.zeros(1)}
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


CHANGES = [("late.ARRAY[0] = 1", r"late\.ARRAY", (1, 0, "old")), ("Path('data.txt').write_text('newer')", r"data\.txt", (0, 0, "newer"))]


@pytest.mark.parametrize(("statement", "name", "expected"), CHANGES)
def test_a_change_that_a_call_has_missed_causes_a_warning(
    late: Any, monkeypatch: pytest.MonkeyPatch, statement: str, name: str, expected: object
) -> None:
    monkeypatch.setattr(Session, "_is_due", lambda *_: False)
    with pytest.warns(corpgrid.NotReproducibleWarning, match=f"{name} changed while"), corpgrid.Executor(1, files=["data.txt"]) as executor:  # noqa: PT031
        executor.submit(late.look).result()
        exec(statement)
        assert executor.submit(late.look).result() != expected


@pytest.mark.parametrize(("statement", "name", "expected"), CHANGES)
def test_a_change_after_all_results_arrives_without_a_warning(
    late: Any, monkeypatch: pytest.MonkeyPatch, statement: str, name: str, expected: object
) -> None:
    monkeypatch.setattr(Session, "_is_due", lambda *_: False)
    with corpgrid.Executor(1, files=["data.txt"]) as executor:
        gate = Future[int]()
        futures = [executor.submit(lambda _: late.look(), gate) for _ in range(20)]
        gate.set_result(0)
        assert [each.result() for each in futures] == 20 * [(0, 0, "old")]
        exec(statement)
        assert list(executor.map(lambda _: late.look(), [1])) == [expected]


def test_a_change_in_a_small_container_arrives_at_once(late: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Session, "_is_due", lambda *_: False)
    with corpgrid.Executor(1, files=["data.txt"]) as executor:
        for rate in range(3):
            late.SMALL["rate"] = rate
            assert executor.submit(late.look).result() == (0, rate, "old")


def test_a_change_at_the_end_of_a_large_array_is_found() -> None:
    array = np.zeros(LARGE, "u1")
    before, digest = Fingerprint(array), PortableDigests(__file__).of(array)
    assert before.matches(Fingerprint(array))
    array[-1] = 1
    assert not before.matches(Fingerprint(array))
    assert PortableDigests(__file__).of(array) != digest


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
