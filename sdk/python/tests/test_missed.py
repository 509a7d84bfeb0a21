"""What the client says about a record, which may be forged."""

import os
import time
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from corpgrid import FileWarning
from corpgrid._console import notice
from corpgrid._files import local_disk, record
from corpgrid._files.inputs import Inputs
from corpgrid._files.missed import MissedFiles
from corpgrid._files.outputs import Outputs
from corpgrid._options import Options
from corpgrid._worker.scan import scan


class Project:
    def __init__(self, top: Path, *names: str) -> None:
        notice.cache_clear()
        self.folder = top / "project"
        self.folder.mkdir()
        for name in names:
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).touch()
        options = Options(cwd=self.folder)
        self.outputs = Outputs(Mock(), options)
        self.record: dict[str, Any] = {"observations": [], "unwatched": 0, "watchSeconds": 0, "seconds": 1}
        self.missed = MissedFiles(lambda: self.record, Inputs(self.folder, (), ()).origin, self.outputs, options)

    def observe(self, error: BaseException | None = None, **subjects: list[str]) -> None:
        for kind, names in subjects.items():
            self.record["observations"] += [{"kind": kind, "subject": name, "detail": "", "failed": False} for name in names]
        self.missed.delivered(error)
        self.missed.check(is_last=True)


def texts(caught: pytest.WarningsRecorder) -> list[str]:
    return [str(each.message) for each in caught if each.category is FileWarning]


def test_each_existing_file_is_reported_once(tmp_path: Path, recwarn: pytest.WarningsRecorder) -> None:
    project = Project(tmp_path, "a.txt", "b.csv", "c.db", "__pycache__/m.pyc")
    for search in ("a.txt", "*.csv"):
        project.outputs._warn_search(search)
    for _ in range(2):
        project.observe(missing=["a.txt", "b.csv", "c.db", "nowhere", "__pycache__/m.pyc", "/etc/passwd", "."])
    project.outputs._warn_search("c.db")
    assert texts(recwarn)[2:] == ['a call found no c.db on its worker. To send your files, add Executor(files=["c.db"]).']


def test_a_file_is_missed_although_another_was_sent_from_above_the_project(tmp_path: Path, recwarn: pytest.WarningsRecorder) -> None:
    project = Project(tmp_path, "a.txt", "../rates.txt", ".mypy_cache/b")
    inputs = Inputs(project.folder, ["../rates.txt"], ())
    inputs.place({})
    project.missed = MissedFiles(lambda: project.record, inputs.origin, project.outputs, Options(cwd=project.folder))
    cwd = f"{record.MIRROR}/project"
    project.observe(made=[cwd], missing=[f"{cwd}/a.txt", f"{cwd}/.mypy_cache/b"])
    assert [text.partition("files=")[2] for text in texts(recwarn)] == ['["a.txt"]).']


@pytest.mark.skipif(os.name != "posix", reason="only there do absolute paths count")
def test_a_library_of_the_loaders_cache_is_not_missed(
    tmp_path: Path, recwarn: pytest.WarningsRecorder, monkeypatch: pytest.MonkeyPatch
) -> None:
    project = Project(tmp_path, "../lib/libgcc.so.1", "../lib/libown.so.1")
    cache = tmp_path / "ld.so.cache"
    cache.write_text(f"\0{tmp_path}/lib/libgcc.so.1\0")
    monkeypatch.setattr(record, "_LOADER_CACHE", cache)
    project.observe(missing=[f"{tmp_path}/lib/libgcc.so.1", f"{tmp_path}/lib/libown.so.1"])
    assert [text.partition(" on its worker")[0] for text in texts(recwarn)] == ["a call found no ../lib/libown.so.1"]


def test_delivered_and_later_files_are_not_missed(tmp_path: Path, recwarn: pytest.WarningsRecorder) -> None:
    project = Project(tmp_path, "out/1.txt", "later.txt")
    project.outputs.written[project.folder / "out/1.txt"] = b""
    project.observe(missing=["out", "out/1.txt"])
    project.missed.sent_at = 0
    project.observe(missing=["later.txt"])
    assert texts(recwarn) == []


