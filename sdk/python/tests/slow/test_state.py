"""The generated programs of state_programs.py, on a real grid."""

from pathlib import Path

import pytest
from state_programs import differences


@pytest.mark.parametrize("seed", [2, 3, 4])
def test_a_worker_keeps_state_as_a_forked_one_does(tmp_path: Path, seed: int) -> None:
    assert "\n\n".join(differences(tmp_path, "grid", seed, 260)[:5]) == ""
