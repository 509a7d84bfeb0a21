"""Calls on a grid with one Linux and one Windows machine (tests/integration/platforms/mixed-fleet.slow.test.ts)."""

import itertools
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import cloudpickle
import numpy as np
import pandas as pd
import pytest

from corpgrid import Executor, WorkerError

cloudpickle.register_pickle_by_value(sys.modules[__name__])
PACKAGES = ["numpy", "pandas"]


def summarize(seed: int) -> tuple[str, Any]:
    values = np.random.default_rng(seed).integers(0, 100, (50, 2))
    frame = pd.DataFrame({"group": values[:, 0] % 3, "value": values[:, 1], "name": "Zoë 张"})
    return sys.platform, frame.groupby(["group", "name"]).sum()


def test_one_map_runs_on_both_systems() -> None:
    seen: set[str] = set()
    # Copies on Linux would overtake the calls under Wine.
    with Executor(os="any", pip=PACKAGES, copies=False) as grid:
        for seeds in itertools.takewhile(lambda _: len(seen) < 2, (range(n, n + 40) for n in range(0, 4000, 40))):
            for seed, (system, frame) in zip(seeds, grid.map(summarize, seeds), strict=True):
                pd.testing.assert_frame_equal(frame, summarize(seed)[1])
                seen.add(system)
    assert seen == {"linux", "win32"}


@pytest.fixture
def windows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Executor]:
    monkeypatch.chdir(tmp_path)
    Path("in.txt").write_text("Zoë", "utf-8")
    with Executor(os="windows", pip=PACKAGES, files="in.txt", outputs="out") as grid:
        yield grid


def copy(source: Path) -> Path:
    target = source.parent / "out" / "deep" / "copy.txt"
    target.parent.mkdir(parents=True)
    with tempfile.TemporaryDirectory():
        target.write_text(f"{source.read_text()} on {sys.platform}")
    print("copied 张")
    return target


def test_files_crashes_and_time_limits_on_windows(capsys: pytest.CaptureFixture[str], windows: Executor) -> None:
    target = windows.submit(copy, Path("in.txt").absolute()).result()
    assert (target, target.read_text("utf-8")) == (Path("out/deep/copy.txt").absolute(), "Zoë on win32")
    assert "copied 张\n" in capsys.readouterr().out
    with pytest.raises(ZeroDivisionError):
        windows.submit(divmod, 1, 0).result()
    with pytest.raises(WorkerError, match="exit code 3"):
        windows.submit(lambda: os._exit(3)).result()
    with pytest.raises(WorkerError, match="exceeded its time limit"):
        windows.with_options(time_limit=1).submit(time.sleep, 600).result()
    assert windows.with_options(time_limit=600).submit(abs, -1).result() == 1


def test_an_unknown_system_is_refused() -> None:
    with pytest.raises(ValueError, match='os must be "linux"'):
        Executor(os="win")
