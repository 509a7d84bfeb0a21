"""Every estimator of scikit-learn that has `n_jobs` gives the local result under the joblib backend, with untrusted devices."""

import inspect
from collections.abc import Iterator
from typing import Any

import joblib
import numpy as np
import pytest
from scipy import sparse
from sklearn import base, datasets, linear_model, preprocessing, tree, utils

import corpgrid
import corpgrid.joblib

pytestmark = pytest.mark.filterwarnings("ignore")

X, Y = datasets.make_classification(60, 5, n_informative=3, n_redundant=0, n_classes=3, shift=5, random_state=0)
X = np.abs(X)
CLASSIFIER, REGRESSOR, SCALER = tree.DecisionTreeClassifier(random_state=0), linear_model.Ridge(), preprocessing.StandardScaler()
ESTIMATORS = {name: kind for name, kind in utils.all_estimators() if "n_jobs" in inspect.signature(kind).parameters}
METHODS = ("predict_proba", "predict", "transform", "kneighbors", "score_samples")
ATTRIBUTES = ("labels_", "embedding_", "covariance_")


def create(name: str) -> Any:
    inner = REGRESSOR if "Regressor" in name else CLASSIFIER
    required = {
        "estimator": linear_model.LogisticRegression() if "Threshold" in name else inner,
        "estimators": [("a", inner), ("b", inner)],
        "transformers": [("a", SCALER, [0]), ("b", SCALER, [1])],
        "transformer_list": [("a", SCALER), ("b", SCALER)],
        "param_grid": {"max_depth": [1, 2]},
        "param_distributions": {"max_depth": [1, 2]},
        "dictionary": X[:4],
    }
    small = {"random_state": 0, "n_estimators": 4, "cv": 2, "n_jobs": -1, "max_iter": 250 if name == "TSNE" else 5}
    parameters = inspect.signature(ESTIMATORS[name]).parameters
    given = {key: value for key, value in required.items() if key in parameters and parameters[key].default is inspect.Parameter.empty}
    return base.clone(ESTIMATORS[name](**given, **{key: value for key, value in small.items() if key in parameters}))


def outputs(name: str) -> list[Any]:
    np.random.seed(0)
    y = np.c_[Y, Y % 2] if name.startswith(("MultiOutput", "MultiTask")) else Y % 2 if "Threshold" in name else Y
    model = create(name).fit(X, y)
    found = [getattr(model, method)(X) for method in METHODS if hasattr(model, method)]
    found += [getattr(model, attribute) for attribute in ATTRIBUTES if hasattr(model, attribute)]
    parts = [part for each in found for part in (each if isinstance(each, list | tuple) else [each])]
    return [part.toarray() if sparse.issparse(part) else part for part in parts]


@pytest.fixture(scope="module")
def grid() -> Iterator[corpgrid.Executor]:
    with corpgrid.Executor(2, cpus=0.5, memory="768M") as executor:
        yield executor
        assert executor._dispatcher._submitted > 0


@pytest.mark.parametrize("name", ESTIMATORS)
def test_an_estimator_gives_the_result_of_the_default_backend(name: str, grid: corpgrid.Executor, monkeypatch: pytest.MonkeyPatch) -> None:
    with joblib.parallel_config(backend="corpgrid", executor=grid):
        remote = outputs(name)
    # Some estimators split their work, and draw their random numbers, by the number of workers.
    monkeypatch.setattr(joblib._parallel_backends, "cpu_count", lambda: 2)
    local = outputs(name)
    assert local
    for ours, theirs in zip(remote, local, strict=True):
        np.testing.assert_allclose(ours, theirs, atol=1e-9)
