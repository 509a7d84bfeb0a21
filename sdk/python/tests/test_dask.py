"""Dask and scikit-learn compute with an executor whose calls share no folder, and whose results are not trusted."""

import pickle
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any
from unittest.mock import patch

import cloudpickle
import dask
import dask.array
import dask.bag
import dask.dataframe
import joblib
import numpy as np
import pandas as pd
import pytest
from sklearn.linear_model import Ridge
from sklearn.model_selection import cross_val_score
from test_results import travel

import corpgrid
import corpgrid.joblib
from corpgrid._worker.kept import Unkept

arrays: Any = dask.array
bags: Any = dask.bag
frames: Any = dask.dataframe
library: Any = dask


def plain(value: object) -> object:
    return tuple(value) if type(value) is Unkept else value


class InProcess(corpgrid.Executor):
    """Runs each call at once, with the copies that a worker and the client would make."""

    answer: object = None

    def _pack_function(self, fn: Callable[..., object], is_thorough: bool = False) -> Any:
        return fn

    def _add(self, function: Any, kind: object, args: tuple[Any, ...], kwargs: dict[str, Any], receiver: Any, *_: Any) -> None:
        future: Future[Any] = receiver
        try:
            future.set_result(self.answer or travel(plain(function(*pickle.loads(cloudpickle.dumps(args))))))
        except Exception as error:
            future.set_exception(travel(error))


WAYS: dict[str, Callable[[Any], dict[str, Any]]] = {
    "scheduler": lambda grid: {"scheduler": grid},
    "threads": lambda grid: {"scheduler": "threads", "pool": grid},
    "processes": lambda grid: {"scheduler": "processes", "pool": grid},
}


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("partitions", [1, 3])
def test_a_disk_shuffle_loses_nothing(way: str, partitions: int) -> None:
    table = pd.DataFrame({"key": np.arange(30) % 7, "kind": pd.Categorical(list("abc") * 10), "value": range(30)})
    with library.config.set(WAYS[way](InProcess(2))):
        groups = bags.from_sequence(range(80), npartitions=partitions).groupby(lambda number: str(number % 2), shuffle="disk").compute()
        shuffled = frames.from_pandas(table, partitions).shuffle("key", npartitions=9, shuffle_method="disk").compute()
    assert {key: sorted(members) for key, members in groups} == {"0": list(range(0, 80, 2)), "1": list(range(1, 80, 2))}
    pd.testing.assert_frame_equal(shuffled.sort_index(), table)


TABLE = pd.DataFrame({"key": np.arange(12) % 3, "text": list("abcd") * 3, "value": np.arange(12.0)}, pd.date_range("2024", periods=12))
FRAME_STEPS: dict[str, Callable[[Any], Any]] = {
    "task shuffle": lambda frame: frame.shuffle("key", shuffle_method="tasks"),
    "merge": lambda frame: frame.merge(frame, on="key", broadcast=False),
    "sort": lambda frame: frame.sort_values("text"),
    "window": lambda frame: frame.value.rolling(2).mean() + frame.value.shift(1).ffill() + frame.value.cumsum(),
    "groups": lambda frame: frame.groupby("text").agg({"value": ["std", "median", "first", list]}),
    "resample": lambda frame: frame.value.resample("2D").sum(),
    "describe": lambda frame: frame.describe(include="all"),
    "correlation": lambda frame: frame[["key", "value"]].corr(),
    "categories": lambda frame: frame.categorize("text").pivot_table("key", "text", "value"),
}
ARRAY_STEPS: dict[str, Callable[[Any], Any]] = {
    "moments": lambda array: array.std(axis=0) + array.argmax(axis=0) + array.cumsum(axis=0),
    "rechunk": lambda array: array.rechunk((6, 1))[[3, 1, 2]].map_overlap(np.negative, depth=1),
    "unique": lambda array: arrays.unique(array.ravel() % 5),
    "svd": lambda array: arrays.linalg.svd(array.rechunk((3, 2)))[1],
    "percentile": lambda array: arrays.percentile(array.ravel(), [50]) + array.ravel().topk(1),
    "random": lambda array: array + arrays.random.default_rng(0).random((6, 2), chunks=2),
}


@pytest.mark.parametrize("name", [*FRAME_STEPS, *ARRAY_STEPS])
def test_the_intermediate_values_of_frames_and_arrays_are_data(name: str) -> None:
    def compute(scheduler: object) -> str:
        with library.config.set(scheduler=scheduler):
            if name in ARRAY_STEPS:
                return repr(ARRAY_STEPS[name](arrays.arange(12.0, chunks=4).reshape(6, 2)).compute())
            rows = FRAME_STEPS[name](frames.from_pandas(TABLE, 3)).compute().to_csv(index=name != "merge")
            return repr(sorted(rows.splitlines()))

    assert compute(InProcess(2)) == compute("sync")


def test_a_lazy_partition_arrives() -> None:
    groups = bags.from_sequence(range(6), npartitions=3).groupby(bool, shuffle="tasks").compute(scheduler=InProcess(2))
    assert dict(groups) == {False: [0], True: [1, 2, 3, 4, 5]}


@pytest.mark.parametrize("way", WAYS)
def test_an_exception_keeps_its_class(way: str) -> None:
    with pytest.raises(ZeroDivisionError):
        library.delayed(divmod)(1, 0).compute(**WAYS[way](InProcess(2)))


def test_the_processes_scheduler_loads_no_pickle_of_a_worker() -> None:
    grid, forged = InProcess(2), pickle.dumps(("loaded", 0))
    grid.answer = None, forged, False, 0, {}
    assert library.delayed(abs)(1).compute(**WAYS["processes"](grid)) == forged


def test_scikit_learn_gives_its_local_scores() -> None:
    samples = np.random.default_rng(0).random((30, 3))
    task = (Ridge(), samples, samples.sum(axis=1))
    executor = InProcess(2)
    with patch.object(executor, "submit", wraps=executor.submit) as submit, joblib.parallel_config("corpgrid", executor=executor):
        assert list(cross_val_score(*task, n_jobs=2)) == list(cross_val_score(*task, n_jobs=1))
    assert submit.called
