"""The executor with `durable=False` on a real grid."""

import concurrent.futures
import os
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import cloudpickle
import pytest

import corpgrid
from corpgrid import _called_job
from corpgrid._connection import Connection

cloudpickle.register_pickle_by_value(sys.modules[__name__])

pytestmark = pytest.mark.usefixtures("empty_project")
LEASED: dict[str, Any] = {"cpus": 0.2, "memory": "256M", "durable": False}


@pytest.fixture(scope="module")
def grid() -> Iterator[corpgrid.Executor]:
    with corpgrid.Executor(2, **LEASED) as executor:
        yield executor


def job_of(executor: corpgrid.Executor) -> str:
    assert executor._dispatcher._job
    return f"/api/jobs/{executor._dispatcher._job.id}"


def test_calls_share_a_lease_and_their_output_is_shown_before_the_end(api: Connection, capsys: pytest.CaptureFixture[str]) -> None:
    with corpgrid.Executor(1, **LEASED) as executor:
        assert [executor.submit(abs, -n).result() for n in range(200)] == list(range(200))
        assert not any(executor.submit(time.sleep, 1e-4).result() for _ in range(50))  # A call that waits is examined for misses.
        executor.submit(print, "grüß dich").result()
        job = job_of(executor)
    assert capsys.readouterr().out == "grüß dich\n"
    page = api.request("POST", f"{job}/results", {})
    assert (page["state"], page["results"]) == ("done", [])
    assert page["shards"] < 20


def test_maps_exceptions_and_large_values_arrive(grid: corpgrid.Executor) -> None:
    assert list(grid.map(abs, range(20_000))) == list(range(20_000))
    assert type(grid.submit(int, "x").exception()) is ValueError
    for size in (100_000, 400_000, 2**21):
        data = os.urandom(size)
        assert [grid.submit(bytes, size).result(), grid.submit(bytes, data).result()] == [bytes(size), data]


def test_a_crash_or_a_time_limit_fails_only_its_call(grid: corpgrid.Executor) -> None:
    futures = [grid.submit(lambda n: os._exit(7) if n == 150 else n, n) for n in range(300)]
    assert type(futures[150].exception()) is corpgrid.WorkerError
    assert [future.result() for future in futures if not future.exception()] == [n for n in range(300) if n != 150]
    with pytest.raises(corpgrid.WorkerError, match="time limit"):
        grid.with_options(time_limit=0.2).submit(time.sleep, 600).result()


def test_a_failed_initializer_fails_all_calls() -> None:
    with corpgrid.Executor(1, initializer=os._exit, initargs=(3,), **LEASED) as executor:
        errors = [future.exception() for future in [executor.submit(abs, n) for n in range(5)]]
    assert all(isinstance(error, concurrent.futures.BrokenExecutor) for error in errors)


def test_the_end_of_a_job_fails_its_calls_and_later_ones_get_a_new_job(api: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    started = threading.Event()
    monkeypatch.setattr("corpgrid._console._write", lambda _, text: started.set() if "started" in text else None)
    monkeypatch.setattr(_called_job, "_IDLE_SECONDS", 0)
    with corpgrid.Executor(2, **LEASED) as executor:
        running = executor.submit(lambda: [print("started"), time.sleep(600)])  # type: ignore[func-returns-value]
        assert started.wait(120)
        api.request("POST", f"{job_of(executor)}/cancel", {})
        with pytest.raises(corpgrid.GridError, match="was cancelled"):
            running.result()
        assert executor.submit(abs, -1).result() == 1
        api.request("POST", f"{job_of(executor)}/cancel", {})
        assert executor.submit(abs, -2).result() == 2
        full = job_of(executor)
        monkeypatch.setattr(_called_job, "MAX_SHARDS", 1)
        assert executor.submit(abs, -3).result() == 3
        assert job_of(executor) != full


def test_a_call_says_why_it_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    explained = threading.Event()
    monkeypatch.setattr("corpgrid._console._write", lambda _, text: explained.set() if "trusted" in text else None)
    with corpgrid.Executor(1, pickle_results=True, **LEASED) as executor:
        executor.submit(abs, 1)
        assert explained.wait(120)
        executor._dispatcher.abort()


def test_a_program_waits_for_its_calls_at_exit(tmp_path: Path) -> None:
    (tmp_path / "main.py").write_text(f"import corpgrid\ngrid = corpgrid.Executor(1, **{LEASED})\ngrid.submit(print, 'apple')")
    env = {**os.environ, "PYTHONPATH": str(Path(corpgrid.__file__).parent.parent)}
    ended = subprocess.run([sys.executable, "main.py"], cwd=tmp_path, env=env, capture_output=True, text=True, check=False)
    assert (ended.returncode, ended.stdout) == (0, "apple\n"), ended.stderr
