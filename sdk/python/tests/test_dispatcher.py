"""The executor's threads against a scripted coordinator, on which each test decides how the shards end."""

import asyncio
import importlib
import queue
import sys
import threading
from base64 import b64encode
from collections.abc import Iterator
from concurrent.futures import CancelledError
from pathlib import Path
from typing import Any

import pytest

import corpgrid
from corpgrid import _dispatcher, _futures, _open_job
from corpgrid._batches import Batcher
from corpgrid._environment import Environment
from corpgrid._worker.encode import encode
from corpgrid._worker.messages import RECORD, Outcome
from corpgrid.joblib import Backend

pytestmark = pytest.mark.timeout(60)


def done(outcome: Outcome, value: object) -> dict[str, Any]:
    payload = encode((value, "", None) if isinstance(value, BaseException) else value, 2**20)
    return {"state": "done", "outputBase64": b64encode(b"\0" + RECORD.pack(outcome, 1, len(payload)) + payload).decode()}


ONE = done(Outcome.VALUE, 1)


def failed(message: str, **fields: object) -> dict[str, Any]:
    return {"state": "failed", "reason": "other words", "failure": {"cause": "other", "message": message, **fields}}


FAILED_STARTS = [done(Outcome.INITIALIZER_RAISED, OSError("no GPU")), failed("no GPU", worker="start")]


class Grid:
    """Stands in for the connection."""

    def __init__(self) -> None:
        self.appended: queue.Queue[int] = queue.Queue()
        self.polled = threading.Semaphore(0)
        self.own_files: dict[str, Path] = {}
        self.jobs = 0
        self.record_reads = 0
        self.ends_at_once = False
        self._changed = threading.Condition()
        self._results: list[dict[str, Any]] = []
        self._shards = 0

    def upload_parts(self, *_: object, **__: object) -> str:
        return "0" * 64

    def request(self, method: str, path: str, body: Any = None, **_: object) -> Any:
        with self._changed:
            if path == "/api/jobs":
                self.jobs, self._shards, self._results = self.jobs + 1, 0, []
            elif path.partition("?")[0].endswith("/shards"):
                self._shards += len(body["shards"])
                for shard in range(body["first"], self._shards):
                    self.appended.put(shard)
                if "?cursor=" in path and self.ends_at_once:
                    self.end(self.appended.get(), ONE)
                    return {"page": self._page(int(path.partition("=")[2] or 0))}
            elif path.endswith("/record"):
                self.record_reads += 1
                return {"observations": [], "unwatched": 0, "watchSeconds": 0, "seconds": 0}
            elif path.endswith("/results"):
                self.polled.release()
                seen = int(body["cursor"] or 0)
                self._changed.wait_for(lambda: self._results[seen:], body["waitMs"] / 1000)
                return self._page(seen)
        return {"entries": [], "next": "", "warning": "it does not run on win32-x64"}

    def _page(self, seen: int) -> dict[str, Any]:
        return {"results": self._results[seen:], "cursor": str(len(self._results)), "shards": self._shards, "ended": False}

    def end(self, shard: int, result: dict[str, Any]) -> None:
        with self._changed:
            self._results.append({"shard": shard, **result})
            self._changed.notify_all()

    def end_next(self, result: dict[str, Any]) -> None:
        self.end(self.appended.get(), result)

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_: object) -> None:
        pass

    def close(self) -> None:
        pass


