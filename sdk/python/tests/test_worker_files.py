"""Calls that use files, run by the real executor and worker program."""

import atexit
import glob
import importlib
import logging.handlers
import multiprocessing.pool
import multiprocessing.util
import os
import pickle
import queue
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ProcessPoolExecutor, ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import cloudpickle
import joblib
import pytest
from local_grid import LocalGrid

import corpgrid
from corpgrid._detached import Collection
from corpgrid._options import Options
from corpgrid._worker.output import LIVE_BYTES

pytestmark = [pytest.mark.slow, pytest.mark.timeout(120), pytest.mark.filterwarnings("error::UserWarning")]


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    for patch in LocalGrid().patches():
        monkeypatch.setattr(*patch)
    cloudpickle.register_pickle_by_value(sys.modules[__name__])
    yield
    cloudpickle.unregister_pickle_by_value(sys.modules[__name__])


def run(function: Callable[..., object], *args: object, **options: Any) -> Any:
    """The result or the exception of one call in a new executor, as in another run of a script."""
    with corpgrid.Executor(1, **options) as executor:
        future = executor.submit(function, *args)
        return future.exception() or future.result()


def write(files: dict[str, str]) -> None:
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)


def append(name: str = "log") -> None:
    with open(name, "a") as file:
        file.write("new\n")


def read_or_default(name: str) -> str:
    try:
        return Path(name).read_text()
    except OSError:
        return "default"


SEARCHES: dict[str, Callable[[], object]] = {
    "listdir": lambda: sorted(os.listdir("data")),
    "iterdir": lambda: sorted(Path("data").iterdir()),
    "scandir": lambda: sorted(each.name for each in os.scandir("data")),
    "glob": lambda: sorted(glob.glob("data/*.csv")),
    "rglob": lambda: sorted(Path().rglob("*.csv")),
    "walk": lambda: [sorted(names) for *_, names in os.walk("data")],
    "exists": lambda: os.path.exists("data/other[1].csv"),
    "open": lambda: read_or_default("data/other[1].csv"),
}


@pytest.mark.parametrize("name", SEARCHES)
def test_a_call_that_misses_a_file_runs_again_with_the_project(name: str) -> None:
    write({"data/sent.csv": "", "data/other[1].csv": "1"})
    assert run(SEARCHES[name], files="data/sent.csv") == SEARCHES[name]()


def test_absolute_paths_of_the_project_work_in_both_directions(tmp_path: Path) -> None:
    write({"a.txt": "text"})
    Path("out").mkdir()
    assert (
        run(lambda source, target: target.write_text(source.read_text()) and target, tmp_path / "a.txt", tmp_path / "out/b")
        == tmp_path / "out/b"
    )
    assert Path("out/b").read_text() == "text"
    assert run(lambda: write({"c": ""}) or os.path.abspath("c")) == str(tmp_path / "c")
    given = SimpleNamespace(path=str(tmp_path / "a.txt"))
    assert run(lambda each: (each, f"{each.path}: {Path(each.path).read_text()}"), given) == (given, f"{given.path}: text")
    assert run(open, str(tmp_path / "none"), files="a.txt").filename == str(tmp_path / "none")
    assert "relative paths" in str(run(lambda: write({"d": ""}) or deque([os.path.abspath("d")])))


def test_a_call_sees_the_projects_name_and_no_file_of_the_worker_and_writes_the_clients_paths(tmp_path: Path) -> None:
    assert run(lambda: (Path.cwd().name, os.listdir(), write({"a": os.path.abspath("b")}))) == (tmp_path.name, [], None)
    assert Path("a").read_text() == str(tmp_path / "b")


def test_a_miss_that_cannot_be_repaired_raises_with_the_fix() -> None:
    write({".gitignore": "ignored.txt", "ignored.txt": "", ".hidden": "", "db.yaml": "password: correct-horse", "plain.txt": "plain"})
    subprocess.run(["git", "init", "-q"], check=True)
    with corpgrid.Executor(2) as executor:
        for name in ("ignored.txt", ".hidden", "db.yaml"):
            with pytest.raises(corpgrid.NotReproducibleError, match=f"found no {name}"):
                executor.submit(read_or_default, name).result()
        assert list(executor.map(read_or_default, ["plain.txt", "nowhere"])) == ["plain", "default"]
    assert 'files=["plain.txt"]' in run(read_or_default, "plain.txt", job={"network": {"allow": ["example.com"]}}).fix


