"""`on_grid.py durable|leased`: CorpGrid as a contender, apart from the peers because its workers get what this file imports."""

import os
import sys
import time
import uuid
from functools import partial
from typing import Any

import joblib
import numpy as np
from workloads import array_steps, empty, rate, results_of, round_trip_ms, search, serve

import corpgrid
import corpgrid.joblib


def worker_id(_: int) -> str:
    time.sleep(0.05)
    return os.environ.setdefault("BENCH_WORKER", uuid.uuid4().hex)


def element(array: Any, index: int) -> tuple[float, str]:
    time.sleep(0.002)
    return float(array[index]), os.environ.setdefault("BENCH_WORKER", uuid.uuid4().hex)


def start_workers(count: int) -> int:
    while len(set(grid.map(worker_id, range(10 * count)))) < count:
        pass
    return count


def pass_argument(size: int) -> int:
    """Returns the number of workers that took part."""
    array = np.random.default_rng().random(size // 8)
    values, workers = zip(*results_of([grid.submit(element, array, n) for n in range(1000)]), strict=True)
    assert list(values) == array[:1000].tolist()
    return len(set(workers))


def stream(calls: int) -> float:
    started = time.perf_counter()
    assert sum(1 for _ in grid.map(empty, range(calls), buffersize=50_000)) == calls
    return calls / (time.perf_counter() - started)


grid = corpgrid.Executor(durable=sys.argv[1] == "durable", job={"constraints": {"power": "any"}})
with grid, joblib.parallel_config(backend="corpgrid", executor=grid):
    submit = partial(grid.submit, empty)
    timed = {"rate": partial(rate, submit, results_of), "roundTrip": partial(round_trip_ms, submit, results_of)}
    serve({**timed, **array_steps(grid.map), "search": search, "workers": start_workers, "argument": pass_argument, "stream": stream})