@pytest.fixture
def grid(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Grid:
    monkeypatch.chdir(tmp_path)
    grid = Grid()
    monkeypatch.setattr("corpgrid._executor.Connection", lambda *_: grid)
    spec: dict[str, Any] = {"run": [], "bundles": []}
    monkeypatch.setattr("corpgrid._preparation.describe", lambda *_, **__: Environment(spec, {"pip": "A note."}, grid.own_files))
    monkeypatch.setattr(_dispatcher, "_POLL_SECONDS", 0.01)
    monkeypatch.setattr(_dispatcher, "_HEARTBEAT_SECONDS", 0.01)
    monkeypatch.setattr(_open_job, "_START_PAUSES", (0, 0))
    return grid


@pytest.fixture
def executor(grid: Grid) -> Iterator[corpgrid.Executor]:
    with corpgrid.Executor(2) as executor:
        yield executor
        executor._dispatcher.abort()


def test_an_append_brings_its_result_unless_another_has_followed(grid: Any) -> None:
    job, grid.ends_at_once = _open_job.OpenJob(grid, print), True
    for shard in range(3):
        job.append(shard, [(b"", [])], is_awaited=True)
        assert job.results(0)["results"] == [{"shard": shard, **ONE}]
    assert not grid.polled.acquire(blocking=False)
    job.append(3, [(b"", [])], is_awaited=True)
    job.append(4, [(b"", [])])
    assert job.results(0) == {"results": [{"shard": 3, **ONE}], "cursor": "4", "shards": 5, "ended": False}


def test_calls_that_use_no_files_cost_no_request_for_the_record(grid: Grid, executor: corpgrid.Executor) -> None:
    for _ in range(5):
        future = executor.submit(int)
        grid.end_next(ONE)
        assert future.result() == 1
    executor.shutdown()
    assert grid.record_reads == 1


def test_short_calls_finish_if_the_coordinator_ignores_the_cursor_of_an_append(
    grid: Grid, executor: corpgrid.Executor, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Batcher, "is_short", lambda *_: True)
    monkeypatch.setattr(_dispatcher, "_POLL_SECONDS", 600)
    for _ in range(3):
        future = executor.submit(abs, 1)
        grid.end_next(ONE)
        assert future.result() == 1


def test_an_error_while_reading_a_result_fails_only_its_call(
    grid: Grid, executor: corpgrid.Executor, monkeypatch: pytest.MonkeyPatch
) -> None:
    future = executor.submit(abs, 1)
    grid.end_next(done(Outcome.RAISED, ModuleNotFoundError(10**5000, name="pip")))
    assert type(future.exception()) is ModuleNotFoundError
    monkeypatch.setattr(_dispatcher, "ending_of", lambda *_: sys.exit())
    future = executor.submit(abs, 1)
    grid.end_next(ONE)
    assert type(future.exception()) is corpgrid.ResultError


def test_a_call_that_ran_twice_is_delivered_once(grid: Grid, executor: corpgrid.Executor) -> None:
    delivered: queue.Queue[int] = queue.Queue()
    lost = failed("the program ended with SIGKILL", cause="signal", signal="SIGKILL", worker="shard")
    for value, failures in ((1, [lost]), (2, [])):
        executor.submit(abs, value).add_done_callback(lambda future: delivered.put(future.result()))
        for result in (*failures, done(Outcome.VALUE, value)):
            grid.end_next(result)
        assert delivered.get() == value
    assert (delivered.qsize(), grid.appended.qsize()) == (0, 0)


def test_a_detached_map_is_closed_at_once_and_collected_in_order(grid: Grid, monkeypatch: pytest.MonkeyPatch) -> None:
    sent: dict[str, Any] = {}

    def upload_parts(self, *_: object, **__: object) -> str:
        return "0" * 64

    def request(method: str, path: str, body: Any = None, **_: object) -> Any:
        name = path.rpartition("/")[2]
        sent[name] = body
        if name == "whoami":
            return {"tenant": "lab", "name": "ann", "sharesWork": True}
        if name.startswith("jobs?"):
            own = {"id": "1", "name": "night", "submittedAt": 0, "submittedBy": "ann", "tenant": "lab", "open": {"closed": True}}
            newer = {**own, "id": "2", "submittedBy": "bob", "state": "done"}
            mine = [own] if "jobs" in sent else []
            return mine if "mine=true" in name else [newer, *mine]
        if path == "/api/jobs/2/description":
            return {"command": ["data"], "env": {"DETACHED_CALLS": "1 0 1 other"}}
        if name == "description":
            return {"command": ["data"], "env": sent["jobs"]["spec"]["env"]}
        return Grid.request(grid, method, path, body)

    monkeypatch.setattr(grid, "request", request)
    with corpgrid.Executor(2) as executor:
        executor.map(abs, range(3), detach="night")
    assert (grid.appended.qsize(), "close" in sent, "cancel" in sent) == (3, True, False)
    for shard in (2, 0, 1):
        grid.end(shard, done(Outcome.VALUE, shard))
    with corpgrid.Executor(2) as executor:
        assert list(executor.collect("night")) == [0, 1, 2]


def test_a_system_that_lacks_a_package_is_named_once(grid: Grid, capsys: pytest.CaptureFixture[str]) -> None:
    with corpgrid.Executor(2, os="any") as executor:
        for _ in range(2):
            future = executor.submit(abs, 1)
            grid.end_next(ONE)
            assert future.result() == 1
    assert capsys.readouterr().err.count("corpgrid: warning: it does not run on win32-x64\n") == 1


@pytest.mark.parametrize("kind", [KeyboardInterrupt, asyncio.CancelledError, SystemExit])
def test_a_callback_that_raises_does_not_stop_the_results(grid: Grid, executor: corpgrid.Executor, kind: type[BaseException]) -> None:
    executor.submit(abs, 1).add_done_callback(lambda future: future.result())
    second = executor.submit(abs, 1)
    grid.end_next(done(Outcome.RAISED, kind()))
    grid.end_next(ONE)
    assert second.result() == 1


@pytest.mark.parametrize("failure", FAILED_STARTS)
def test_a_failed_start_waits_for_a_machine_that_is_still_loading(grid: Grid, executor: corpgrid.Executor, failure: Any) -> None:
    futures = [executor.submit(abs, 1) for _ in range(2)]
    slow, fast = grid.appended.get(), grid.appended.get()
    grid.end(fast, failure)
    grid.end(slow, ONE)
    grid.end_next(failure)
    grid.end_next(ONE)
    assert [future.result() for future in futures] == [1, 1]


@pytest.mark.parametrize("failure", FAILED_STARTS)
def test_all_calls_fail_without_a_repeat_if_no_worker_starts(grid: Grid, executor: corpgrid.Executor, failure: Any) -> None:
    futures = [executor.submit(abs, 1) for _ in range(20)]
    for shard in [grid.appended.get(), grid.appended.get()]:
        grid.end(shard, failure)
    for error in [future.exception() for future in futures]:
        assert isinstance(error, corpgrid.StartError)
        assert "no GPU" in f"{error} {error.__cause__}"
    assert grid.appended.empty()


def test_failed_starts_after_a_result_are_repeated_a_bounded_number_of_times(grid: Grid, executor: corpgrid.Executor) -> None:
    for results in ([ONE], [*FAILED_STARTS, ONE], [*FAILED_STARTS, FAILED_STARTS[0]]):
        future = executor.submit(abs, 1)
        for result in results:
            grid.end_next(result)
        assert isinstance(future.exception(), corpgrid.StartError) == (results[-1] is not ONE)


@pytest.mark.parametrize(("signal", "item", "runs"), [("SIGSEGV", 0, 1), ("SIGKILL", 0, 4), ("SIGSEGV", None, 4)])
def test_a_call_is_repeated_unless_it_has_crashed_its_worker(
    grid: Grid, executor: corpgrid.Executor, signal: str, item: int | None, runs: int
) -> None:
    message = f"the program ended with {signal}"
    marked = {} if item is None else {"item": item}
    failure = {"cause": "signal", "message": message, "worker": "shard", "signal": signal, **marked}
    future = executor.submit(abs, 1)
    for _ in range(runs):
        grid.end_next({"state": "failed", "reason": "other words", "failure": failure})
    error = future.exception()
    assert isinstance(error, corpgrid.WorkerError)
    assert error.failure == failure
    assert grid.appended.empty()


def test_the_calls_that_were_batched_with_a_stopped_one_are_sent_again(grid: Grid, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("corpgrid._batches.Batcher.take", lambda self, waiting, _, take=Batcher.take: take(self, waiting, 1))
    with corpgrid.Executor(1) as executor:
        executor._dispatcher._batcher.measured("abs", 0)
        executor._dispatcher.session()
        with executor._dispatcher._lock:
            stopped, other = executor.submit(abs, 1), executor.submit(abs, 1)
        shard = grid.appended.get()
        assert executor.cancel(stopped)
        grid.end(shard, failed("its client stopped it"))
        grid.end_next(ONE)
        assert (type(stopped.exception()), other.result()) == (CancelledError, 1)
    assert grid.appended.empty()


def test_durable_false_is_refused_with_detach(grid: Grid) -> None:
    with corpgrid.Executor(1, durable=False) as executor, pytest.raises(ValueError, match="detach"):
        executor.map(abs, [1], detach="sweep")
    with pytest.raises(TypeError, match="durable"):
        corpgrid.Executor(durable="no")  # type: ignore[arg-type]


def test_a_blocked_callback_does_not_stop_the_heartbeat(grid: Grid, executor: corpgrid.Executor) -> None:
    beats: queue.Queue[bool] = queue.Queue()

    def block(_: object) -> None:
        grid.polled = threading.Semaphore(0)
        beats.put(all(grid.polled.acquire(timeout=20) for _ in range(2)))

    executor.submit(abs, 1).add_done_callback(block)
    grid.end_next(ONE)
    assert beats.get()


def test_the_waits_of_the_program_are_short_enough_for_ctrl_c_on_windows(monkeypatch: pytest.MonkeyPatch) -> None:
    steps: list[float] = []

    def interrupted(seconds: float) -> None:
        steps.append(seconds)
        raise KeyboardInterrupt

    future: _futures.Future[int] = _futures.Future(lambda: None)
    monkeypatch.setattr(future._condition, "wait", interrupted)
    for wait in (future.result, future.exception, _futures.Slot(future._condition).wait):
        with pytest.raises(KeyboardInterrupt):
            wait(None)
    assert steps == [_futures.STEP_SECONDS] * 3


def test_a_reloaded_module_gets_new_workers(
    grid: Grid, executor: corpgrid.Executor, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = grid.own_files["edited.py"] = tmp_path / "edited.py"
    file.write_text("")
    monkeypatch.syspath_prepend(tmp_path)
    module = importlib.import_module("edited")
    jobs = []
    for step in (lambda: None, lambda: importlib.reload(module), lambda: file.write_text("x = 1"), lambda: importlib.reload(module)):
        step()
        future = executor.submit(abs, 1)
        grid.end_next(ONE)
        future.result()
        jobs.append(grid.jobs)
    del sys.modules["edited"]
    assert jobs == [1, 1, 1, 2]


def test_joblib_loops_share_an_executor_only_while_the_options_have_the_same_content(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("corpgrid.joblib._shared", [])
    settings, job = {"rate": 1}, {"network": {"allow": ["a.example"]}}
    executors = []
    for rate, host in ((1, "a.example"), (1, "a.example"), (2, "a.example"), (2, "b.example")):
        settings["rate"], job["network"]["allow"][0] = rate, host
        executors.append(Backend(initializer=print, initargs=(settings,), job=job)._executor)
    assert [executors.index(each) for each in executors] == [0, 0, 2, 3]


def test_a_failed_joblib_loop_stops_its_job_only_if_no_other_call_uses_it(grid: Grid, executor: corpgrid.Executor) -> None:
    backend = Backend(executor=executor)
    own, unrelated = executor.submit(abs, 1), executor.submit(abs, 1)
    backend._futures.add(own)
    backend.abort_everything()
    grid.appended.get()
    grid.end_next(ONE)
    assert unrelated.result() == 1
    backend.abort_everything()
    assert isinstance(own.exception(), CancelledError)


@pytest.mark.parametrize(
    ("options", "constraints"),
    [
        ({"power": "any"}, {"os": ["darwin"], "power": "any"}),
        ({"os": "linux"}, {"os": ["linux"]}),
        ({"pool": "lab"}, {"pools": ["lab"]}),
        ({"job": {"secrets": ["TOKEN"]}}, {}),
    ],
)
def test_the_system_of_a_lone_mac_is_the_default_and_is_named(
    grid: Grid, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], options: dict[str, Any], constraints: object
) -> None:
    monkeypatch.setattr(grid, "request", lambda *_: [{"os": "darwin", "defaultSystem": "darwin"}])
    with corpgrid.Executor(2, **options) as executor:
        assert executor._dispatcher.session().spec["constraints"] == constraints
    assert ("calls run on macOS" in capsys.readouterr().err) == ("power" in options)


@pytest.mark.parametrize("step", ["corpgrid._open_job.OpenJob.cancel", "corpgrid._dispatcher.Dispatcher._fail"])
def test_a_second_ctrl_c_does_not_make_the_shutdown_wait_for_ever(grid: Grid, monkeypatch: pytest.MonkeyPatch, step: str) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    executor = corpgrid.Executor(1)
    executor.submit(abs, 1)
    grid.appended.get()
    with monkeypatch.context() as patch:
        patch.setattr(step, interrupt)
        with pytest.raises(KeyboardInterrupt):
            executor._dispatcher.abort()
    executor.shutdown()
    assert not any(thread.is_alive() for thread in executor._dispatcher._threads)
