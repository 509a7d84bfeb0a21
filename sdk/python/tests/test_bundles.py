"""The parts of a tree, by the cases of the TypeScript client."""

import json
from pathlib import Path
from typing import Any

import pytest

from corpgrid._bundles import cut, reference_of

CASES = json.loads((Path(__file__).parents[3] / "tests/unit/sdk/client/pack/cut-cases.json").read_text("utf-8"))


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
def test_cuts_as_the_typescript_client_does(case: dict[str, Any]) -> None:
    parts = cut(case["sizes"], case["links"])
    assert [[folder, len(names)] for folder, names in parts] == case["parts"]
    references = [{"sha256": "ab", "size": 1} | ({"folder": folder} if folder else {}) for folder, _ in parts]
    assert reference_of(references)["sha256"] == case["reference"]