def test_a_listing_warns_only_of_companions(tmp_path: Path, recwarn: pytest.WarningsRecorder, capsys: pytest.CaptureFixture[str]) -> None:
    Project(tmp_path, "map/a.png", "map/a.pgw", "map/b.png").observe(listed=["map"], present=["map/a.png"])
    assert [text.partition("files=")[2] for text in texts(recwarn)] == ['["map/a.pgw"]).']
    assert "without map/b.png" in capsys.readouterr().err


@pytest.mark.parametrize("subject", [".env", ".env.production", ".netrc", "server.key", "/.profile", "/.ssh/config", "link"])
def test_a_private_file_is_never_recommended(tmp_path: Path, subject: str, recwarn: pytest.WarningsRecorder) -> None:
    project = Project(tmp_path, ".env", ".env.production", ".netrc", "server.key", "../.profile", "../.ssh/config")
    (project.folder / "link").symlink_to("../.profile")
    project.observe(missing=[subject])
    [text] = texts(recwarn)
    assert "files=" not in text


def test_a_network_drive_is_not_looked_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, recwarn: pytest.WarningsRecorder) -> None:
    monkeypatch.setattr(local_disk, "_mounts", lambda: {"/": True, str(tmp_path / "share"): False})
    project = Project(tmp_path, "../share/a")
    (project.folder / "link").symlink_to("../share")
    (project.folder / "loop").symlink_to("loop")
    looked_up = Mock(wraps=os.path.lexists)
    monkeypatch.setattr(os.path, "lexists", looked_up)
    project.observe(missing=["/share/a", "link/a", "loop", "../share/a", f"{tmp_path}/share/a", f"/{tmp_path}/share/a"], listed=["link"])
    assert not any(call.args[0].is_relative_to(tmp_path / "share") for call in looked_up.call_args_list)
    assert texts(recwarn) == []


@pytest.mark.filterwarnings("error")
def test_a_record_raises_nothing_and_its_texts_are_escaped(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    project = Project(tmp_path, "a\x1b[8m\n")
    project.observe(refused=["ptrace\x1b[2J"], denied=["/opt/x"])
    assert capsys.readouterr().err == ""
    project.record.update(unwatched=1, watchSeconds=0.5)
    project.observe(PermissionError(), missing=["a\x1b[8m\n", "x" * 1000], incomplete=["bound", "hidden"])
    expected = ["ptrace", "/opt/x", "not watched", "too many paths", "could not be watched", "warning: a call found no", "watch=False"]
    for line, part in zip(capsys.readouterr().err.splitlines(), expected, strict=True):
        assert part in line
        assert line.isprintable()


def test_the_scan_of_a_worker_agrees_with_lstat(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("text")
    (tmp_path / "link").symlink_to("nowhere")
    assert dict(scan(str(tmp_path))) == {str(each): (each.lstat().st_mtime_ns, each.lstat().st_size) for each in tmp_path.iterdir()}


def test_the_time_zone_is_named_if_it_differs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    project = Project(tmp_path)
    monkeypatch.setenv("TZ", "Europe/Berlin")
    for offset, count in ((0, 0), (-3600, 1)):
        for name in ("timezone", "altzone"):
            monkeypatch.setattr(time, name, offset)
        project.observe(timeZone=[""])
        assert capsys.readouterr().err.count('Executor(env={"TZ": "Europe/Berlin"})') == count


@pytest.mark.parametrize(("code", "is_repeated"), [("import json", False), ("import datetime", True)])
def test_the_time_zone_is_named_again_only_if_the_code_may_use_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: str, is_repeated: bool
) -> None:
    monkeypatch.setenv("CORPGRID_CACHE_DIR", str(tmp_path))
    monkeypatch.setattr(time, "timezone", -3600)
    monkeypatch.setattr(record, "main_sources", lambda: [code])
    monkeypatch.setattr(record, "loaded_sources", dict)
    started = {"observations": [{"kind": "timeZone", "detail": "start"}]}
    assert [record.time_zone_note(started) is not None for _ in range(2)] == [True, is_repeated]
