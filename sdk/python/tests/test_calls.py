"""The path of a call without a grid: pickling, batching, the worker program in its own process, and reading its output."""

import functools
import json
import os
import struct
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import corpgrid
from corpgrid._batches import Batcher, Call, shard_of
from corpgrid._console import printable
from corpgrid._options import Options
from corpgrid._outcomes import Record, ending_of, read_records
from corpgrid._pickling import Packed, Packer, pickle_whole
from corpgrid._worker.messages import INITIALIZER_FILE, RECORD, Outcome, Settings

MODEL: Any = None
SETTINGS: dict[str, Any] = {}
RATE = 1


class Worker:
    """Speaks the agent's side of the protocol to the real worker program."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.uploads: list[int] = []
        self.packer = Packer(self._upload)
        self.process: subprocess.Popen[bytes] | None = None

    def _upload(self, name: str, data: bytes | memoryview) -> dict[str, Any]:
        self.uploads.append(len(data))
        (self.folder / ".corpgrid-files").mkdir(exist_ok=True)  # Any other new file of the working directory would be an output.
        (self.folder / ".corpgrid-files" / name).write_bytes(data)
        return {"name": name}

    def call(self, function: Callable[..., object], *args: object) -> Call:
        arguments = self.packer.pack_arguments(args, {})
        return Call(self.packer.pack(function, "the function"), arguments, None, Future())

    def _exchange(self, message: bytes) -> bytes:
        assert self.process
        assert self.process.stdin
        assert self.process.stdout
        self.process.stdin.write(message)
        self.process.stdin.flush()
        while True:
            header_size, body_size = struct.unpack("<II", self.process.stdout.read(8))
            header, body = json.loads(self.process.stdout.read(header_size)), self.process.stdout.read(body_size)
            if header["type"] != "mark":
                return body

    def run(self, *calls: Call) -> list[Any]:
        """The result or the exception of each call."""
        if self.process is None:
            command = ["sh", "-c", 'exec "$0" -m corpgrid._worker 1048576 data 3<&0 4>&1 >&2', sys.executable]
            env = {**os.environ, "TMPDIR": str(self.folder), "PYTHONPATH": str(Path(corpgrid.__file__).parent.parent)}
            self.process = subprocess.Popen(command, cwd=self.folder, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            self._exchange(b"")
        data, files = shard_of(list(calls))
        header = json.dumps(
            {"type": "shard", "files": {file["name"]: str(self.folder / ".corpgrid-files" / file["name"]) for file in files}}
        ).encode()
        _, records = read_records(self._exchange(struct.pack("<II", len(header), len(data)) + header + data), len(calls))
        endings = [ending_of(record, Options(), "desk") for record in records]
        return [error or value for value, error in endings] + (self.run(*calls[len(records) :]) if calls[len(records) :] else [])


@pytest.fixture
def worker(tmp_path: Path) -> Iterator[Worker]:
    worker = Worker(tmp_path)
    yield worker
    if worker.process:
        worker.process.communicate()


def test_each_call_of_a_batch_has_its_own_outcome(worker: Worker) -> None:
    class LocalError(Exception):
        pass

    def fail() -> None:
        raise LocalError("no")

    calls = [worker.call(pow, 2, 10), worker.call(fail), worker.call(object), worker.call(bytes, 2**21), worker.call(sys.exit, 3)]
    value, raised, not_data, large, exited, last = worker.run(*calls, worker.call(abs, -1))
    assert (value, type(raised), type(large), exited.code, last) == (1024, LocalError, corpgrid.TooLargeError, 3, 1)
    assert 'raise LocalError("no")' in str(raised.__cause__)
    assert "pickle_results=True" in str(not_data)


def test_globals_that_the_initializer_sets_stay_and_others_follow_the_client(worker: Worker, monkeypatch: pytest.MonkeyPatch) -> None:
    def load(name: str) -> None:
        global MODEL
        MODEL = name
        SETTINGS["lock"] = threading.Lock()

    (worker.folder / INITIALIZER_FILE).write_bytes(pickle_whole((load, ("large",)), "the initializer"))
    assert worker.run(worker.call(lambda: (MODEL, list(SETTINGS), RATE))) == [("large", ["lock"], 1)]
    monkeypatch.setitem(globals(), "RATE", 2)
    assert worker.run(worker.call(lambda: (MODEL, list(SETTINGS), RATE))) == [("large", ["lock"], 2)]


def test_a_warning_of_an_import_is_no_error_if_the_program_set_its_filter_later(worker: Worker, monkeypatch: pytest.MonkeyPatch) -> None:
    (worker.folder / "dated.py").write_text("import warnings\ndef run(): warnings.warn('call')\nwarnings.warn('import')")
    monkeypatch.syspath_prepend(worker.folder)
    with pytest.warns(UserWarning, match="import"):
        call = worker.call(__import__("dated").run)
    del sys.modules["dated"]
    call.settings = worker.packer.pack(Settings(filters=[("error", None, ("builtins", "Warning"), None, 0)]), "the settings")
    assert [repr(error) for error in worker.run(call)] == ["UserWarning('call')"]


def test_a_failed_initializer_is_the_cause_of_a_start_error(worker: Worker) -> None:
    (worker.folder / INITIALIZER_FILE).write_bytes(pickle_whole((int, ("x",)), "the initializer"))
    (error,) = worker.run(worker.call(abs, 1))
    assert (type(error), type(error.__cause__)) == (corpgrid.StartError, ValueError)


def test_calls_share_no_arguments_and_no_closure_but_one_call_keeps_its_references(worker: Worker) -> None:
    seen: list[int] = []

    def count(array: Any) -> tuple[int, int]:
        seen.append(1)
        array += 1
        return len(seen), int(array[0])

    array, nodes = np.zeros(2**18), [[index] for index in range(20_000)]
    assert worker.run(worker.call(count, array), worker.call(count, array)) == [(1, 1), (1, 1)]
    assert worker.run(worker.call(lambda node, nodes: node is nodes[7], nodes[7], nodes)) == [True]


LARGE: dict[str, Any] = {
    "array": np.arange(2**18),
    "strided array": np.arange(2**19)[::2],
    "bytes": bytes(2**21),
    "bytes in a tuple": (bytes(2**21), 1),
    "text": "é" * 2**20,
    "records": [{"id": index, "name": f"name {index}"} for index in range(80_000)],
    "many arrays": [np.full(5000, index) for index in range(40)],
}


@pytest.mark.parametrize("name", LARGE)
@pytest.mark.slow
def test_a_large_argument_is_uploaded_once(worker: Worker, name: str) -> None:
    large = LARGE[name]
    calls = [worker.call(lambda label, data: (len(label), len(data), repr(data[-1])), ["x"] * index, large) for index in range(4)]
    assert sum(worker.uploads) < 1.1 * len(pickle_whole(large, "it"))
    assert calls[-1].arguments.size < 2**15
    assert worker.run(*calls) == [(index, len(large), repr(large[-1])) for index in range(4)]


@pytest.mark.slow
def test_consecutive_calls_get_large_bytes_without_a_copy(worker: Worker) -> None:
    def is_known(data: bytes) -> tuple[bool, int]:
        global MODEL
        known, MODEL = MODEL is data, data
        return known, data[0]

    calls = [worker.call(is_known, bytes([value]) * 2**21) for value in (1, 1, 2)]
    assert worker.run(*calls) == [(False, 1), (True, 1), (False, 2)]


@pytest.mark.slow
def test_a_large_closure_is_uploaded_once_and_again_after_a_change(worker: Worker) -> None:
    array = np.zeros(2**18)
    calls = [worker.call(lambda: array.sum()) for _ in range(3)]
    array[2**17] = 5
    calls.append(worker.call(lambda: array.sum()))
    assert (len(worker.uploads), worker.run(*calls)) == (2, [0, 0, 0, 5])


def test_a_cached_local_function_travels(worker: Worker) -> None:
    @functools.cache
    def fibonacci(index: int) -> int:
        return index if index < 2 else fibonacci(index - 1) + fibonacci(index - 2)

    assert worker.run(worker.call(fibonacci, 80)) == [fibonacci(80)]


def test_an_unpicklable_argument_is_named(worker: Worker) -> None:
    with pytest.raises(corpgrid.UnpicklableError, match=r"the arguments.*_thread\.lock"):
        worker.call(print, threading.Lock())


def waiting(count: int) -> deque[Call]:
    packed = Packed(((1, (b"",), ()), None), 10, ())
    return deque(Call(packed, packed, "kind", Future()) for _ in range(count))


@pytest.mark.parametrize(
    ("seconds", "calls", "size"), [(None, 1000, 1), (5, 1000, 1), (0.009, 1000, 11), (1e-6, 1000, 250), (1e-6, 4, 1), (1e-6, 1, 1)]
)
def test_a_batch_is_sized_by_measured_time_and_leaves_a_share_for_other_workers(seconds: float | None, calls: int, size: int) -> None:
    batcher = Batcher()
    if seconds is not None:
        batcher.measured("kind", seconds)
    assert len(batcher.take(waiting(calls), 4)[0]) == size


def test_a_cancelled_call_is_not_sent_and_a_sent_one_cannot_be_cancelled() -> None:
    calls = waiting(2)
    first, second = calls
    first.receiver.cancel()
    assert Batcher().take(calls, 1) == ([second], 1)
    assert not second.receiver.cancel()


def test_a_pickle_is_not_loaded_without_pickle_results(tmp_path: Path) -> None:
    class Payload:
        def __reduce__(self) -> Any:
            return os.mkdir, (str(tmp_path / "ran"),)

    for outcome in range(10):
        _, error = ending_of(Record(outcome, 0, pickle_whole(Payload(), "it")), Options(), "desk")
        assert isinstance(error, corpgrid.GridError)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("output", [b"", b"\0", b"\0" + RECORD.pack(Outcome.VALUE, 0, 9) + b"N", b"\0" + (RECORD.pack(0, 0, 1) + b"N") * 3])
def test_an_output_that_does_not_match_its_calls_is_refused(output: bytes) -> None:
    with pytest.raises(corpgrid.ResultError, match="malformed"):
        read_records(output, 2)


def test_printed_text_keeps_colours_but_cannot_command_the_terminal() -> None:
    assert printable("\x1b[31mred\x1b[0m\t\r\n\x1b]52;c;x\x07") == "\x1b[31mred\x1b[0m\t\r\n\ufffd]52;c;x\ufffd"


def test_pickle_results_demands_trusted_devices_whatever_the_job_says() -> None:
    with pytest.raises(ValueError, match="remove the field 'trusted'"):
        Options(pickle_results=True, job={"constraints": {"trusted": False}}).spec({"run": [], "bundles": []}, [])
    options = Options(pickle_results=True, job={"constraints": {"owner": "any"}})
    assert options.spec({"run": [], "bundles": []}, [])["constraints"] == {"trusted": True, "owner": "any"}


def test_a_choice_of_gpu_implies_one_gpu() -> None:
    with corpgrid.Executor(gpu_memory="24G", gpu_type="L4") as executor:
        gpu = executor._options.spec({"run": [], "bundles": []}, [])["resources"]["gpu"]
        assert gpu == {"count": 1, "minMemoryMiB": 24576, "type": "L4"}


@pytest.mark.parametrize("uses", ["matlab", {"matlab": 1}])
def test_counted_resources_reach_the_spec(uses: Any) -> None:
    with corpgrid.Executor(uses=uses) as executor:
        assert executor._options.spec({"run": [], "bundles": []}, [])["resources"]["uses"] == {"matlab": 1}


def test_an_option_that_equals_its_default_is_not_dropped_for_job() -> None:
    job = {"limits": {"memoryMiB": 512}, "resources": {"cores": 4}}

    def reserved(**options: Any) -> object:
        with corpgrid.Executor(job=job, **options) as executor:
            spec = executor._options.spec({"run": [], "bundles": []}, [])
        return spec["resources"]["cores"], spec["limits"]["memoryMiB"]

    assert reserved() == (4, 512)
    with pytest.raises(ValueError, match="remove the field 'memoryMiB' from job"):
        reserved(memory="2G")
    with pytest.raises(ValueError, match="remove the field 'cores' from job"):
        reserved(cpus=1)


@pytest.mark.parametrize("option", [{"max_workers": 0}, {"cpus": 0}, {"memory": "lots"}, {"memory": 2**31}, {"job": {"run": "x"}}], ids=str)
def test_a_bad_option_is_named(option: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=next(iter(option))):
        corpgrid.Executor(**option)
