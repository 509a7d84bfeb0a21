"""What each contender of the benchmarks `functions` and `speed-up` computes, and how it is timed."""

import json
import statistics
import sys
import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any


def empty(_: int) -> None:
    pass


def rate(submit: Callable[[int], Any], gather: Callable[[list[Any]], list[Any]], calls: int) -> float:
    """Empty calls per second, submitted one by one, until the last result has arrived."""
    started = time.perf_counter()
    results = gather([submit(n) for n in range(calls)])
    seconds = time.perf_counter() - started
    assert results == [None] * calls
    return calls / seconds


def round_trip_ms(submit: Callable[[int], Any], gather: Callable[[list[Any]], list[Any]], calls: int) -> float:
    return statistics.median(1000 / rate(submit, gather, 1) for _ in range(calls))


def results_of(futures: list[Any]) -> list[Any]:
    return [future.result() for future in futures]


def double(array: Any) -> Any:
    return 2 * array


def array_steps(map_all: Callable[[Any, list[Any]], Iterable[Any]]) -> dict[str, Callable[[int], object]]:
    """Steps that double a number of new random arrays, and return the seconds until the last result has arrived."""
    import numpy as np

    def seconds_for(size: int, count: int) -> float:
        arrays = [np.random.default_rng().random(size // 8) for _ in range(count)]
        started = time.perf_counter()
        results = list(map_all(double, arrays))
        seconds = time.perf_counter() - started
        assert all(np.array_equal(result, 2 * array) for result, array in zip(results, arrays, strict=True))
        return seconds

    return {"largeArrays": partial(seconds_for, 8_000_000), "smallArrays": partial(seconds_for, 100_000)}


def search(candidates: int) -> dict[str, Any]:
    """A GridSearchCV with five folds on the current joblib backend."""
    from sklearn.datasets import load_digits
    from sklearn.ensemble import RandomForestClassifier
    from sklearn.model_selection import GridSearchCV

    x, y = load_digits(return_X_y=True)
    grid = {"random_state": list(range(candidates))}
    started = time.perf_counter()
    fitted = GridSearchCV(RandomForestClassifier(n_jobs=1), grid, n_jobs=-1, refit=False).fit(x, y)
    return {"seconds": time.perf_counter() - started, "scores": fitted.cv_results_["mean_test_score"].tolist()}


def serve(steps: dict[str, Callable[[int], object]]) -> None:
    """Answers each line `STEP NUMBER` of stdin with one line of JSON."""
    for line in sys.stdin:
        name, number = line.split()
        print(json.dumps(steps[name](int(number))), flush=True)
