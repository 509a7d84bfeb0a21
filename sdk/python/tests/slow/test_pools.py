"""Guarded programs with common libraries print and write the same as with a forked or a spawned pool, also in a second run."""

import os
import shutil
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

import corpgrid

TOPS = {
    "mpmath": "from mpmath import mp, mpf\nmp.dps = 40\ndef work(n): return float((mpf(10) ** 20 + n) - mpf(10) ** 20)",
    "NumPy errors": """
        import numpy as np
        np.seterr(all="raise")
        def work(n):
            try: return float(np.float64(1) / n)
            except FloatingPointError: return "rejected"
    """,
    "scikit-learn": """
        import numpy as np, sklearn
        from sklearn.preprocessing import StandardScaler
        sklearn.set_config(transform_output="pandas")
        def work(n): return np.size(StandardScaler().fit_transform(np.arange(8.0 + 4 * n).reshape(-1, 4)).std())
    """,
    "pandas format": """
        import pandas as pd
        pd.set_option("display.float_format", "{:.1f}".format)
        def work(n): return pd.Series([n + 0.234]).to_string()
    """,
    "pandas accessor": """
        import pandas as pd
        SCALE = 3
        @pd.api.extensions.register_series_accessor("own")
        class Own:
            def __init__(self, series): self.total = int(series.sum()) * SCALE
        def work(n): return pd.Series([n, 1]).own.total
    """,
    "SciPy": "from scipy import optimize\ndef work(n): return round(optimize.minimize_scalar(lambda x: (x - n) ** 2).x, 5)",
    "Dask": "import dask.array as da\ndef work(n): return int(da.arange(10 + n, chunks=4).sum().compute(scheduler='sync'))",
    "recursion": "sys.setrecursionlimit(9000)\ndef depth(n): return n and 1 + depth(n - 1)\ndef work(n): return depth(5000 + n)",
    "joblib.Memory": """
        import joblib
        @joblib.Memory("cache", verbose=0).cache
        def square(n): return n * n
        def work(n): return square(n)
    """,
    "seed of NumPy": "import numpy as np\nnp.random.seed(0)\ndef work(n): return np.random.rand()",
    "argparse": """
        import argparse
        parser = argparse.ArgumentParser()
        parser.add_argument("kind"), parser.add_argument("--scale", type=int)
        args = parser.parse_args()
        def work(n): return n * args.scale
    """,
    "table at the top": """
        import pandas as pd
        TABLE = pd.read_csv(Path(__file__).parent / "data" / "rows.csv")
        def work(n): return int(TABLE["b"].sum()) + n
    """,
    "written tables": """
        import pandas as pd
        Path("out").mkdir(exist_ok=True)
        def work(n): return pd.read_csv("data/rows.csv").add(n).to_csv(name := f"out/{n}.csv") or name
    """,
    "skipped work": """
        def work(n):
            os.makedirs("out", exist_ok=True)
            return "skipped" if os.path.exists(f"out/{n}") else Path(f"out/{n}").write_text("done")
    """,
    "log file": """
        import logging
        logging.basicConfig(filename="run.log", level=logging.INFO, format="%(name)s %(message)s")
        def work(n): logging.getLogger(__file__[-7:]).info("item %d", n)
    """,
    "registry": """
        import abc, dataclasses, enum
        Color = enum.Enum("Color", "RED BLUE GREEN")
        class Rule(abc.ABC):
            kinds = []
            def __init_subclass__(cls): Rule.kinds.append(cls)
        @dataclasses.dataclass
        class Paint(Rule): color: Color
        def work(n): return Rule.kinds[0](Color(n + 1))
    """,
    "pydantic": """
        import pydantic
        class Row(pydantic.BaseModel):
            count: int
        def work(n): return Row(count=str(n))
    """,
    "SQLite": "import sqlite3\ndb = sqlite3.connect(':memory:')\ndef work(n): return db.execute('select ? + 1', [n]).fetchone()",
    "subprocess": """
        import subprocess
        os.environ["COLUMN"] = "2"
        def work(n): return subprocess.getoutput("cut -d, -f$COLUMN data/rows.csv")
    """,
    "inner pool": """
        import fractions, multiprocessing
        def half(n): return fractions.Fraction(n, 2)
        def work(n):
            with multiprocessing.get_context("spawn").Pool(1) as pool: return pool.map(half, [n])
    """,
}
GUARD = """
if __name__ == "__main__":
    import concurrent.futures, multiprocessing
    kind = sys.argv[1]
    local = lambda: concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context(kind))
    # With `files`, the worker gets the project only after a miss.
    with corpgrid.Executor(1, files="data/sent", progress=False) if kind == "grid" else local() as pool:
        print([pool.submit(work, n).result() for n in range(3)])
"""


def run(top: str, kind: str, folder: Path) -> list[object]:
    """What the program prints, and its files. One that writes files runs twice."""
    shutil.rmtree(folder, ignore_errors=True)
    (folder / "data").mkdir(parents=True)
    (folder / "data/sent").touch()
    (folder / "data/rows.csv").write_text("a,b\n1,2\n3,4\n")
    (folder / "main.py").write_text(f"import os, sys, corpgrid\nfrom pathlib import Path\n{textwrap.dedent(top)}\n{GUARD}")
    env = {**os.environ, "PYTHONPATH": str(Path(corpgrid.__file__).parents[1])}
    printed: list[object] = []
    for _ in range(2):
        command = [sys.executable, "main.py", kind, "--scale", "3"]
        ended = subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, check=False)
        printed.append((ended.returncode, ended.stdout, ended.stderr))
        if len(os.listdir(folder)) == 2:
            break
    return [*printed, {file.name: file.read_text() for file in [*folder.glob("out/*"), *folder.glob("*.log")]}]


@pytest.mark.parametrize("name", TOPS)
def test_a_program_gives_the_result_of_a_pool(name: str, tmp_path: Path) -> None:
    on_grid = run(TOPS[name], "grid", tmp_path / "project")
    assert on_grid[0][::2] == (0, "")
    if on_grid != run(TOPS[name], "fork", tmp_path / "project"):
        assert on_grid == run(TOPS[name], "spawn", tmp_path / "project")
