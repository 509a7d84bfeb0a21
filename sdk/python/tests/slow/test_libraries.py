"""scikit-learn, Dask and a notebook compute on a real grid whose devices are not trusted."""

import importlib
import os
from pathlib import Path
from typing import Any

import dask.array as da
import joblib
import nbclient
import nbformat
import numpy as np
import pandas as pd
import pytest
from sklearn.datasets import load_iris
from sklearn.ensemble import RandomForestClassifier
from sklearn.model_selection import GridSearchCV

import corpgrid
import corpgrid.joblib

SMALL: dict[str, Any] = {"cpus": 0.5, "memory": "768M"}


def search() -> Any:
    forest = RandomForestClassifier(random_state=0, n_jobs=2)
    candidates = {"n_estimators": [2, 5], "max_depth": [1, 3, -1]}
    with pytest.warns(Warning, match="non-finite|fits failed"):
        return GridSearchCV(forest, candidates, cv=3, n_jobs=-1).fit(*load_iris(return_X_y=True, as_frame=True))


def test_grid_search_gives_the_local_scores_without_pickle_results() -> None:
    with joblib.parallel_config(backend="sequential"):
        local = search()
    with corpgrid.Executor(2, **SMALL) as executor, joblib.parallel_config(backend="corpgrid", executor=executor):
        remote = search()
        assert executor._dispatcher._submitted > 1
    np.testing.assert_array_equal(remote.cv_results_["mean_test_score"], local.cv_results_["mean_test_score"])
    assert remote.best_params_ == local.best_params_


def test_a_joblib_loop_runs_on_the_grid_and_recovers_from_an_exception() -> None:
    with joblib.parallel_config(backend="corpgrid", **SMALL):
        with pytest.raises(ZeroDivisionError):
            joblib.Parallel(n_jobs=-1)(joblib.delayed(divmod)(1, index - 3) for index in range(50))
        found = joblib.Parallel(n_jobs=-1)(joblib.delayed(lambda x: (x, os.environ["CORPGRID_WORKER"]))(index) for index in range(300))
    assert found == [(index, "1") for index in range(300)]


def test_the_options_of_a_loop_take_effect() -> None:
    calls = [joblib.delayed(abs)(-1)] * 2
    with pytest.raises(corpgrid.GridError, match="no-such-pool"):
        joblib.Parallel(2, backend="corpgrid", pool="no-such-pool")(calls)
    with joblib.parallel_config(backend="corpgrid", pool="no-such-pool"), pytest.raises(corpgrid.GridError, match="no-such-pool"):
        joblib.Parallel(2, backend="corpgrid")(calls)
    with pytest.raises(TypeError, match="memroy"):
        joblib.Parallel(2, backend="corpgrid", memroy="1G")(calls)


def test_a_loop_whose_results_are_not_data_runs_locally_and_says_so_once(capsys: pytest.CaptureFixture[str]) -> None:
    with joblib.parallel_config(backend="corpgrid", **SMALL):
        for _ in range(2):
            found = joblib.Parallel(n_jobs=-1)(joblib.delayed(RandomForestClassifier)(trees) for trees in range(1, 20))
            assert [forest.n_estimators for forest in found] == list(range(1, 20))
    assert capsys.readouterr().err.count("RandomForestClassifier runs on this machine") == 1


def test_dask_computes_with_it_as_the_scheduler() -> None:
    values = np.arange(400.0).reshape(20, 20)
    array: Any = da.from_array(values, chunks=10)  # type: ignore[no-untyped-call]
    with corpgrid.Executor(**SMALL) as executor:
        np.testing.assert_allclose((array @ array.T).mean(axis=0).compute(scheduler=executor), (values @ values.T).mean(axis=0))
        frame = pd.DataFrame({"key": list("abab"), "value": range(4)})
        pd.testing.assert_frame_equal(executor.submit(lambda: frame.groupby("key").sum()).result(), frame.groupby("key").sum())


def test_dask_names_the_clients_files_in_a_path_column(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for number in range(2):
        Path(f"part{number}.csv").write_text(f"value\n{number}\n")
    frame = importlib.import_module("dask.dataframe").read_csv("part*.csv", include_path_column=True)
    with corpgrid.Executor(files=["part0.csv", "part1.csv"], **SMALL) as executor:
        pd.testing.assert_frame_equal(frame.compute(scheduler=executor), frame.compute(scheduler="sync"))


CELLS = [
    f"import corpgrid\ngrid = corpgrid.Executor(1, progress=False, **{SMALL})\nrate = 2",
    "def scale(x):\n    print('scaling', x)\n    return x * rate\nlist(grid.map(scale, [1, 2]))",
    "rate = 3\ngrid.submit(scale, 1).result()",
    "open('late.py', 'w').write('def answer(): return 42')\nimport late\ngrid.submit(late.answer).result()",
    "grid.shutdown()",
]


def test_a_notebook_runs_its_functions_and_shows_their_output(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", str(Path(corpgrid.__file__).parent.parent))
    formats: Any = nbformat.v4
    notebook = formats.new_notebook(cells=[formats.new_code_cell(cell) for cell in CELLS])
    nbclient.NotebookClient(notebook, kernel_name="python3", resources={"metadata": {"path": tmp_path}}).execute()
    shown = ["".join(output.get("text") or output["data"]["text/plain"] for output in cell.outputs) for cell in notebook.cells]
    assert shown[1:4] == ["scaling 1\nscaling 2\n[2, 4]", "scaling 1\n3", "42"]
