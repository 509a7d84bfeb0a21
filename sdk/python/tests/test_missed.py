"""What the client makes of a record, which may be forged."""

import math
import os
import tempfile
import time
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from corpgrid._console import notice
from corpgrid._files import local_disk, record
from corpgrid._files.inputs import Inputs
from corpgrid._files.missed import REPEAT, MissedFiles
from corpgrid._options import Options
from corpgrid._outcomes import Record
from corpgrid._worker.encode import encode
from corpgrid._worker.messages import Outcome
from corpgrid._worker.scan import scan


class Project:
    def __init__(self, top: Path, *names: str) -> None:
        notice.cache_clear()
        self.folder = top / "project"
        self.folder.mkdir()
        for name in names:
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).touch()
        self.inputs = Inputs(self.folder, (), None)
        self.add: Any = None

    def observe(self, report: object = ([], [], {}), sent_at: float = 0, **subjects: list[str]) -> Any:
        """What a call gets in place of its result."""
        observations = [(kind, name, "") for kind, names in subjects.items() for name in names]
        records = [{"shard": 0, "device": "desk", "failed": False, "observations": observations}]
        missed = MissedFiles(lambda _: records, self.inputs.origin, Options(cwd=self.folder), self.add)
        call = Record(Outcome.VALUE, 0, b"", report=bytes(encode(report, 2**20)))
        return missed.check({"shard": 0, "device": "desk"}, [call], sent_at or time.time())[0]


def test_only_existing_earlier_files_are_missed(tmp_path: Path) -> None:
    project = Project(tmp_path, "a.txt", "__pycache__/m.pyc", "cache/f/func_code.py", "cache/f/0/output.pkl")
    missing = ["a.txt", "nowhere", "__pycache__/m.pyc", "cache/f/0/output.pkl", "/etc/passwd", "."]
    assert project.observe(missing=missing).fix == 'To send your files, add Executor(files=["a.txt"]).'
    assert project.observe(sent_at=1, missing=missing) is None
    assert project.observe(([], [], {"a.txt": b""}), missing=missing) is None


def test_a_file_is_missed_although_another_was_sent_from_above_the_project(tmp_path: Path) -> None:
    project = Project(tmp_path, "a.txt", "../rates.txt", ".mypy_cache/b")
    project.inputs = Inputs(project.folder, ["../rates.txt"], ())
    project.inputs.place({})
    cwd = f"{record.MIRROR}/{tmp_path.name}/project"
    assert '["a.txt"]' in project.observe(made=[cwd], missing=[f"{cwd}/a.txt", f"{cwd}/.mypy_cache/b"]).fix


@pytest.mark.skipif(os.name != "posix", reason="only there do absolute paths count")
def test_a_library_of_the_loaders_cache_is_not_missed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    project = Project(tmp_path, "../lib/libgcc.so.1", "../lib/libown.so.1")
    cache = tmp_path / "ld.so.cache"
    cache.write_text(f"\0{tmp_path}/lib/libgcc.so.1\0")
    monkeypatch.setattr(record, "_LOADER_CACHE", cache)
    error = project.observe(missing=[f"{tmp_path}/lib/libgcc.so.1", f"{tmp_path}/lib/libown.so.1"])
    assert error.message == "A call found no ../lib/libown.so.1 on its worker."


@pytest.mark.skipif(os.name != "posix", reason="only there do absolute paths count")
@pytest.mark.parametrize("is_own", [False, True])
def test_the_random_name_of_a_temporary_folder_is_not_advised(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_own: bool) -> None:
    project = Project(tmp_path, "../temporary/random/a")
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temporary"))
    monkeypatch.setattr("corpgrid._files.missed.STARTED_AT", 0 if is_own else 2**63)
    fix = project.observe(missing=[f"{tmp_path}/temporary/random/a"]).fix
    assert ('dir="."' in fix, "files=" in fix) == (is_own, not is_own)


def test_a_listing_counts_unless_the_pattern_of_python_code_excludes_the_other_files(tmp_path: Path) -> None:
    project = Project(tmp_path, "map/a.png", "map/a.pgw")
    assert '["map/a.pgw"]' in project.observe(listed=["map"], present=["map/a.png"]).fix
    assert project.observe(([("map/*.tif", None)], [], {}), listed=["map"], present=["map/a.png"]) is None


@pytest.mark.parametrize("subject", [".env", ".env.production", ".netrc", "server.key", "/.profile", "/.ssh/config", "link"])
def test_a_private_file_is_never_recommended_or_sent(tmp_path: Path, subject: str) -> None:
    project = Project(tmp_path, "a.txt", ".env", ".env.production", ".netrc", "server.key", "../.profile", "../.ssh/config")
    (project.folder / "link").symlink_to("../.profile")
    project.add = lambda misses: project.inputs.add(misses, lambda _: False)
    assert "files=" not in project.observe(missing=[subject]).fix
    assert project.observe(missing=["a.txt"]) is REPEAT
    assert project.inputs.find() == [project.folder / "a.txt"]


def test_nothing_of_the_home_folder_is_sent_unasked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    project = Project(tmp_path, "letter.txt")
    monkeypatch.setenv("HOME", str(project.folder))
    assert not project.inputs.add([record.Miss(project.folder / "letter.txt", "relative", False)], lambda _: False)


