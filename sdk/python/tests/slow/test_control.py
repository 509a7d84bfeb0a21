"""Retries, time limits and cancellation of single calls, and detached maps, on a real grid."""

import ctypes
import os
import subprocess
import sys
import threading
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import CancelledError
from pathlib import Path
from typing import Any

import cloudpickle
import pytest

import corpgrid
from corpgrid import _detached
from corpgrid._connection import Connection

cloudpickle.register_pickle_by_value(sys.modules[__name__])

SMALL: dict[str, Any] = {"cpus": 0.2, "memory": "256M", "pip": "packaging"}
TRIES = 0


@pytest.fixture(scope="module")
def grid() -> Iterator[corpgrid.Executor]:
    with corpgrid.Executor(2, **SMALL) as executor:
        yield executor


def test_a_call_is_tried_again_with_fresh_arguments() -> None:
    def flaky(items: list[int], failures: int) -> int:
        global TRIES
        TRIES += 1
        item = items.pop()
        if TRIES % (failures + 1):
            raise TimeoutError(TRIES)
        return item

    with corpgrid.Executor(1, retries=2, **SMALL) as executor:
        assert executor.submit(flaky, [7], 2).result() == 7
        assert executor.with_options(retries=1).submit(flaky, [7], 99).exception().args == (5,)  # type: ignore[union-attr]


def test_a_time_limit_ends_one_call_even_in_compiled_code(grid: corpgrid.Executor) -> None:
    limited = grid.with_options(time_limit=0.5)
    assert limited.submit(abs, -1).result() == 1
    with pytest.raises(corpgrid.WorkerError, match="time limit"):
        limited.submit(lambda: sum(range(10**15))).result()
    assert list(grid.map(time.sleep, [1, 1])) == [None, None]


@pytest.mark.parametrize("durable", [True, False])
def test_a_running_call_is_stopped_and_the_other_one_goes_on(monkeypatch: pytest.MonkeyPatch, durable: bool) -> None:
    started = threading.Semaphore(0)

    def write(_: str, text: str) -> None:
        for _line in range(text.count("started")):
            started.release()

    monkeypatch.setattr("corpgrid._console._write", write)
    with corpgrid.Executor(2, durable=durable, **SMALL) as executor:
        first, second = [executor.submit(lambda: [print("started"), time.sleep(600)]) for _ in range(2)]  # type: ignore[func-returns-value]
        assert all(started.acquire(timeout=300) for _ in range(2))
        assert not first.cancel()
        assert executor.cancel(first)
        with pytest.raises(CancelledError):
            first.result()
        # Only the stopped call can have made room for this one.
        assert (third := executor.submit(abs, -1)).result() == 1
        assert (executor.cancel(third), second.done(), started.acquire(blocking=False)) == (False, False, False)
        assert executor.cancel(second)


def test_a_crash_names_its_line_and_a_nested_executor_its_cause(grid: corpgrid.Executor) -> None:
    def crash() -> None:
        ctypes.string_at(0)

    assert "in crash" in str(grid.submit(crash).exception())
    assert "no key" in str(grid.submit(lambda: corpgrid.Executor().submit(abs, 1)).exception())


def test_a_detached_map_outlives_its_client_and_is_collected_in_order(
    api: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    name = f"sweep {uuid.uuid4()}"
    (tmp_path / "main.py").write_text(f"""
import corpgrid, os, pathlib, time
def work(n):
    time.sleep(0.5 if n == 0 else 0)
    pathlib.Path(f"{{n}}.txt").write_text(str(n))
    return 12 // (3 - n)
corpgrid.Executor(2, outputs="*.txt", **{SMALL}).map(work, range(5), detach={name!r})
os._exit(0)
""")
    env = {**os.environ, "PYTHONPATH": str(Path(corpgrid.__file__).parent.parent)}
    for _ in range(2):
        subprocess.run([sys.executable, "main.py"], cwd=tmp_path, env=env, check=True)
    assert [job["open"] for job in api.request("GET", "/api/jobs") if job["name"] == name] == [{"closed": True}]
    monkeypatch.chdir(tmp_path)
    with corpgrid.Executor(outputs="*.txt", **SMALL) as executor:
        results = list(executor.collect(name, return_exceptions=True))
        assert [*results[:3], type(results[3]), *results[4:]] == [4, 6, 12, ZeroDivisionError, -12]
        assert sorted(file.name for file in tmp_path.glob("*.txt")) == [f"{n}.txt" for n in range(5)]
        with pytest.raises(ZeroDivisionError):
            list(executor.collect(name))
        with pytest.raises(corpgrid.ConflictError, match="collect"):
            executor.map(abs, [1], detach=name)
        with pytest.raises(corpgrid.NotFoundError):
            executor.collect("unknown")
    with pytest.raises(corpgrid.OutputError, match="outputs="):
        next(corpgrid.Executor(outputs=[]).collect(name))
    with pytest.raises(corpgrid.ConflictError, match="pickle_results=False"):
        corpgrid.Executor(pickle_results=True).collect(name)


def test_a_detached_map_may_be_empty_or_have_more_calls_than_shards(grid: corpgrid.Executor, monkeypatch: pytest.MonkeyPatch) -> None:
    def slow(n: int) -> int:
        time.sleep(0.6 if n == 0 else 0)
        return n

    monkeypatch.setattr(_detached, "_MAX_SHARDS", 3)
    assert list(grid.map(slow, range(10), detach=str(uuid.uuid4()))) == list(range(10))
    assert list(grid.map(slow, [], detach=str(uuid.uuid4()))) == []


@pytest.mark.parametrize("durable", [True, False])
def test_a_single_worker_keeps_its_state_through_a_crash_and_changed_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, durable: bool
) -> None:
    def count(command: str = "") -> tuple[int, str]:
        vars(sys)["count"] = vars(sys).get("count", 0) + 1
        return vars(sys)["count"], command and subprocess.check_output(command, shell=True, text=True)

    monkeypatch.chdir(tmp_path)
    Path("out").mkdir()
    Path("out/given").write_text("first")
    with corpgrid.Executor(1, files=["out"], durable=durable, **SMALL) as executor:
        assert executor.submit(count).result() == (1, "")
        assert type(executor.submit(os._exit, 7).exception()) is corpgrid.WorkerError
        assert executor.submit(count, "mkdir out/new; cp out/given out/new/copy").result() == (2, "")
        Path("out/given").write_text("second")
        Path("out/added").write_text("third")
        assert executor.submit(count, "cat out/new/* out/given out/added | tee out/new/all").result() == (3, "firstsecondthird")
        Path("out/new/copy").unlink()
        assert executor.submit(count, "ls out/new").result() == (4, "all\n")
        assert type(executor.submit(os._exit, 7).exception()) is corpgrid.WorkerError
        assert "cannot be repeated" in str(executor.submit(count).exception())
        assert executor.submit(count, "cat out/new/all").result() == (1, "firstsecondthird")


def test_the_only_worker_of_a_detached_map_keeps_its_state() -> None:
    def count(_: int) -> int:
        vars(sys)["count"] = vars(sys).get("count", 0) + 1
        return int(vars(sys)["count"])

    with corpgrid.Executor(1, **SMALL) as executor:
        assert list(executor.map(count, range(100), detach=str(uuid.uuid4()))) == [*range(1, 101)]
