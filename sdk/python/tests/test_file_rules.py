"""The cases that also test the CLI."""

import json
import pickle
from pathlib import Path
from typing import Any

import pytest
from test_missed import Project

from corpgrid._program.secrets import holds_secret, is_secret_file, is_secret_variable

CASES = json.loads((Path(__file__).parents[3] / "tests/unit/runtime/secrets/cases.json").read_text("utf-8"))


def test_paths_are_judged_as_the_cli_does() -> None:
    assert list(filter(is_secret_file, CASES["secretPaths"] + CASES["harmlessPaths"])) == CASES["secretPaths"]


def test_variables_are_judged_as_the_cli_does() -> None:
    variables = CASES["secretVariables"] + CASES["harmlessVariables"]
    assert [[name, value] for name, value in variables if holds_secret(name, pickle.dumps(value))] == CASES["secretVariables"]
    assert [each for each in variables if is_secret_variable(*each)] == CASES["secretVariables"]


@pytest.mark.parametrize("case", CASES["records"], ids=lambda case: case["about"])
def test_records_are_judged_as_the_cli_does(case: dict[str, Any], tmp_path: Path) -> None:
    subjects = {kind.replace("used", "present"): [subject] for kind, subject in case["observations"]}
    error = Project(tmp_path, *case["files"]).observe(**subjects)
    verdict = "nothing" if error is None else "secret" if "secrets" in error.fix else "warning"
    # A call raises for a certain miss, and for a listing that lacks a file. The client prints no notes.
    expected = case.get("python", case["verdict"])
    assert verdict == (("warning" if "listed" in subjects else "nothing") if expected == "note" else expected)
