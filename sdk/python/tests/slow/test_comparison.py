"""Each program gives the same output and files on the grid as with a local pool, or says why not."""

import os
import re
import shutil
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest
from programs import PROGRAMS, Program

import corpgrid

IMPORTS = {
    # With `pip`, the unused packages stay behind, so all programs share one small environment.
    "grid": "import corpgrid; "
    "Executor = lambda **more: corpgrid.Executor(1, cpus=0.2, memory='256M', pip='packaging', progress=False, **more)",
    "processes": "import concurrent.futures as cf, multiprocessing as mp; "
    "Executor = lambda files=0, outputs=0, env=0, **more: cf.ProcessPoolExecutor(1, mp.get_context('fork'), **more)",
    "threads": "import concurrent.futures as cf; Executor = lambda: cf.ThreadPoolExecutor(1)",
}
PRELUDE = """
import sys
from pathlib import Path
MISSES = {"max_tasks_per_child": 1} if IS_GRID else {}  # A single worker would get the project before it misses a file.
def run(function, *args, **options):
    with Executor(**options) as pool:
        return pool.submit(function, *args).result()
"""


def run(program: Program, executor: str, folder: Path) -> tuple[int, str, str, dict[str, bytes]]:
    source = textwrap.dedent(program.source)
    source = (source if "IMPORT" in source else f"IMPORT\n{source}").replace("IMPORT", IMPORTS[executor])
    shutil.rmtree(folder, ignore_errors=True)
    for name, text in {**program.files, "main.py": f"IS_GRID = {executor == 'grid'}{PRELUDE}{source}"}.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(textwrap.dedent(text))
    env = {**os.environ, "PYTHONPATH": str(Path(corpgrid.__file__).parent.parent), "PYTHONUNBUFFERED": "1"}
    ended = subprocess.run([sys.executable, "main.py"], cwd=folder, env=env, capture_output=True, text=True, check=False, timeout=600)
    found = [file for file in folder.rglob("*") if file.is_file() and file.name != "main.py" and file.suffix != ".pyc"]
    return ended.returncode, ended.stdout, ended.stderr, {str(file.relative_to(folder)): file.read_bytes() for file in found}


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_program_behaves_as_with_a_local_pool_or_says_why_not(name: str, tmp_path: Path) -> None:
    program = PROGRAMS[name]
    on_grid = run(program, "grid", tmp_path / "project")
    if program.differs is None:
        assert on_grid[0] == 0, on_grid[2]
        assert on_grid == run(program, program.local, tmp_path / "project")
    else:
        assert re.search(program.differs, on_grid[2]), on_grid[2]
        assert "AssertionError" not in on_grid[2]
