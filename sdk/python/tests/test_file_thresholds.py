"""On both sides of each count and size, a file is handled alike or a message says otherwise. See also slow/test_file_sizes.py."""

import contextlib
import os
from pathlib import Path

import pytest
from test_files import deliver

from corpgrid._environment import own_code
from corpgrid._files.inputs import Inputs
from corpgrid._files.project import Listing, smallest
from corpgrid._files.record import Miss
from corpgrid._workflow import _CHANGED_BYTES, _MENTIONED_BYTES, _SHARED_BYTES, _linked_entries

pytestmark = pytest.mark.parametrize("excess", [0, 1])


@pytest.mark.parametrize(("limit", "size"), [("_MAX_FOLDERS", 3), ("_PROJECT_FILES", 2), ("_PROJECT_BYTES", 2)])
def test_a_missed_file_is_sent_from_a_project_of_any_size(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, excess: int, limit: str, size: int
) -> None:
    monkeypatch.setattr(f"corpgrid._files.inputs.{limit}", size - excess)
    for name in "ab":
        (tmp_path / name).mkdir()
        (tmp_path / name / "file").write_text("1")
    added = Inputs(tmp_path, [], None).add([Miss(tmp_path / "a/file", "relative", False)], lambda _: False)
    assert {tmp_path / "a", tmp_path / "a/file"} <= added
    assert ({tmp_path / "b", tmp_path / "b/file"} <= added) == (not excess)


def test_an_existing_output(tmp_path: Path, excess: int) -> None:
    (log := tmp_path / "log").touch()
    os.truncate(log, 64 * 2**20 + excess)
    assert Inputs(tmp_path, [], ("log",)).find() == ([] if excess else [log])
    if excess:
        assert "without the present content" in str(deliver(tmp_path, ["log"], ({"log": b"new"}, {}, ["log"], {})))


def test_the_depth_and_length_of_an_output(tmp_path: Path, excess: int) -> None:
    for name in ("d/" * (63 + excess) + "f", ("n" * 199 + "/") * 10 + "f" * (48 + excess)):
        error = deliver(tmp_path, [""], ({name: b""}, {}, [], {}))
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
    assert (len(code.problems), code.incomplete) == (excess, ["app"] * excess)
    assert excess or len(code.files) == (0 if name.endswith(".pem") else count)


@pytest.mark.parametrize("limit", [_CHANGED_BYTES, _SHARED_BYTES, _MENTIONED_BYTES])
def test_the_undeclared_files_of_a_workflow(excess: int, limit: int) -> None:
    assert list(smallest({"large": (limit - 1024 + excess, 0, 0), "empty": (0, 0, 0)}, limit)) == ["empty", "large"][: 2 - excess]


def test_the_entries_of_a_workflows_linked_folders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, excess: int) -> None:
    monkeypatch.setattr("corpgrid._workflow._MAX_LINKED", 3)
    for name in ("flow", "elsewhere", *(f"elsewhere/{n}" for n in range(2 + excess))):
        (tmp_path / name).mkdir()
    (tmp_path / "flow/link").symlink_to(tmp_path / "elsewhere")
    with pytest.raises(ValueError, match="link, the linked folders have over 3 entries") if excess else contextlib.nullcontext():
        assert len(_linked_entries(Listing([str(tmp_path / "flow")]))) == 3
