"""Results that stay on a real grid, and workers that start again."""

import hashlib
import os
import random
import time
from typing import Any

import pytest

import corpgrid
from corpgrid._connection import Connection

pytestmark = pytest.mark.usefixtures("empty_project")


def make(seed: int) -> bytes:
    return random.Random(seed).randbytes(400_000)


def digest(parts: Any) -> str:
    return hashlib.sha256(b"".join(parts)).hexdigest()


def leak(_: int) -> int:
    vars(os).setdefault("leaked", []).append(b"x" * 100_000_000)
    time.sleep(1)  # The agent samples the memory.
    return len(vars(os)["leaked"])


def count(_: int) -> int:
    vars(os)["calls"] = vars(os).get("calls", 0) + 1
    return int(vars(os)["calls"])


def test_kept_results_reach_later_calls_and_end_with_their_job(api: Connection) -> None:
    with corpgrid.Executor(2, name="kept") as grid:
        parts: Any = [grid.with_options(keep=True).submit(make, seed) for seed in range(70)]
        assert grid.submit(digest, parts[:5]).result() == digest(map(make, range(5)))
        assert [part.kept().data for part in parts[:5]] == [None] * 5
        assert grid.submit(digest, parts).result() == digest(map(make, range(70)))
    assert parts[0].result() == make(0)
    (job,) = api.request("GET", "/api/jobs?name=kept")
    api.request("DELETE", f"/api/jobs/{job['id']}")
    with pytest.raises(corpgrid.NotFoundError):
        next(part for part in parts if part.kept().data is None and not part.kept().is_loaded).result()


def test_a_detached_map_takes_futures() -> None:
    with corpgrid.Executor(2) as grid:
        part = grid.with_options(keep=True).submit(make, 1)
        assert list(grid.with_options(keep=True).map(digest, [[part]], detach="futures")) == [digest([make(1)])]


@pytest.mark.parametrize("durable", [True, False])
def test_a_call_that_exceeds_the_memory_of_a_used_worker_runs_again(durable: bool) -> None:
    with corpgrid.Executor(2, memory="300M", durable=durable) as grid:
        assert max(grid.map(leak, range(8))) <= 3
        with pytest.raises(corpgrid.WorkerError, match="memory"):
            grid.submit(lambda: [leak(n) for n in range(9)]).result()


@pytest.mark.parametrize("durable", [True, False])
def test_max_tasks_per_child(durable: bool) -> None:
    with corpgrid.Executor(1, max_tasks_per_child=2, durable=durable) as grid:
        assert set(grid.map(count, range(12))) == {1, 2}