def test_a_miss_does_not_start_the_state_of_a_single_worker_again(monkeypatch: pytest.MonkeyPatch) -> None:
    def count(name: str, how: str = "") -> tuple[int, str]:
        vars(sys)["count"] = vars(sys).get("count", 0) + 1
        if how == "writes":
            Path("written").touch()
        return vars(sys)["count"], os.urandom(8).hex() if how == "is random" else read_or_default(name)

    def third(workers: int, how: str = "", **options: Any) -> Any:
        with corpgrid.Executor(workers, **options) as executor:
            for _ in range(2):
                executor.submit(count, "nowhere", how).result()
            future = executor.submit(count, "a")
            return future.exception() or future.result()

    write({"a": "text"})
    assert third(1, "writes") == (3, "text")
    os.remove("written")  # Otherwise the first call would miss it, and get the project.
    monkeypatch.setattr("corpgrid._files.inputs._SMALL_BYTES", 1)
    assert third(1) == (3, "text")
    assert 'files=["a"]' in third(1, "writes").fix
    assert "gave other results" in third(1, "is random").message
    assert third(1, "writes", files="a") == (3, "text")
    assert third(2) == (1, "text")


def test_no_call_keeps_a_value_that_was_computed_without_a_file() -> None:
    write({"rate": "5"})

    def cached() -> str:
        return os.environ.get("CACHED") or os.environ.setdefault("CACHED", read_or_default("rate"))

    with corpgrid.Executor(1) as executor:
        assert list(executor.map(lambda _: cached(), range(20))) == ["5"] * 20


def test_a_second_run_replaces_its_outputs_but_no_edited_file_and_none_of_the_user() -> None:
    for text in ("first", "second"):
        assert run(write, {"out/a": text}) is None
        assert Path("out/a").read_text() == text
    Path.cwd().rename(f"{Path.cwd()}-renamed")
    assert run(write, {"out/a": "renamed"}) is None
    write({"out/a": "edited", "mine": "same"})
    assert run(write, {"mine": "same"}) is None
    for name in ("out/a", "mine"):
        assert f'outputs=["{name}"]' in run(write, {name: "third"}).fix
    assert run(write, {"out/a": "third"}, outputs="out/a") is None
    assert (Path("out/a").read_text(), Path("mine").read_text()) == ("third", "same")


def test_a_later_call_reads_and_extends_the_output_of_an_earlier_one() -> None:
    with corpgrid.Executor(1) as executor:
        for _ in range(2):
            executor.submit(append).result()
    assert run(append) is None
    assert Path("log").read_text() == "new\n" * 3


def test_an_append_keeps_the_earlier_lines() -> None:
    write({"log": "old\n"})
    assert run(append, outputs="log") is None
    assert Path("log").read_text() == "old\nnew\n"


def test_concurrent_calls_cannot_overwrite_each_others_file() -> None:
    with corpgrid.Executor(2) as executor:
        gate = Future[None]()
        first, second = (executor.submit(lambda text, _: write({"a": text}), text, gate) for text in "12")
        gate.set_result(None)
    assert first.result() is None
    assert "also written by another call" in str(second.exception())


def test_caches_stay_on_the_worker() -> None:
    square = joblib.Memory("cache", verbose=0).cache(lambda number: number**2)
    assert square(2) == 4
    before = sorted(Path().rglob("*"))
    assert [run(square, 2), run(square, 3)] == [4, 9]
    assert run(lambda: write({".mypy_cache/a": "", "target/CACHEDIR.TAG": "", "target/b": ""}) or len(tempfile.mkstemp())) == 2
    assert sorted(Path().rglob("*")) == before


