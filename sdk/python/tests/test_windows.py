"""What the client does differently on Windows."""

import os
import time
from pathlib import Path

import pytest

from corpgrid._files.names import StoredNames
from corpgrid._worker import rename


def test_outputs_need_names_that_the_system_can_store() -> None:
    names = ["run-12:30.log", "aux/Nul.txt", "end.", "A.log", "a.log", "A.log", "D/f", "d/f", "console"]
    assert [*filter(StoredNames("win32").can_store, names)] == ["A.log", "A.log", "D/f", "console"]
    assert [*filter(StoredNames("darwin").can_store, ["a:b", "A:b"])] == ["a:b"]
    assert [*filter(StoredNames("linux").can_store, names)] == names


def test_a_rename_outlasts_a_scanner_but_not_for_ever(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    tries: list[object] = []

    def refuse(*paths: object) -> None:
        tries.append(paths)
        if len(tries) != 3:
            raise PermissionError

    monkeypatch.setattr(rename, "_DELAYS", [1, 2, 4])
    monkeypatch.setattr(time, "sleep", lambda _: None)
    monkeypatch.setattr(os, "replace", refuse)
    rename.replace(tmp_path / "a", tmp_path / "b")
    assert len(tries) == 3
    with pytest.raises(PermissionError):
        rename.replace(tmp_path / "a", tmp_path / "b")
    assert len(tries) == 7