def test_a_network_drive_is_not_looked_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local_disk, "_mounts", lambda: {"/": True, str(tmp_path / "share"): False})
    project = Project(tmp_path, "../share/a")
    (project.folder / "link").symlink_to("../share")
    (project.folder / "loop").symlink_to("loop")
    looked_up = Mock(wraps=os.path.lexists)
    monkeypatch.setattr(os.path, "lexists", looked_up)
    missing = ["/share/a", "link", "link/a", "loop/a", "../share/a", f"{tmp_path}/share/a", f"/{tmp_path}/share/a"]
    assert project.observe(([(each, None) for each in missing], [], {}), missing=missing, listed=["link"]) is None
    assert not any(Path(call.args[0]).is_relative_to(tmp_path / "share") for call in looked_up.call_args_list)


@pytest.mark.parametrize("report", [None, ([1], [], {}), ([("a", "b")], [], {}), ([], [b""], {}), ([], [], [])], ids=str)
def test_a_malformed_report_fails_the_call(tmp_path: Path, report: object) -> None:
    assert Project(tmp_path).observe(report).code == "RESULT_MALFORMED"


def test_the_texts_of_a_record_are_escaped(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    project = Project(tmp_path, "a\x1b[8m\n")
    error = project.observe(missing=["a\x1b[8m\n", "x" * 1000])
    assert (error.message + error.fix).isprintable()
    subjects = [("refused", "ptrace\x1b[2J"), ("denied", "/opt/x"), ("incomplete", "hidden")]
    observations = [{"kind": kind, "subject": subject, "failed": False} for kind, subject in subjects]
    missed = MissedFiles(Mock(), project.inputs.origin, Options())
    missed.delivered(PermissionError())
    missed.finish({"observations": observations, "unwatched": 1, "watchSeconds": 0.5, "seconds": 1})
    expected = ["ptrace", "/opt/x", "not checked"]
    for line, part in zip(capsys.readouterr().err.splitlines(), expected, strict=True):
        assert part in line
        assert line.isprintable()


def verdict(
    project: Project, *observations: tuple[str, str, str], is_watched: bool = True, has_subprocess: bool = True, since: float = math.inf
) -> Any:
    records = [{"shard": 0, "device": "desk", "failed": False, "observations": observations}] * is_watched
    answers = {"/records?from=0": records, "/record": {"unwatched": int(not is_watched)}}
    missed = MissedFiles(answers.__getitem__, project.inputs.origin, Options(cwd=project.folder), project.add)
    call = Record(Outcome.VALUE, 0, b"", report=bytes(encode(([], [], {}, [], [], False, has_subprocess), 100)))
    return missed.check({"shard": 0, "device": "desk"}, [call], time.time(), since)[0]


@pytest.mark.parametrize(
    "gap",
    [
        ("searched", "corpgrid.files/project/data", ""),
        ("walked", "corpgrid.files/project/data", ""),
        ("searched", "corpgrid.files/project", "below"),
    ],
    ids=str,
)
def test_a_gap_in_a_record_does_not_hide_a_miss(tmp_path: Path, gap: tuple[str, str, str]) -> None:
    project = Project(tmp_path, "data/a.txt", "__pycache__/m.pyc")
    observations = [("incomplete", "bound", "summarized"), gap]
    assert "may have missed data" in verdict(project, *observations).message
    project.add = lambda misses: project.inputs.add(misses, lambda _: False)
    assert verdict(project, *observations) is REPEAT
    project.inputs.place({})
    assert verdict(project, *observations) is None


@pytest.mark.parametrize("observations", [[], [("incomplete", "hidden", "")]], ids=str)
def test_an_unwatched_subprocess_gets_the_project_and_does_not_raise(tmp_path: Path, observations: list[tuple[str, str, str]]) -> None:
    project = Project(tmp_path, "data/a.txt", ".env")
    assert verdict(project, *observations, is_watched=bool(observations)) is None
    project.add = lambda misses: project.inputs.add(misses, lambda _: False)
    assert verdict(project, *observations, is_watched=bool(observations)) is REPEAT
    project.inputs.place({})
    (project.folder / ".later").touch()
    assert verdict(project, *observations, is_watched=bool(observations)) is None


def test_a_record_raises_only_if_it_may_lack_a_miss(tmp_path: Path) -> None:
    project = Project(tmp_path, "data/a.txt")
    summaries = [("searched", "corpgrid.files/project/new", "below"), ("searched", "~/.of-worker", "")]
    assert verdict(project, ("incomplete", "bound", "summarized"), *summaries) is None
    assert verdict(project, ("searched", "corpgrid.files/project/data", ""), since=1) is None
    assert verdict(project, is_watched=False, has_subprocess=False) is None
    assert "watch=False" in verdict(project, ("incomplete", "bound", "")).fix


def test_the_scan_of_a_worker_agrees_with_lstat(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("text")
    (tmp_path / "link").symlink_to("nowhere")
    assert dict(scan(str(tmp_path))) == {
        str(each): (each.lstat().st_mtime_ns, each.lstat().st_size, each.lstat().st_mode) for each in tmp_path.iterdir()
    }