@pytest.mark.parametrize("name", [".cache/a", ".results_cache/a", "out/.history", "out/a.pyc", "out/.gitignore"])
def test_a_file_with_a_name_like_that_of_a_cache_is_not_dropped(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "not trusted" in str(run(write, {name: "*"}))
    monkeypatch.setattr("corpgrid._files.outputs.Outputs._is_trusted", lambda *_: True)
    assert run(write, {name: "*"}) is None
    assert Path(name).read_text() == "*"


def test_a_change_that_cannot_arrive_raises_unless_outputs_leaves_it_out() -> None:
    write({"a": ""})
    assert "was deleted, but is a file of yours" in str(run(os.remove, "a", files="a"))
    assert run(lambda: os.remove("a") or write({"b": "", "c": ""}), files="a", outputs="b") is None
    assert sorted(os.listdir()) == ["a", "b"]


def test_text_and_log_records_beyond_the_size_of_the_log_arrive(
    capfd: pytest.CaptureFixture[str], caplog: pytest.LogCaptureFixture
) -> None:
    def work() -> None:
        print("é" * 2**20)
        try:
            raise KeyError("k")
        except KeyError:
            logging.getLogger("study").exception("fold %d", 7, extra={"score": 0.5})

    assert run(work) is None
    held, logged = capfd.readouterr()  # The local grid's log is its stderr.
    assert logged + held == "é" * 2**20 + "\n"
    (record,) = caplog.records
    assert (record.name, record.getMessage(), record.score) == ("study", "fold 7", 0.5)
    assert record.exc_text.endswith("KeyError: 'k'")


def test_what_a_subprocess_prints_beyond_the_size_of_the_log_arrives(capfd: pytest.CaptureFixture[str]) -> None:
    assert run(os.system, "seq 300000") == 0
    held, logged = capfd.readouterr()
    assert 0 < len(logged) <= LIVE_BYTES
    assert logged + held == "".join(f"{number + 1}\n" for number in range(300_000))


def test_empty_folders_modes_and_times_arrive() -> None:
    assert (
        run(os.system, "mkdir -p a/empty .hidden; cd a; touch tool text key; chmod 750 . tool; chmod 600 key; touch -t 200101010000 text")
        == 0
    )
    assert sorted(map(str, Path().rglob("*"))) == ["a", "a/empty", "a/key", "a/text", "a/tool"]
    assert [os.stat(name).st_mode & 0o777 for name in ("a", "a/tool", "a/key")] == [0o750, 0o750, 0o600]
    assert os.path.getmtime("a/text") < 10**9
    assert run(os.mkdir, "a/empty/inner") is None
    assert Path("a/empty/inner").is_dir()
    assert run(os.chmod, "a/text", 0o400) is None
    assert run(shutil.copy, "a/key", "copy") == "copy"
    assert [os.stat(name).st_mode & 0o777 for name in ("a/text", "copy")] == [0o400, 0o600]
    write({"mine": ""})
    assert 'outputs=["mine"]' in run(os.chmod, "mine", 0o700).fix
    assert "written by everyone" in str(run(os.system, "touch open; chmod 666 open"))


def test_links_arrive_as_links_also_in_a_second_run() -> None:
    write({"sent": "mine"})
    for name in ("one", "two"):
        assert run(os.system, f"mkdir {name}; echo {name} > {name}/a; ln -sfn {name} latest; ln -s ../sent {name}/b", files="sent") == 0
        assert [os.readlink("latest"), os.readlink(f"{name}/b")] == [name, "../sent"]
    assert run(read_or_default, "latest/a") == "two\n"
    assert "would replace" in str(run(write, {"two/b": "other"}))
    assert Path("sent").read_text() == "mine"


@pytest.mark.parametrize("target", [".", "..", "/etc/passwd", "private", "private/a", "nowhere", "out/../private"])
def test_an_untrusted_device_links_only_to_what_it_has_had(target: str) -> None:
    write({"private/a": ""})
    assert "not trusted" in str(run(lambda: write({"out/a": ""}) or os.symlink(target, "link"), max_tasks_per_child=1))
    assert os.listdir() == ["private"]


def test_a_change_of_an_unsent_path_is_not_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(Path.cwd())
    write({"old": "", "full/a": "", "full/.hidden": "", "plugins/one.py": "NAME = 1"})
    Path("empty").mkdir()
    assert 'outputs=["old", "**"]' in run(lambda: Path("old").unlink(missing_ok=True)).fix
    assert (run(lambda: os.rmdir("empty")), Path("empty").exists()) == (None, False)
    assert type(run(lambda: os.mkdir("full"))) is FileExistsError
    assert run(lambda: os.makedirs("full", exist_ok=True), job={"network": {"allow": ["example.com"]}}) is None
    assert 'files=["full/.hidden"]' in run(lambda: shutil.copytree("full", "copy")).fix
    assert run(lambda name: importlib.import_module(f"plugins.{name}").NAME, "one") == 1
    assert "hidden" in str(run(write, {"new/.gitignore": "*.o"}))


def test_what_a_thread_or_an_open_file_writes_arrives() -> None:
    assert run(lambda: threading.Timer(0.05, write, [{"late": "1"}]).start()) is None
    with corpgrid.Executor(1, initializer=lambda: setattr(sys, "kept", open("log", "w"))) as executor:
        list(executor.map(lambda number: print(number, file=vars(sys)["kept"]), range(3)))
    assert [Path("late").read_text(), Path("log").read_text()] == ["1", "0\n1\n2\n"]


def test_an_output_does_not_detach_a_file_that_the_program_has_open() -> None:
    with open("log", "a") as file:
        assert run(append, outputs="log") is None
        file.write("last\n")
    assert Path("log").read_text() == "new\nlast\n"


def test_files_outside_the_project_that_the_program_names_raise(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "sandbox").mkdir()
    write({"home/.rc": "", "project/a": ""})
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.chdir("project")
    env = dict.fromkeys(("HOME", "TMPDIR"), str(tmp_path / "sandbox"))
    assert "found no ../home/.rc" in str(run(lambda: read_or_default(os.path.expanduser("~/.rc")), env=env))
    assert "cannot arrive" in str(run(lambda: write({os.path.expanduser("~/.app/result"): ""}), env=env))
    assert "cannot arrive" in str(run(lambda: write({f"{tempfile.gettempdir()}/result": ""}), env=env))
    assert "temporary file" in str(run(tempfile.mkstemp, env=env))


def test_the_working_directory_is_that_of_the_first_call() -> None:
    write({"a": "outer", "data/a": "inner"})
    with corpgrid.Executor(1) as executor:
        os.chdir("data")
        assert executor.submit(read_or_default, "a").result() == "inner"


def test_a_file_that_changes_while_calls_are_unfinished_arrives(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("corpgrid._preparation.Session._is_due", lambda *_: False)
    write({"a": "old"})
    with corpgrid.Executor(1, files="a", outputs="a") as executor:
        executor.submit(abs, gate := Future[int]())
        try:
            assert executor.submit(read_or_default, "a").result() == "old"
            write({"a": "newer"})
            assert executor.submit(read_or_default, "a").result() == "newer"
        finally:
            gate.set_result(0)


def test_pickles_are_not_collected_from_a_job_for_all_devices() -> None:
    job = {"id": "1", "name": "n", "tenant": "t", "submittedBy": "ann", "open": {}}
    caller = {"tenant": "t", "name": "ann"}
    connection = Mock()
    connection.request.side_effect = [caller, [job], {"command": ["pickle"], "env": {"DETACHED_CALLS": "1 1 1 x"}}]
    with pytest.raises(corpgrid.ConflictError, match="not limited to trusted devices"):
        Collection(connection, Options(pickle_results=True), "n", Mock())


def test_what_a_thread_pool_or_a_dropped_subprocess_writes_later_arrives() -> None:
    assert run(lambda: bool(ThreadPoolExecutor().submit(lambda: time.sleep(0.05) or write({"task": "1"})))) is True
    assert run(lambda: bool(subprocess.Popen("sleep 0.05; echo 2 > process", shell=True))) is True
    assert [Path("task").read_text(), Path("process").read_text()] == ["1", "2\n"]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows the processes of a call")
def test_what_a_background_or_a_kept_process_writes_later_arrives() -> None:
    def keep(line: str, **options: Any) -> None:
        vars(sys)["kept"] = subprocess.Popen(line, shell=True, **options)

    with corpgrid.Executor(1) as executor:
        executor.submit(os.system, "(sleep 0.05; echo 1 > orphan) &").result()
        executor.submit(keep, "sleep 0.05; echo 2 > kept").result()
        assert [Path("orphan").read_text(), Path("kept").read_text()] == ["1\n", "2\n"]


def late(name: str) -> None:
    time.sleep(0.05)
    write({name: ""})


def test_what_a_pool_a_callback_or_the_thread_of_a_failed_call_writes_later_arrives() -> None:
    def start() -> None:
        vars(sys)["pools"] = ProcessPoolExecutor(1, multiprocessing.get_context("spawn")), multiprocessing.pool.ThreadPool(1)

    with corpgrid.Executor(1, initializer=start) as executor:
        executor.submit(lambda: bool(vars(sys)["pools"][0].submit(os.system, "sleep 0.05; touch process"))).result()
        executor.submit(lambda: bool(vars(sys)["pools"][1].apply_async(late, ["pool"]))).result()
        executor.submit(lambda: ThreadPoolExecutor().submit(late, "task").add_done_callback(lambda _: late("callback"))).result()
        executor.submit(lambda: threading.Thread(target=os.system, args=["sleep 0.05; touch daemon"], daemon=True).start()).result()
        assert (
            type(executor.submit(lambda: threading.Thread(target=late, args=["failed"]).start() or 1 / 0).exception()) is ZeroDivisionError
        )
        assert sorted(os.listdir()) == ["callback", "daemon", "failed", "pool", "process", "task"]


LEFT: dict[str, Callable[[], object]] = {
    "idle process": lambda: vars(sys).update(kept=subprocess.Popen("cat; touch late", shell=True, stdin=subprocess.PIPE)),
    "daemon thread": lambda: threading.Thread(target=queue.Queue().get, daemon=True).start(),
    "atexit": lambda: bool(atexit.register(write, {"late": ""})),
    "finalizer": lambda: bool(multiprocessing.util.Finalize(None, write, [{"late": ""}], exitpriority=1)),
}


@pytest.mark.parametrize("name", LEFT)
def test_work_that_may_write_after_the_last_call_raises_unless_it_is_allowed(name: str) -> None:
    def shorten() -> None:
        importlib.import_module("corpgrid._worker.background").WAIT_SECONDS = 0.01

    assert "background=True" in run(LEFT[name], initializer=shorten).fix
    assert "background=True" in run(abs, 1, initializer=lambda: shorten() or LEFT[name]()).fix
    assert not isinstance(run(LEFT[name], background=True), Exception)


def test_the_helpers_of_libraries_and_a_removed_exit_handler_are_no_work() -> None:
    def work() -> object:
        logging.handlers.QueueListener(queue.Queue()).start()
        atexit.unregister(atexit.register(print))
        vars(sys)["pool"] = pool = multiprocessing.get_context("forkserver").Pool(1)
        return pool.map(abs, [-1]) + joblib.Parallel(2)(map(joblib.delayed(abs), [-2]))

    assert run(work) == [1, 2]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows the processes of a call")
def test_the_file_of_an_allowed_server_arrives_with_each_call() -> None:
    def start() -> None:
        vars(sys)["server"] = subprocess.Popen(["tee", "log"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

    def ask(line: bytes) -> None:
        vars(sys)["server"].stdin.write(line)
        while not (os.path.exists("log") and Path("log").read_bytes().endswith(line)):
            os.sched_yield()

    with corpgrid.Executor(1, initializer=start, background=True) as executor:
        for line in (b"1\n", b"2\n"):
            executor.submit(ask, line).result()
    assert Path("log").read_text() == "1\n2\n"


def test_a_stand_in_never_takes_the_place_of_its_file() -> None:
    write({"data/.settings": "text"})
    with corpgrid.Executor(1, files="data", outputs="moved") as executor:
        assert "found no data/.settings" in str(executor.submit(os.rename, "data", "moved").exception())
    assert not Path("moved").exists()


def test_a_cache_that_the_result_names_is_an_output() -> None:
    assert run(lambda: write({"node_modules/a": "", "node_modules/b": ""}) or Path("node_modules/a")).exists()
    assert not Path("node_modules/b").exists()


def test_a_listing_has_the_names_of_what_is_not_sent() -> None:
    def listed() -> object:
        walked = sorted((folder, sorted(folders), sorted(files)) for folder, folders, files in os.walk("."))
        return walked, sorted(Path().rglob("*.js")), os.stat(".env").st_size

    write({".env": "A=1", "a": "", "data/server.key": "", ".git/refs/heads/main": "", "data/node_modules/x/y.js": ""})
    with corpgrid.Executor(1) as executor:
        assert executor.submit(listed).result() == listed()
        assert "found no .env" in str(executor.submit(read_or_default, ".env").exception())
    assert sorted(run(os.listdir, "data", files="data", job={"network": {"allow": ["example.com"]}})) == ["node_modules", "server.key"]


def test_a_subprocess_cannot_make_a_folder_that_exists() -> None:
    write({"full/a": "", "make.sh": "mkdir $1 full"})
    for job in ({}, {"network": {"allow": ["example.com"]}}):
        with corpgrid.Executor(1, files="make.sh", job=job) as executor:
            assert list(executor.map(lambda option: subprocess.call(["sh", "make.sh", option]), ["", "-p"])) == [1, 0]


def test_a_new_mode_of_an_existing_folder_is_not_lost() -> None:
    write({"full/a": ""})
    os.chmod("full", 0o755)
    for change in (lambda: os.system("chmod 700 full"), lambda: os.makedirs("full", exist_ok=True) or os.chmod("full", 0o700)):
        assert 'outputs=["full"]' in run(change, files="full").fix
    assert run(os.chmod, "full", 0o700, outputs="full") is None
    assert os.stat("full").st_mode & 0o777 == 0o700
    assert run(os.chmod, "full", 0o700) is None


def test_a_binary_file_with_a_path_of_the_worker_raises() -> None:
    write({"a": ""})
    assert "relative paths" in run(lambda: Path("b").write_bytes(pickle.dumps(os.path.abspath("a"))), files="a").fix
    assert not Path("b").exists()


def test_a_result_does_not_name_a_cache_of_the_workers_home(tmp_path_factory: pytest.TempPathFactory) -> None:
    def fetch(result_of: Callable[[Path], object]) -> object:
        if not (file := Path.home() / ".cache/app/a").exists():
            write({str(file): "text"})
        return result_of(file)

    with corpgrid.Executor(1, env=dict.fromkeys(("HOME", "TMPDIR"), str(tmp_path_factory.mktemp("sandbox")))) as executor:
        for result_of in (Path, str, lambda file: {"folder": file.parent}):
            assert "cache of the worker" in str(executor.submit(fetch, result_of).exception())
        assert executor.submit(fetch, Path.read_text).result() == "text"
        assert executor.submit(tempfile.gettempdir).exception() is None


USES: dict[str, Callable[[], object]] = {
    "link": lambda: os.link("a", "b"),
    "hardlink_to": lambda: Path("b").hardlink_to("a"),
    "truncate": lambda: os.truncate("a", 4),
    "utime": lambda: os.utime("a"),
    "chown": lambda: os.chown("a", -1, -1),
}


@pytest.mark.parametrize("name", USES)
def test_a_system_call_that_needs_an_unsent_file_runs_again(name: str) -> None:
    write({"a": "text"})
    assert run(USES[name], max_tasks_per_child=1) is None
    assert {path.read_text() for path in Path().iterdir()} == {"text"}


def test_a_call_finds_what_calls_have_returned_into_a_hidden_folder(monkeypatch: pytest.MonkeyPatch) -> None:
    def cached(name: str, text: str) -> str:
        if not os.path.exists(name):
            write({name: text})
        return Path(name).read_text()

    monkeypatch.setattr("corpgrid._files.outputs.Outputs._is_trusted", lambda *_: True)
    write({".cache/mine": "private"})
    with corpgrid.Executor(2) as executor:
        for text in ("first", "second"):
            assert list(executor.map(cached, [".cache/a", ".cache/deep/b"], [text] * 2)) == ["first"] * 2
        assert "found no .cache/mine" in str(executor.submit(cached, ".cache/mine", "").exception())
