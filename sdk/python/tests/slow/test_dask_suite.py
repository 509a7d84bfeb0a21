"""Dask's own tests, from its installed package, on a real grid. dask_on_grid.py lists those that cannot apply."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import dask
import pytest

import corpgrid


@pytest.mark.parametrize(
    ("module", "at_least"),
    [("bag.tests.test_bag", 100), ("dataframe.dask_expr.tests.test_shuffle", 100), ("dataframe.dask_expr.tests.test_merge", 100)],
)
def test_dasks_own_tests_pass(module: str, at_least: int, tmp_path: Path) -> None:
    path = os.pathsep.join([str(Path(__file__).parent), str(Path(corpgrid.__file__).parent.parent)])
    # As a copy, the file is the program's own code, whose classes can travel.
    copy = shutil.copy(Path(dask.__file__).parent / f"{module.replace('.', '/')}.py", tmp_path)
    command = [sys.executable, "-m", "pytest", "-q", "--tb=short", "-p", "dask_on_grid", "-p", "dask.conftest", copy]
    run = subprocess.run(command, cwd=tmp_path, env={**os.environ, "PYTHONPATH": path}, capture_output=True, text=True, check=False)
    assert run.returncode == 0, run.stdout[-20_000:]
    assert int(re.findall(r"(\d+) passed", run.stdout)[-1]) >= at_least
