"""On both sides of each count and size, a file is handled alike or a message says otherwise. See also slow/test_file_sizes.py."""

import os
from pathlib import Path

import pytest
from test_files import deliver
from test_worker_files import APPEND, Project

from corpgrid._environment import own_code
from corpgrid._files.inputs import Inputs
from corpgrid._files.project import smallest
from corpgrid._workflow import _CHANGED_BYTES, _MENTIONED_BYTES, _SHARED_BYTES

pytestmark = pytest.mark.parametrize("excess", [0, 1])


def test_empty_folders(tmp_path: Path, excess: int, recwarn: pytest.WarningsRecorder) -> None:
    for n in range(998 + excess):
        (tmp_path / f"out/{n}").mkdir(parents=True)
    (tmp_path / "out/0/deep").mkdir()
    assert "out/0/deep" in Inputs(tmp_path, ["out"], ()).place({})[0].folders
    assert not recwarn
    assert "out/0/deep" in Inputs(tmp_path, [], ("out",)).place({})[0].folders or excess
    assert len(recwarn) == excess


def test_an_existing_output(tmp_path: Path, excess: int) -> None:
    (log := tmp_path / "log").touch()
    os.truncate(log, 64 * 2**20 + excess)
    assert Inputs(tmp_path, [], ("log",)).find() == ([] if excess else [log])
    if excess:
        assert "without the present content" in str(Project(tmp_path, "log").run(APPEND))


def test_searches_that_find_nothing(tmp_path: Path, excess: int) -> None:
    (tmp_path / "data").touch()
    with pytest.warns(Warning, match="over 1000 searches" if excess else "found no dat"):
        Project(tmp_path).run(f"[glob.glob(str(name)) for name in [*range({999 + excess}), 'dat*']]")


def test_files_that_stay_on_the_worker(tmp_path: Path, excess: int) -> None:
    with pytest.warns(Warning, match=r'outputs=\["\*\.txt"\]'):
        Project(tmp_path).run(f"[pathlib.Path(str(n) + '.txt').touch() for n in range({20 + excess})]")


def test_the_last_warning_says_that_it_is_the_last(tmp_path: Path, excess: int, recwarn: pytest.WarningsRecorder) -> None:
    deliver(tmp_path, [], ({}, [f"file{n}" for n in range(9 + excess)], []))
    assert ("Further warnings" in str(recwarn.pop().message)) == bool(excess)


def test_the_depth_and_length_of_an_output(tmp_path: Path, excess: int) -> None:
    for name in ("d/" * (63 + excess) + "f", ("n" * 199 + "/") * 10 + "f" * (48 + excess)):
        error = deliver(tmp_path, [""], ({name: b""}, [], []))
        assert ((tmp_path / name).exists(), "cannot be used" in str(error)) == (not excess, bool(excess))


@pytest.mark.parametrize(
    ("name", "count", "size"),
    [("m{}.py", 3, 0), ("{}.csv", 3, 0), ("{}.csv", 2, 50), ("{}.pem", 30, 0)],
    ids=["modules", "count", "size", "scan"],
)
def test_the_files_of_an_own_package(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, excess: int, name: str, count: int, size: int
) -> None:
    monkeypatch.setattr(own_code, "MAX_UNIMPORTED_FILES", 3)
    monkeypatch.setattr(own_code, "MAX_DATA_BYTES", 100)
    for n in range(count + excess):
        (tmp_path / name.format(n)).write_text(" " * size)
    code = own_code.OwnCode([])
    code._folders["app"] = tmp_path
    code.add_unimported()
    assert len(code.problems) == excess
    assert excess or len(code.files) == (0 if name.endswith(".pem") else count)


@pytest.mark.parametrize("limit", [_CHANGED_BYTES, _SHARED_BYTES, _MENTIONED_BYTES])
def test_the_undeclared_files_of_a_workflow(excess: int, limit: int) -> None:
    assert list(smallest({"large": (limit - 1024 + excess, 0, 0), "empty": (0, 0, 0)}, limit)) == ["empty", "large"][: 2 - excess]
