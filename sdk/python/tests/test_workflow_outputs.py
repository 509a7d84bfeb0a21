import io
import tarfile
from pathlib import Path

import pytest
from local_grid import LocalGrid

from corpgrid._environment import Environment
from corpgrid._workflow import Command, Workflow, _extract


def unpack(folder: Path, name: str, kind: bytes = tarfile.REGTYPE) -> None:
    member = tarfile.TarInfo(name)
    member.type, member.mode, member.size = kind, 0o4777, 2 if kind == tarfile.REGTYPE else 0
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        archive.addfile(member, io.BytesIO(b"ok"))
    packed.seek(0)
    with tarfile.open(fileobj=packed) as archive:
        _extract(archive, archive.getmembers()[0], folder.resolve())


def test_an_output_keeps_its_content_and_safe_permissions_but_not_its_time(tmp_path: Path) -> None:
    unpack(tmp_path, "a/b.sh")
    unpack(tmp_path, "empty", tarfile.DIRTYPE)
    made = tmp_path / "a/b.sh"
    assert (made.read_text(), made.stat().st_mode & 0o7777) == ("ok", 0o755)
    assert made.stat().st_mtime > 0
    assert (tmp_path / "empty").is_dir()


@pytest.mark.parametrize(("name", "kind"), [("../x", tarfile.REGTYPE), ("{}/x", tarfile.REGTYPE), ("x", tarfile.SYMTYPE)])
def test_a_link_or_a_path_outside_the_folder_is_refused(tmp_path: Path, name: str, kind: bytes) -> None:
    with pytest.raises(ValueError, match="is no file or folder"):
        unpack(tmp_path / "work", name.format(tmp_path), kind)
    assert list(tmp_path.iterdir()) == []


def test_a_rule_does_not_start_with_a_part_of_an_own_package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("corpgrid._workflow.Connection", LocalGrid)
    monkeypatch.setattr("corpgrid._workflow.describe", lambda *_, **__: Environment({}, {}, {}, incomplete=["app"]))
    with pytest.raises(ValueError, match="your package app has over 2,000 files or 32 MiB of data"):
        Workflow(["."], [], [], print).start(Command("The rule a", "true", [], [], set(), {}), ([], []), [])
