"""The generated programs of state_programs.py, on a real grid."""

from pathlib import Path

import pytest
from state_programs import differences


@pytest.mark.parametrize(("seed", "is_guarded"), [(2, True), (3, True), (4, False)])
def test_a_worker_keeps_state_as_those_of_pools_do(tmp_path: Path, seed: int, is_guarded: bool) -> None:
    assert "\n\n".join(differences(tmp_path, "grid", seed, 260, is_guarded)[:5]) == ""
