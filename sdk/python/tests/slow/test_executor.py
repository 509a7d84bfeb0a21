"""The executor on a real grid whose devices are not trusted."""

import concurrent.futures
import ctypes
import dataclasses
import itertools
import os
import pickle
import random
import signal
import subprocess
import sys
import textwrap
import threading
import time
import uuid
import zlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import cloudpickle
import pytest

import corpgrid
from corpgrid import _batches, _chunks, _open_job, _pickling
from corpgrid._connection import Connection
from corpgrid._worker.messages import BATCH_BYTES

cloudpickle.register_pickle_by_value(sys.modules[__name__])

pytestmark = pytest.mark.usefixtures("empty_project")
SMALL: dict[str, Any] = {"cpus": 0.2, "memory": "256M"}
MODEL = None


@dataclasses.dataclass
class Fitted:
    """Its finalizer keeps it from travelling as data."""

    weight: float

    def __del__(self) -> None:
        pass


@pytest.fixture(scope="module")
def grid() -> Iterator[corpgrid.Executor]:
    with corpgrid.Executor(2, result_limit="2M", **SMALL) as executor:
        yield executor


def jobs_named(api: Connection, name: str) -> list[Any]:
    return [job for job in api.request("GET", "/api/jobs") if job["name"] == name]


def start_script(folder: Path, source: str) -> subprocess.Popen[str]:
    (folder / "main.py").write_text(f"import corpgrid, time\nSMALL = {SMALL}\n{textwrap.dedent(source)}")
    env = {**os.environ, "PYTHONPATH": str(Path(corpgrid.__file__).parent.parent)}
    return subprocess.Popen([sys.executable, "main.py"], cwd=folder, env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def test_many_short_calls_take_few_shards_and_the_job_is_sealed(api: Connection) -> None:
    offset = 3
    with corpgrid.Executor(2, name="many", **SMALL) as executor:
        assert list(executor.map(lambda x: x + offset, range(20_000))) == list(range(3, 20_003))
        job = executor._dispatcher._job
        assert job
        assert job.shards < 500
    assert api.request("POST", f"/api/jobs/{job.id}/results", {"cursor": job._cursor})["closed"]


def test_map_with_a_buffer_takes_an_endless_iterable(grid: corpgrid.Executor) -> None:
    assert list(itertools.islice(grid.map(abs, itertools.count(), buffersize=50), 200)) == list(range(200))


def test_an_exception_has_its_type_and_the_remote_traceback(grid: corpgrid.Executor) -> None:
    def look_up(key: str) -> int:
        return {"a": 1}[key]

    with pytest.raises(KeyError, match="b") as raised:
        grid.submit(look_up, "b").result()
    assert 'in look_up\n    return {"a": 1}[key]' in str(raised.value.__cause__)


def test_what_a_call_prints_is_visible_before_its_result(capsys: pytest.CaptureFixture[str]) -> None:
    with corpgrid.Executor(1, **SMALL) as grid:
        grid.submit(lambda: [print("grüß dich"), print("careful", file=sys.stderr)]).result()
        out, err = capsys.readouterr()
    assert out == "grüß dich\n"
    assert "careful\n" in err


def test_a_subprocess_prints_more_than_the_log_keeps(capsys: pytest.CaptureFixture[str]) -> None:
    with corpgrid.Executor(1, **SMALL) as grid:
        grid.submit(os.system, "yes € | head -n 400000 | tr -d '\\n'; seq 3").result()
    assert capsys.readouterr().out == "€" * 400_000 + "1\n2\n3\n"


def test_bad_calls_raise_clear_errors_and_the_executor_stays_usable(grid: corpgrid.Executor) -> None:
    with pytest.raises(corpgrid.UnpicklableError, match="lock"):
        grid.submit(print, threading.Lock()).result()
    with pytest.raises(corpgrid.TooLargeError, match="limit of 2 MiB"):
        grid.submit(bytes, 3 * 2**20).result()
    with pytest.raises(corpgrid.ResultError, match=r"(?s)Fitted.*pickle_results=True.*trusted devices"):
        grid.submit(Fitted, 1).result()
    assert list(grid.map(bytes, [2**20 + 1] * 12)) == [bytes(2**20 + 1)] * 12


def test_a_callback_that_exits_does_not_stop_the_other_results(grid: corpgrid.Executor) -> None:
    ended = threading.Semaphore(0)
    for future in [grid.submit(time.sleep, 0.01) for _ in range(20)]:
        future.add_done_callback(lambda _: sys.exit())
        future.add_done_callback(lambda _: ended.release())
    assert all(ended.acquire(timeout=120) for _ in range(20))


def test_a_wrong_key_raises_and_the_executor_works_once_it_is_right(monkeypatch: pytest.MonkeyPatch) -> None:
    with corpgrid.Executor(1, **SMALL) as executor:
        with monkeypatch.context() as patch:
            patch.setenv("CORPGRID_KEY", os.environ["CORPGRID_KEY"][:-4] + "0000")
            with pytest.raises(corpgrid.AuthenticationError, match="key"):
                executor.submit(abs, -1)
        assert executor.submit(abs, -1).result() == 1


def test_a_crash_or_an_exceeded_limit_fails_only_its_call(grid: corpgrid.Executor) -> None:
    def work(index: int) -> int:
        if index == 300:
            os._exit(7)
        if index == 500:
            ctypes.string_at(0)
        if index == 700:
            return len(b"x" * 2**30)
        return index

    futures = [grid.submit(work, index) for index in range(1000)]
    errors = {index: error for index, future in enumerate(futures) if (error := future.exception())}
    assert {index: type(error) for index, error in errors.items() if index != 700} == dict.fromkeys((300, 500), corpgrid.WorkerError)
    assert "7" in str(errors[300])
    assert "memory" in repr(errors[700]).lower()
    assert all(future.result() == index for index, future in enumerate(futures) if index not in errors)


def test_a_call_is_ended_at_its_time_limit() -> None:
    with corpgrid.Executor(1, time_limit=2, **SMALL) as executor:
        with pytest.raises(corpgrid.WorkerError, match="time"):
            executor.submit(time.sleep, 600).result()
        assert executor.submit(abs, -1).result() == 1


def test_a_large_argument_is_uploaded_once(grid: corpgrid.Executor, monkeypatch: pytest.MonkeyPatch) -> None:
    sizes: list[int] = []
    upload_all = Connection.upload_all

    def counted(connection: Connection, contents: list[_chunks.Content]) -> None:
        sizes.extend(content.size for content in contents)
        upload_all(connection, contents)

    grid.submit(abs, 0).result()
    monkeypatch.setattr(Connection, "upload_all", counted)
    data = os.urandom(5 * 2**20)
    assert list(grid.map(lambda data, at: data[at], itertools.repeat(data), range(200))) == list(data[:200])
    assert len(data) < sum(sizes) < 1.1 * len(data)


def test_an_initializer_runs_once_in_each_worker() -> None:
    def load(prefix: str) -> None:
        global MODEL
        MODEL = f"{prefix} {uuid.uuid4()}"

    with corpgrid.Executor(1, initializer=load, initargs=("model",), **SMALL) as executor:
        (model,) = {executor.submit(lambda: MODEL).result() for _ in range(5)}
    assert str(model).startswith("model ")


def test_a_failed_initializer_fails_all_calls_with_its_exception() -> None:
    with corpgrid.Executor(1, initializer=int, initargs=("x",), **SMALL) as executor:
        errors = [future.exception() for future in [executor.submit(abs, index) for index in range(20)]]
    assert all(isinstance(error, concurrent.futures.BrokenExecutor) and type(error.__cause__) is ValueError for error in errors)


def test_pickle_results_waits_for_a_trusted_device(trust_devices: Callable[[], None], monkeypatch: pytest.MonkeyPatch) -> None:
    explained = threading.Event()
    monkeypatch.setattr("corpgrid._console._write", lambda _, text: explained.set() if "trusted" in text else None)
    with corpgrid.Executor(1, pickle_results=True, **SMALL) as executor:
        future = executor.submit(Fitted, 2.5)
        assert explained.wait(120)
        assert not future.done()
        trust_devices()
        assert future.result() == Fitted(2.5)


def test_a_worker_that_forges_a_pickle_runs_no_code_on_the_client(tmp_path: Path) -> None:
    def forge(folder: str) -> object:
        class Payload:
            def __reduce__(self) -> Any:
                return os.mkdir, (folder,)

        sys._getframe(1).f_locals["self"]._pickle_results = True
        return Payload()

    with corpgrid.Executor(1, **SMALL) as executor, pytest.raises(corpgrid.ResultError, match="malformed"):
        executor.submit(forge, str(tmp_path / "ran")).result()
    assert list(tmp_path.iterdir()) == []


def test_calls_go_to_a_new_job_when_theirs_has_ended_or_is_full(api: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_open_job, "MAX_SHARDS", 3)
    with corpgrid.Executor(2, name="renewed", **SMALL) as executor:
        assert executor.submit(abs, -1).result() == 1
        api.request("POST", f"/api/jobs/{jobs_named(api, 'renewed')[0]['id']}/cancel", {})
        assert [executor.submit(abs, -index).result() for index in range(5)] == list(range(5))
    assert len(jobs_named(api, "renewed")) == 3


def test_ctrl_c_cancels_the_job_while_its_output_is_visible(api: Connection, tmp_path: Path) -> None:
    source = """
        with corpgrid.Executor(1, name="interrupted", **SMALL) as grid:
            list(grid.map(lambda _: [print("started"), time.sleep(600)], range(5)))
    """
    with start_script(tmp_path, source) as script:
        assert script.stdout
        assert script.stdout.readline() == "started\n"
        script.send_signal(signal.SIGINT)
        assert "KeyboardInterrupt" in script.communicate()[1]
    assert [job["state"] for job in jobs_named(api, "interrupted")] == ["cancelled"]


def test_a_program_waits_for_its_calls_at_exit(tmp_path: Path) -> None:
    (tmp_path / "fruit.py").write_text("def show(): print('apple')")
    source = """
        import fruit
        grids = [corpgrid.Executor(1, **SMALL) for _ in range(2)]
        for grid in grids:
            grid.submit(fruit.show)
        grids[1].shutdown(wait=False)
    """
    with start_script(tmp_path, source) as script:
        out, err = script.communicate()
    assert (script.returncode, out) == (0, "apple\napple\n"), err


def test_values_on_both_sides_of_each_threshold() -> None:
    with corpgrid.Executor(1, memory="4G") as grid:
        for threshold in (_open_job._INLINE_BYTES, _batches._MAX_BYTES, BATCH_BYTES, _chunks._PART_BYTES):
            values = [random.Random(n).randbytes(threshold + n) for n in (-4096, -1, 0, 1)]
            assert [grid.submit(bytes, value).result() for value in values] == values == list(grid.map(bytes, values))
        assert list(grid.map(abs, range(10 * _batches._MAX_CALLS))) == list(range(10 * _batches._MAX_CALLS))
        # An argument becomes a file when it is repeated.
        values = 2 * [random.Random(n).randbytes(2 * _pickling._SHARED_BYTES) for n in range(3 * _batches.MAX_BUNDLES)]
        assert list(grid.map(bytes, values)) == values
        large = pickle.PickleBuffer(bytearray(b"1234567") * (_pickling._COPIED_BYTES // 7 + 1))
        assert grid.submit(zlib.crc32, large).result() == zlib.crc32(large)
