"""The cases that also test the CLI."""

import json
import pickle
from pathlib import Path
from typing import Any

import pytest
from test_missed import Project, texts

from corpgrid._program.secrets import holds_secret, is_secret_file

CASES = json.loads((Path(__file__).parents[3] / "tests/unit/sdk/client/file-rules/cases.json").read_text("utf-8"))


def test_paths_are_judged_as_the_cli_does() -> None:
    assert list(filter(is_secret_file, CASES["secretPaths"] + CASES["harmlessPaths"])) == CASES["secretPaths"]


def test_variables_are_judged_as_the_cli_does() -> None:
    variables = CASES["secretVariables"] + CASES["harmlessVariables"]
    assert [[name, value] for name, value in variables if holds_secret(name, pickle.dumps(value))] == CASES["secretVariables"]


@pytest.mark.parametrize("case", CASES["records"], ids=lambda case: case["about"])
def test_records_are_judged_as_the_cli_does(
    case: dict[str, Any], tmp_path: Path, recwarn: pytest.WarningsRecorder, capsys: pytest.CaptureFixture[str]
) -> None:
    project = Project(tmp_path, *case["files"])
    project.observe(None, **{kind.replace("used", "present"): [subject] for kind, subject in case["observations"]})
    warned = "".join(texts(recwarn))
    noted = capsys.readouterr().err
    verdict = "secret" if "secrets" in warned else "warning" if warned else "note" if noted else "nothing"
    assert verdict == case.get("python", case["verdict"])
