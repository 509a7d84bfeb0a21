"""The client's checks of the files that a device sends, and of the options that name files."""

import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import corpgrid
from corpgrid._files.inputs import Inputs
from corpgrid._files.outputs import Outputs
from corpgrid._options import Options, output_patterns
from corpgrid._worker.encode import encode
from corpgrid._worker.patterns import matches
from corpgrid._worker.scan import digest_of


class Devices:
    """Stands in for the connection."""

    def retrying(self, call: Callable[[], Any]) -> Any:
        return call()

    def request(self, *_: object) -> Any:
        return [{"id": "server", "trusted": True}, {"id": "desktop", "trusted": False}]


def deliver(folder: Path, patterns: list[str], parts: object, device: str = "desktop") -> BaseException | None:
    connection: Any = Devices()
    return Outputs(connection, Options(cwd=folder, outputs=tuple(patterns))).deliver(bytes(encode(parts, 2**20)), {"device": device}, None)


@pytest.mark.parametrize(
    ("pattern", "path", "expected"),
    [
        ("out", "out/a/b.txt", True),
        ("out", "outer/a", False),
        ("out", "out/.cache/a", False),
        ("*.csv", "a/b.csv", False),
        ("**/*.csv", "b.csv", True),
        ("**/*.csv", "a/b/c.csv", True),
        ("*", ".env", False),
        (".env", ".env", True),
        ("a[1].txt", "a[1].txt", True),
        ("", "a/b", True),
    ],
)
def test_patterns(pattern: str, path: str, expected: bool) -> None:
    assert matches(pattern, path) is expected


@pytest.mark.parametrize(
    "name", ["../a", "out/../../a", "/a", "out//a", "out/", "", "out\\..\\a", "out/\x1b[2J", "out/a.p\u200cy", "other/a"]
)
def test_a_bad_or_unmatched_name_is_refused_from_every_device(tmp_path: Path, name: str) -> None:
    (folder := tmp_path / "project").mkdir()
    error = deliver(folder, ["out", "a*", "*/*/*"], ({"out/good": b"", name: b"x"}, {}, [], {}), "server")
    assert isinstance(error, corpgrid.OutputError)
    assert error.files[name] == b"x"
    assert list(tmp_path.rglob("*")) == [folder]


@pytest.mark.parametrize(
    "name", ["json.py", "a/B.PY", "a.pth", "a.cpython-311.so", "__pycache__/a", "a.dist-info/entry_points.txt", ".git/config"]
)
def test_a_hidden_or_importable_file_is_taken_only_from_a_trusted_device(tmp_path: Path, name: str) -> None:
    for device in ("desktop", "unknown"):
        assert "not trusted" in str(deliver(tmp_path, [name], ({name: b"x"}, {}, [], {}), device))
    assert list(tmp_path.iterdir()) == []
    assert deliver(tmp_path, [name], ({name: b"x"}, {}, [], {}), "server") is None
    assert (tmp_path / name).read_bytes() == b"x"


def test_a_link_is_followed_only_if_the_pattern_names_it(tmp_path: Path) -> None:
    for name in ("project", "scratch"):
        (tmp_path / name).mkdir()
    (tmp_path / "project/link").symlink_to(tmp_path / "scratch")
    assert "symbolic link" in str(deliver(tmp_path / "project", [""], ({"link/a": b"x"}, {}, [], {})))
    assert deliver(tmp_path / "project", ["link/*"], ({"link/a": b"x"}, {}, [], {})) is None
    assert os.listdir(tmp_path / "scratch") == ["a"]


def test_a_file_is_replaced_only_if_it_is_named_exactly(tmp_path: Path) -> None:
    (tmp_path / "a").write_text("mine")
    assert deliver(tmp_path, ["*"], ({"a": b"mine"}, {}, [], {})) is None
    assert "would replace" in str(deliver(tmp_path, ["*"], ({"a": b"ours"}, {}, [], {})))
    assert (tmp_path / "a").read_text() == "mine"
    assert "without the present content" in str(deliver(tmp_path, ["a"], ({"a": b"ours"}, {}, [], {})))
    assert deliver(tmp_path, ["a"], ({"a": b"ours"}, {"a": digest_of(tmp_path / "a")}, [], {})) is None
    assert (tmp_path / "a").read_text() == "ours"


@pytest.mark.parametrize(
    "parts", [None, ({}, []), ({"a": "text"}, {}, [], {}), ({1: b""}, {}, [], {}), ({}, {}, [1], {}), ({}, {}, [], {"a": 1})], ids=str
)
def test_a_malformed_list_of_files_fails_the_call(tmp_path: Path, parts: object) -> None:
    assert isinstance(deliver(tmp_path, [""], parts), corpgrid.ResultError)


def test_a_folder_sends_no_hidden_or_secret_file_unless_it_is_named(tmp_path: Path) -> None:
    for name in ("a.csv", "tokenizer.json", ".env", "server.pem", "secrets.yaml"):
        (tmp_path / name).touch()
    assert [file.name for file in Inputs(tmp_path, [".", "server.pem"], ()).find()] == ["a.csv", "server.pem", "tokenizer.json"]
    with pytest.raises(FileNotFoundError, match=r"\*\.txt"):
        Inputs(tmp_path, ["*.txt"], ()).named_files(must_exist=True)


@pytest.mark.parametrize("pattern", [".", "*", "**", "**/*.*"])
@pytest.mark.parametrize("name", ["secrets/db.yaml", "secrets.prod.yaml", "client_secret_1-a.apps.example.json", "prod.env.bak"])
def test_a_pattern_sends_no_secret_file(tmp_path: Path, pattern: str, name: str) -> None:
    (tmp_path / "secrets").mkdir()
    for each in ("a.csv", name):
        (tmp_path / each).touch()
    assert Inputs(tmp_path, [pattern], ()).find() == [tmp_path / "a.csv"]
    assert Inputs(tmp_path, [name], ()).find() == [tmp_path / name]


@pytest.mark.parametrize("name", ["out/HEAD", "matplotlibrc", "libz.so.1", "a.lnk"])
def test_an_untrusted_device_writes_no_file_that_other_programs_load(tmp_path: Path, name: str) -> None:
    assert "not trusted" in str(deliver(tmp_path, [""], ({name: b"x"}, {}, [], {})))


def test_a_path_object_in_sys_path_does_not_refuse_all_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "path", [*sys.path, tmp_path])
    assert deliver(tmp_path, ["a"], ({"a": b"x"}, {}, [], {})) is None


def test_outputs_are_relative_to_the_working_directory() -> None:
    assert output_patterns([Path.cwd() / "out", "./a/*.txt", "b/", "."]) == ("out", "a/*.txt", "b", "")


@pytest.mark.parametrize(
    "option",
    [{"outputs": "../a"}, {"files": "s3://a/b"}, {"files": [""]}, {"retries": -1}, {"env": {"A": 1}}, {"env": {"PYTHONPATH": ""}}],
    ids=str,
)
def test_a_bad_option_is_named(option: dict[str, Any]) -> None:
    with pytest.raises((ValueError, TypeError), match=next(iter(option))):
        corpgrid.Executor(**option)


def test_the_files_of_a_result_that_release_0_5_has_stored_arrive(tmp_path: Path) -> None:
    assert deliver(tmp_path, ["a"], ({"a": b"x"}, ["other"], [], {}, [], True)) is None
    assert (tmp_path / "a").read_bytes() == b"x"
