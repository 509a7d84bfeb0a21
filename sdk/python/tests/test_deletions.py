"""A call's deletions and replacements lose nothing that a pool would keep."""

import contextlib
import ctypes
import glob
import gzip
import importlib
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import zlib
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import cloudpickle
import pytest
from local_grid import LocalGrid, files_in
from test_worker_files import run, write
from test_worker_state import run as run_script

import corpgrid
from corpgrid._files.inputs import Inputs
from corpgrid._files.outputs import Outputs
from corpgrid._files.unsent import Unsent, describe
from corpgrid._open_job import OpenJob
from corpgrid._worker.encode import encode
from corpgrid._worker.files.deletions import MAX_SURVEYED
from corpgrid._worker.files.originals import Originals
from corpgrid._worker.patterns import REPLACED_FOLDER
from corpgrid._worker.scan import scan

pytestmark = [pytest.mark.slow, pytest.mark.timeout(120)]
CLEANERS = {
    "python": "import shutil\nshutil.rmtree('out', ignore_errors=True)\ndef work(): pass",
    "subprocess": "import os\nos.system('rm -rf out')\ndef work(): pass",
}


@pytest.fixture(autouse=True)
def grid(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LocalGrid]:
    monkeypatch.chdir(tmp_path)
    for patch in (grid := LocalGrid()).patches():
        monkeypatch.setattr(*patch)
    for name in (modules := (__name__, "test_worker_files")):
        cloudpickle.register_pickle_by_value(sys.modules[name])
    yield grid
    for name in modules:
        cloudpickle.unregister_pickle_by_value(sys.modules[name])
    sys.modules.pop("cleaner", None)


def contents() -> dict[str, str]:
    files = (path for path in Path().rglob("*") if path.is_file() and REPLACED_FOLDER not in path.parts)
    return {path.as_posix(): path.read_text() for path in files if path.suffix not in (".py", ".pyc")}


def former() -> list[tuple[str, str]]:
    files = (path for path in Path(REPLACED_FOLDER).glob("*/**/*") if path.is_file())
    return sorted(("/".join(path.parts[2:]), path.read_text()) for path in files)


KEPT = [("a", "result")]


def return_file(name: str, text: str = "result") -> None:
    assert run(lambda: os.makedirs(Path(name).parent, exist_ok=True) or Path(name).write_text(text)) == len(text)


def during_the_next_call(grid: LocalGrid, action: Callable[[], object]) -> None:
    def forge(output: bytes) -> bytes:
        grid.forge = lambda output: output
        action()
        return output

    grid.forge = forge


@pytest.mark.parametrize(("source", "target"), [("out/credentials.json", "out/old.json"), ("out", "old")])
def test_a_renamed_stand_in_does_not_replace_its_file_with_zeros(source: str, target: str) -> None:
    return_file("out/credentials.json")
    assert "found no out/credentials.json" in str(run(os.rename, source, target))
    assert contents() == {"out/credentials.json": "result"}


@pytest.mark.parametrize("outputs", ["data.csv", "*.csv"])
@pytest.mark.parametrize("is_copied_earlier", [False, True])
def test_a_renaming_out_of_the_outputs_does_not_lose_the_file(outputs: str, is_copied_earlier: bool) -> None:
    return_file("data.csv")
    with corpgrid.Executor(1, outputs=outputs) as executor:
        if is_copied_earlier:
            executor.submit(shutil.copy, "data.csv", "data.bak").result()
        future = executor.submit(os.remove, "data.csv") if is_copied_earlier else executor.submit(os.rename, "data.csv", "data.bak")
        future.result()
    assert (contents(), former()) == ({}, [("data.csv", "result")])


def test_a_renaming_into_a_cache_does_not_lose_the_file() -> None:
    return_file("a")
    assert (run(os.renames, "a", "node_modules/a"), contents(), former()) == (None, {}, KEPT)


def test_a_later_call_of_a_batch_does_not_deliver_half_of_a_refused_renaming(monkeypatch: pytest.MonkeyPatch) -> None:
    def hurry() -> None:
        calls = sys.modules["corpgrid._worker.calls"]
        finish = calls.Runner._finish
        calls.Runner._finish = lambda self, shard, *args: finish(self, shard, *args[:-1], shard.finished + 1 < len(shard.calls))

    return_file("a")
    monkeypatch.setattr("corpgrid._batches.Batcher.take", lambda _, waiting, *__: ([waiting.popleft() for _ in range(len(waiting))], 0))
    with corpgrid.Executor(1) as executor:
        executor.submit(hurry).result()
        with executor._dispatcher._lock:
            futures = [executor.submit(os.rename, "a", "a.exe"), executor.submit(int)]
    assert ("not trusted" in str(futures[0].exception()), futures[1].result(), contents()) == (True, 0, {"a": "result"})


@pytest.mark.parametrize("how", CLEANERS)
@pytest.mark.parametrize("options", [{}, {"outputs": "out"}, {"initializer": Path("started").touch}])
def test_an_import_does_not_delete_earlier_results(
    grid: LocalGrid, monkeypatch: pytest.MonkeyPatch, options: dict[str, Any], how: str
) -> None:
    write({"cleaner.py": CLEANERS[how]})
    monkeypatch.syspath_prepend(Path.cwd())
    cleaner = importlib.import_module("cleaner")
    return_file("out/a")
    grid.own_files["cleaner.py"] = Path("cleaner.py").absolute()
    assert run(cleaner.work, **options) is None
    assert "an import may have deleted out" in str(run(lambda: __import__("cleaner").work(), **options))
    assert Path("out/a").read_text() == "result"


def test_an_initializer_does_not_delete_earlier_results() -> None:
    return_file("out/a")
    assert "the initializer or" in str(run(int, initializer=shutil.rmtree, initargs=("out",)))
    assert contents() == {"out/a": "result"}


def test_the_top_does_not_delete_earlier_results(tmp_path: Path) -> None:
    script = """
        import shutil
        shutil.rmtree("out", ignore_errors=True)
        def save(name):
            os.makedirs("out", exist_ok=True)
            pathlib.Path("out", name).touch()
        if __name__ == "__main__":
            for name in "ab":
                with grid(1) as pool:
                    pool.submit(save, name).result()
            print(*sorted(os.listdir("out")))
    """
    assert run_script(tmp_path, script) == ["a b"]


def test_a_named_output_is_not_deleted_if_it_was_edited_during_the_call(grid: LocalGrid) -> None:
    write({"a": "mine"})
    during_the_next_call(grid, lambda: write({"a": "edited"}))
    assert "without the present content" in str(run(os.remove, "a", outputs="a"))
    assert contents() == {"a": "edited"}
    assert (run(os.remove, "a", outputs="a"), contents()) == (None, {})


@pytest.mark.parametrize("options", [{"files": "a"}, {"outputs": "a"}])
def test_a_call_does_not_delete_what_a_concurrent_one_has_written(monkeypatch: pytest.MonkeyPatch, options: dict[str, Any]) -> None:
    return_file("a")
    for patch in LocalGrid(2).patches():
        monkeypatch.setattr(*patch)
    with corpgrid.Executor(2, **options) as executor, executor._dispatcher._lock:
        futures = [executor.submit(Path("a").write_text, "newer"), executor.submit(os.remove, "a")]
    assert (futures[0].result(), "another call" in str(futures[1].exception()), contents()) == (5, True, {"a": "newer"})


@pytest.fixture
def home(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """The variables of a sandbox."""
    return dict.fromkeys(("HOME", "TMPDIR"), str(tmp_path_factory.mktemp("home")))


PLACES: dict[str, Callable[[], str]] = {
    "temporary": lambda: tempfile.mkdtemp(),
    "project cache": lambda: "node_modules",
    "home cache": lambda: os.path.expanduser("~/.cache/tool"),
}
TRANSFERS: dict[str, Callable[[str], object]] = {
    "move": lambda target: shutil.move("a", target),
    "copy": lambda target: shutil.copyfile("a", target),
    "conversion": lambda target: Path(target).write_bytes(gzip.compress(Path("a").read_bytes())),
    "subprocess": lambda target: subprocess.check_call(["cp", "a", target]),
    "compiled": lambda target: ctypes.CDLL(None).link(b"a", os.fsencode(target)),
}


def transfer(how: str, place: str) -> None:
    os.makedirs(folder := PLACES[place](), exist_ok=True)
    TRANSFERS[how](f"{folder}/kept")


@pytest.mark.parametrize(("how", "place"), [*zip(TRANSFERS, [*PLACES, "temporary", "home cache"], strict=True)])
def test_a_deletion_does_not_lose_content_that_stays_on_the_worker(home: dict[str, str], how: str, place: str) -> None:
    return_file("a")
    assert (run(lambda: (transfer(how, place), Path("a").unlink(missing_ok=True))[1], env=home), contents(), former()) == (None, {}, KEPT)


def test_a_deletion_does_not_lose_what_the_initializer_has_converted(home: dict[str, str]) -> None:
    return_file("a")
    assert (run(os.remove, "a", env=home, initializer=transfer, initargs=("conversion", "temporary")), former()) == (None, KEPT)


@pytest.mark.parametrize("outputs", [None, "a"])
@pytest.mark.parametrize("how", ["conversion", "compiled"])
def test_a_replacement_does_not_lose_what_another_worker_has_backed_up(how: str, outputs: str | None) -> None:
    return_file("a")
    assert run(transfer, how, "temporary", outputs=outputs, files="a") is None
    assert (run(write, {"a": "newer"}), contents(), former()) == (None, {"a": "newer"}, KEPT)


@pytest.mark.parametrize("command", ["tr a-z A-Z < a > other; printf new > a", "cp a other; ln -sf b a"])
def test_a_replacement_does_not_lose_a_file_of_the_user(command: str) -> None:
    write({"a": "mine", "b": "new"})
    inode = os.stat("a").st_ino
    assert (run(os.system, command, outputs="a", files="b"), Path("a").read_text(), former()) == (0, "new", [("a", "mine")])
    assert (next(Path(REPLACED_FOLDER).glob("*/a")).stat().st_ino, os.stat(REPLACED_FOLDER).st_mode & 0o777) == (inode, 0o700)


def test_a_kept_version_does_not_change_through_a_descriptor() -> None:
    with open("a", "w") as log:
        print("mine", end="", file=log, flush=True)
        assert run(write, {"other": "text", "a": "new"}, outputs="a") is None
    assert (contents(), former()) == ({"a": "new"}, [("a", "mine")])


def test_only_the_first_version_and_the_edited_ones_are_kept() -> None:
    write({"a": "mine"})
    with corpgrid.Executor(1, outputs="a") as executor:
        executor.submit(os.system, "cp a other; printf mine > a").result()
        executor.submit(os.system, "printf ! >> a").result()
        assert not os.path.exists(REPLACED_FOLDER)
        for command in ("printf 1 > a", "printf 2 > a", "printf 3 >> a", "rm a", "printf 4 > a", "printf 5 > a"):
            executor.submit(os.system, command).result()
        write({"a": "edited"})
        for command in ("printf ! >> a", "printf 6 > a", "printf 7 > a"):
            executor.submit(os.system, command).result()
    assert former() == [("a", "edited!"), ("a", "mine!")]


def test_nothing_is_replaced_if_its_former_version_cannot_be_kept(tmp_path_factory: pytest.TempPathFactory) -> None:
    write({"a": "mine"})
    os.symlink(tmp_path_factory.mktemp("other"), REPLACED_FOLDER)
    assert "must be a folder" in str(run(write, {"other": "text", "a": "new"}, outputs="a"))
    assert (contents(), former()) == ({"a": "mine"}, [])


@pytest.mark.parametrize("files", [(), ".*"])
def test_a_call_does_not_find_the_former_versions(files: Any) -> None:
    write({"a": "mine", ".hidden": "", "sub/b": ""})
    assert run(write, {"other": "text", "a": "new"}, outputs="a") is None
    write({f"sub/{REPLACED_FOLDER}/job/b": "text"})
    assert run(lambda: sorted(map(str, Path().rglob("*"))), files=files) == [".hidden", "a", "sub", "sub/b"]


def test_nothing_is_kept_for_removed_scratch_files(home: dict[str, str]) -> None:
    def convert() -> None:
        with tempfile.TemporaryDirectory() as folder:
            shutil.copy(shutil.move("a", folder), "b")

    with corpgrid.Executor(1, env=home) as executor:
        executor.submit(Path("a").write_text, "result").result()
        executor.submit(convert).result()
        executor.submit(update_atomically, "b").result()
        executor.submit(os.system, "printf new > b").result()
    assert (contents(), os.listdir()) == ({"b": "new"}, ["b"])


def test_a_cache_of_joblib_blocks_no_update_of_an_output(home: dict[str, str]) -> None:
    def count() -> None:
        Path("a").write_text(__import__("joblib").Memory("cache", verbose=0).cache(str)(int(Path("a").read_text()) + 1))

    return_file("a", "0")
    with corpgrid.Executor(1, env=home) as executor:
        for _ in range(3):
            executor.submit(count).result()
    assert (contents(), former()) == ({"a": "3"}, [("a", "0")])


def test_a_renaming_by_compiled_code_does_not_arrive_in_halves(monkeypatch: pytest.MonkeyPatch) -> None:
    def hurry() -> None:
        calls = sys.modules["corpgrid._worker.calls"]
        finish = calls.Runner._finish
        calls.Runner._finish = lambda self, shard, *args: finish(self, shard, *args[:-1], shard.finished + 1 < len(shard.calls))
        calls.BATCH_SECONDS = 1000

    return_file("a")
    monkeypatch.setattr("corpgrid._batches.Batcher.take", lambda _, waiting, *__: ([waiting.popleft() for _ in range(len(waiting))], 0))
    with corpgrid.Executor(1) as executor:
        executor.submit(hurry).result()
        with executor._dispatcher._lock:
            futures = [executor.submit(lambda: os.mkdir("new") or ctypes.CDLL(None).rename(b"a", b"new/a.exe")), executor.submit(int)]
    assert ("not trusted" in str(futures[0].exception()), contents()) == (True, {"a": "result"})


def test_an_imports_subprocess_does_not_replace_earlier_results(grid: LocalGrid, monkeypatch: pytest.MonkeyPatch) -> None:
    write({"cleaner.py": "import os\nos.system('test -e a && : > a')\ndef work(): pass"})
    monkeypatch.syspath_prepend(Path.cwd())
    cleaner = importlib.import_module("cleaner")
    return_file("a")
    grid.own_files["cleaner.py"] = Path("cleaner.py").absolute()
    assert (run(cleaner.work), contents()) == (None, {"a": "result"})


def test_a_call_may_delete_after_an_import_that_has_started_a_subprocess(grid: LocalGrid) -> None:
    write({"cleaner.py": "import os\nos.system('true')"})
    return_file("out/a")
    grid.own_files["cleaner.py"] = Path("cleaner.py").absolute()
    assert (run(lambda: __import__("cleaner") and shutil.rmtree("out")), contents()) == (None, {})


def test_a_subprocess_that_outlasts_the_top_does_not_delete_earlier_results(tmp_path: Path) -> None:
    script = """
        import subprocess
        cleaner = subprocess.Popen("cat; rm -f result", shell=True, stdin=subprocess.PIPE)
        def release():
            cleaner.communicate()
        if __name__ == "__main__":
            release()
            with grid(1) as pool:
                pool.submit(lambda: release() or pathlib.Path("result").write_text("text")).result()
            with grid(1) as pool:
                print(type(pool.submit(release).exception()).__name__, os.path.exists("result"))
    """
    assert run_script(tmp_path, script) == ["OutputError True"]


@pytest.mark.parametrize("folder", ["__pycache__", ".packages", None])
def test_a_move_to_a_folder_that_no_variable_or_scan_names_does_not_lose_the_file(folder: str | None) -> None:
    return_file("a")
    assert (run(lambda: os.renames("a", f"{folder or tempfile.mkdtemp()}/kept")), contents(), former()) == (None, {}, KEPT)


def test_a_move_to_a_folder_that_outlasts_the_worker_arrives(tmp_path_factory: pytest.TempPathFactory) -> None:
    return_file("a")
    shared = tmp_path_factory.mktemp("shared")
    assert (run(os.rename, "a", f"{shared}/a"), contents(), os.listdir(shared)) == (None, {}, ["a"])


def test_the_cache_of_an_import_inside_a_call_keeps_no_former_version(grid: LocalGrid, home: dict[str, str]) -> None:
    write({"cleaner.py": "import pathlib\n(cache := pathlib.Path.home() / '.cache').mkdir()\n(cache / 'fonts').write_text('list')"})
    return_file("a")
    grid.own_files["cleaner.py"] = Path("cleaner.py").absolute()
    assert (run(lambda: __import__("cleaner") and os.remove("a"), env=home), os.listdir()) == (None, ["cleaner.py"])


def test_a_restart_keeps_the_copies_of_calls_apart_from_the_files_of_the_top(tmp_path: Path) -> None:
    script = """
        import multiprocessing, tempfile
        def spawn():
            with multiprocessing.get_context("spawn").Pool(1) as inner:
                inner.apply(int)
        if not multiprocessing.parent_process() and "-c" not in sys.orig_argv:
            pathlib.Path(tempfile.mkdtemp(), "of the top").write_text("cache")
        STEP = 0
        def step(function, *args):
            return function(*args), STEP
        if __name__ == "__main__":
            with grid(1) as pool:
                pool.submit(os.system, "echo 1 > a; echo 2 > b").result()
            with grid(1, files=["a", "b"]) as pool:
                for STEP, call in enumerate([(spawn,), (os.remove, "a"), (os.system, "gzip < b > $TMP/kept"), (os.remove, "b")]):
                    pool.submit(step, *call).result()
            print(*(each.name for each in pathlib.Path().glob(".corpgrid-replaced-by-apply/*/*")))
    """
    assert run_script(tmp_path, script) == ["b"]


@pytest.mark.parametrize(
    ("first", "has_lost_files"),
    [
        (lambda: os.remove("mine"), False),
        (lambda: bytes(2**21), False),
        (lambda: (each for each in Path("b").write_text("copy") * "x"), False),
        (lambda: Path("b").write_bytes(bytes(2**21)), True),
        (lambda: Path("b.exe").write_text("copy"), True),
    ],
)
def test_only_a_call_whose_written_files_were_lost_blocks_a_concurrent_deletion(
    monkeypatch: pytest.MonkeyPatch, first: Callable[[], object], has_lost_files: bool
) -> None:
    return_file("a")
    write({"mine": "text"})
    for patch in LocalGrid(2).patches():
        monkeypatch.setattr(*patch)
    with corpgrid.Executor(2, files=["a", "mine"], result_limit="1M") as executor, executor._dispatcher._lock:
        futures = [executor.submit(first), executor.submit(os.remove, "a")]
    assert isinstance(futures[0].exception(), corpgrid.GridError)
    assert ("have not arrived" in str(futures[1].exception()), Path("a").exists()) == (has_lost_files, has_lost_files)


def test_a_deletion_after_a_refused_call_names_the_cause() -> None:
    return_file("a")
    write({"first": "mine", "second": "mine"})
    with corpgrid.Executor(2, files=["a", "first", "second"]) as executor, executor._dispatcher._lock:
        futures = [executor.submit(os.rename, name, f"{name}.old") for name in ("first", "second", "a")]
    for future, advised in zip(futures, ("first", "second", "first"), strict=True):
        assert f'outputs=["{advised}", "**"]' in str(future.exception())


def test_allowed_background_work_blocks_no_deletion() -> None:
    def serve() -> None:
        threading.Thread(target=threading.Event().wait, daemon=True).start()

    return_file("a")
    assert (run(os.remove, "a", initializer=serve, background=True), contents()) == (None, {})


@pytest.mark.parametrize("count", [MAX_SURVEYED - 50, MAX_SURVEYED + 1])
def test_a_worker_with_too_many_files_to_check_loses_nothing(count: int) -> None:
    write({"a": "result"} | {f"data/{number}": "" for number in range(count)})
    assert (run(os.remove, "a", files="data", outputs="a"), former()) == (None, KEPT * (count > MAX_SURVEYED))


def replace_with_link() -> None:
    os.rename("out", "v1")
    os.symlink("v1", "out")


def replace_with_file() -> None:
    text = Path("out/sub/a").read_text()
    shutil.rmtree("out")
    Path("out").write_text(text)


def replace_with_folder() -> None:
    os.rename("out/sub/a", "b")
    os.renames("b", "out/sub/a/part")


@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize(
    ("change", "name"), [(replace_with_link, "v1/sub/a"), (replace_with_file, "out"), (replace_with_folder, "out/sub/a/part")]
)
def test_a_path_that_changes_its_type_arrives_with_its_own_call(workers: int, change: Callable[[], None], name: str) -> None:
    return_file("out/sub/a")
    with corpgrid.Executor(workers, files="out/**") as executor:
        executor.submit(change).result()
        assert Path(name).read_text() == "result"
        executor.submit(int).result()
    assert (Path(name).read_text(), Path("out").is_symlink()) == ("result", change is replace_with_link)


def test_a_failed_write_deletes_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    return_file("out/a")
    monkeypatch.setattr("corpgrid._files.outputs.replace", Mock(side_effect=OSError("No space left")))
    assert "No space left" in str(run(os.rename, "out", "new"))
    assert contents() == {"out/a": "result"}


def update_atomically(name: str) -> None:
    Path("new").write_text(Path(name).read_text() + "!")
    os.replace("new", name)


@pytest.mark.parametrize("workers", [1, 2])
def test_an_output_may_be_read_and_replaced_atomically_unless_it_was_edited(grid: LocalGrid, workers: int) -> None:
    return_file("a")
    with corpgrid.Executor(workers, files="a") as executor:
        for _ in range(2):
            executor.submit(update_atomically, "a").result()
        assert contents() == {"a": "result!!"}
    during_the_next_call(grid, lambda: write({"a": "edited"}))
    assert (type(run(update_atomically, "a")), contents()) == (corpgrid.OutputError, {"a": "edited"})


def test_a_call_may_rename_the_file_of_a_future_that_it_waits_for() -> None:
    with corpgrid.Executor(2) as executor:
        with executor._dispatcher._lock:
            future = executor.submit(os.rename, executor.submit(lambda: Path("a").write_text("result") and "a"), "b")
        future.result()
    assert contents() == {"b": "result"}


def test_the_advice_for_a_deleted_input_keeps_the_other_outputs() -> None:
    write({"a": "mine"})
    assert 'outputs=["a", "**"]' in str(run(os.rename, "a", "b"))
    assert (run(os.rename, "a", "b", outputs=["a", "**"]), contents()) == (None, {"b": "mine"})


@pytest.fixture
def detach(grid: LocalGrid, monkeypatch: pytest.MonkeyPatch) -> Callable[..., Callable[[], list[Any]]]:
    """Gives the function that collects the map. All files count as newer than the map."""

    def start(function: Callable[..., object], arguments: list[Any], **options: Any) -> Callable[[], list[Any]]:
        def find(*_: object) -> Any:
            for name in grid._jobs.keys() - earlier:
                if "DETACHED_CALLS" in (spec := grid._jobs[name]["spec"])["env"]:
                    return {"id": name, "submittedAt": 0}, {"env": spec["env"], "command": spec["run"]}, True
            return None

        def collect() -> list[Any]:
            with corpgrid.Executor(1) as executor:
                return list(executor.collect("map", return_exceptions=True))

        earlier = set(grid._jobs)
        monkeypatch.setattr("corpgrid._detached._find", find)
        monkeypatch.setattr(OpenJob, "detach", OpenJob.close)
        with corpgrid.Executor(1, **options) as executor, contextlib.suppress(corpgrid.NotReproducibleError):
            list(executor.map(function, arguments, detach="map"))
        return collect

    return start


@pytest.mark.parametrize("change", [os.remove, lambda name: Path(name).write_text("of the map")])
def test_collecting_again_keeps_a_newer_output(detach: Callable[..., Any], change: Callable[[str], None]) -> None:
    return_file("a")
    collect = detach(change, ["a"], files="a")
    return_file("a", "newer")
    assert ("after the map was detached" in str(collect()[0]), contents()) == (True, {"a": "newer"})


def test_a_map_that_has_appended_to_a_new_file_can_be_collected_again(detach: Callable[..., Any]) -> None:
    def append(name: str) -> None:
        with open(name, "a") as file:
            file.write("new\n")

    assert (detach(append, ["log"] * 3)(), contents()) == ([None] * 3, {"log": "new\n" * 3})


def test_a_detached_maps_miss_is_not_forgotten_when_the_file_is_written_again(detach: Callable[..., Any]) -> None:
    collect = detach(os.path.exists, ["settings"])
    write({"settings": "text"})
    assert "found no settings" in str(collect()[0])


@pytest.mark.parametrize("workers", [1, 2])
def test_a_cleared_joblib_cache_gives_no_stale_result(tmp_path: Path, workers: int) -> None:
    script = f"""
        import joblib, shutil
        memory = joblib.Memory(".cache/results", verbose=0)
        @memory.cache
        def draw():
            return os.urandom(8)
        def work(_):
            return draw()
        if __name__ == "__main__":
            with grid({workers}) as pool:
                for clear in (lambda: memory.clear(False), lambda: draw.clear(False), lambda: shutil.rmtree(".cache/results")):
                    before = {{pool.submit(work, 0).result() for _ in range(4)}}
                    clear()
                    print(len(before) <= {workers}, before.isdisjoint(pool.submit(work, 0).result() for _ in range(4)))
    """
    assert run_script(tmp_path, script) == ["True True"] * 3


def test_collecting_in_another_folder_hides_no_miss(
    detach: Callable[..., Any], monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory
) -> None:
    write({"data/a.csv": "text"})
    collect = detach(lambda pattern: glob.glob(pattern), ["other/*.csv", "data/*.csv"])
    monkeypatch.chdir(tmp_path_factory.mktemp("elsewhere"))
    correct, missed = collect()
    assert (correct, "found no data" in str(missed)) == ([], True)


@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize("obstacle", ["merged/all", "merged/all.exe"])
def test_a_call_that_is_submitted_again_finds_the_files_that_its_refused_try_has_deleted(workers: int, obstacle: str) -> None:
    def merge(target: str) -> None:
        os.makedirs(os.path.dirname(target), exist_ok=True)
        Path(target).write_text("".join(Path(name).read_text() for name in glob.glob("part*")))
        for name in glob.glob("part*"):
            os.remove(name)

    return_file("part")
    write({"merged/all": "mine"})
    with corpgrid.Executor(workers, files="part*") as executor:
        assert type(executor.submit(merge, obstacle).exception()) is corpgrid.OutputError
        os.remove("merged/all")
        executor.submit(merge, "merged/all").result()
    assert contents() == {"merged/all": "result"}


def test_the_top_does_not_hide_the_sent_files_that_it_deletes_or_rewrites(tmp_path: Path) -> None:
    script = """
        import shutil
        shutil.rmtree("out", ignore_errors=True)
        os.makedirs("out")
        pathlib.Path("table").write_text("header")
        def read(_):
            return sum(int(each.read_text()) for each in pathlib.Path("out").iterdir()), pathlib.Path("table").read_text()
        if __name__ == "__main__":
            pathlib.Path("table").write_text("header, row")
            with grid(2) as pool:
                print(pool.submit(pathlib.Path("table").read_text).result())
                list(pool.map(pathlib.Path.write_text, [pathlib.Path("out", name) for name in "123"], "123"))
                print(*pool.submit(read, 0).result())
    """
    assert run_script(tmp_path, script) == ["header, row", "6 header, row"]


def test_one_of_several_workers_appends_to_its_own_file_until_the_program_removes_it() -> None:
    def append(text: str) -> None:
        with open("log", "a") as file:
            file.write(text)

    with corpgrid.Executor(2) as executor:
        for text in ("abc", "de"):
            list(executor.map(append, text))
            assert contents() == {"log": text}
            os.remove("log")


def test_replacing_a_link_keeps_its_target() -> None:
    write({"first": "mine"})
    os.symlink("first", "current")
    assert (run(update_atomically, "current", outputs="current"), contents()) == (None, {"first": "mine", "current": "mine!"})


def test_a_subprocess_that_replaces_a_link_keeps_its_target() -> None:
    write({"first": "mine"})
    with corpgrid.Executor(1, outputs="current") as executor:
        for command in ("sed -i s/mine/new/ current", "rm current; printf new > current"):
            os.symlink("first", "current")
            executor.submit(os.system, command).result()
            assert contents() == {"first": "mine", "current": "new"}
            os.remove("current")


def test_a_subprocess_writes_through_a_link() -> None:
    write({"first": "mine"})
    os.symlink("first", "current")
    assert (run(os.system, "printf ! >> current", outputs="current"), contents()) == (0, {"first": "mine!", "current": "mine!"})


@pytest.mark.parametrize("is_delivered_first", [False, True])
def test_a_log_that_the_only_worker_keeps_open_survives_a_refused_call(is_delivered_first: bool) -> None:
    def log(text: str, other: str = os.devnull) -> None:
        os.makedirs("logs", exist_ok=True)
        if "log" not in vars(sys):
            vars(sys)["log"] = open("logs/all", "a")  # noqa: SIM115
        print(text, end="", file=vars(sys)["log"], flush=True)
        Path(other).write_text("text")

    with corpgrid.Executor(1) as executor:
        if is_delivered_first:
            executor.submit(log, "a").result()
        assert "not trusted" in str(executor.submit(log, "b", "logs/b.exe").exception())
        executor.submit(log, "c").result()
        executor.submit(log, "d").result()
        assert executor.submit(os.listdir, "logs").result() == ["all"]
    assert contents() == {"logs/all": "acd" if is_delivered_first else "cd"}


def test_a_failed_write_restores_the_file_that_has_become_a_folder(monkeypatch: pytest.MonkeyPatch) -> None:
    return_file("out/sub/a")
    monkeypatch.setattr("corpgrid._files.outputs.replace", Mock(side_effect=OSError("No space left")))
    assert "No space left" in str(run(replace_with_folder))
    assert contents() == {"out/sub/a": "result"}


def test_a_file_of_the_top_that_cannot_be_removed_fails_no_call(monkeypatch: pytest.MonkeyPatch) -> None:
    """As on Windows, while it is open."""
    write({"log": "sent"})
    originals = Originals(dict(scan(os.path.abspath("log"))))
    originals.note("open", ("log",))
    write({"log": "of the top"})
    monkeypatch.setattr(os, "remove", Mock(side_effect=PermissionError))
    originals.restore({})
    assert contents() == {"log": "of the top"}


@pytest.mark.parametrize("is_home", [False, True])
def test_a_detached_map_stores_no_secret_or_ignored_name(
    grid: LocalGrid, detach: Callable[..., Any], monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory, is_home: bool
) -> None:
    write({"credentials.json": "", "salaries.csv": "", ".gitignore": "*.csv", "notes.txt": ""})
    subprocess.run(["git", "init", "-q"], check=True)
    if is_home:
        monkeypatch.setenv("HOME", os.getcwd())
    collect = detach(lambda pattern: glob.glob(pattern), ["other", "credentials.json", "*.csv"])
    specs = [job["spec"] for job in grid._jobs.values()]
    stored = str([specs, zlib.decompress(files_in(grid._objects[specs[-1]["bundles"][-1]["object"]["sha256"]])[".corpgrid-unsent"])])
    assert ("credentials" in stored, "salaries" in stored, "notes.txt" in stored) == (False, False, not is_home)
    monkeypatch.chdir(tmp_path_factory.mktemp("elsewhere"))
    correct, *missed = collect()
    assert (correct, *map(type, missed)) == ([], corpgrid.NotReproducibleError, corpgrid.NotReproducibleError)


@pytest.mark.parametrize("name", [".rate", ".settings/rate", f"many/{399:0100}", "many/none", ".none"])
def test_collecting_in_another_folder_finds_a_miss_among_many_or_hidden_names(
    detach: Callable[..., Any], monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory, name: str
) -> None:
    write(dict.fromkeys(many := [f"many/{number:0100}" for number in range(400)], "") | {".rate": "", ".settings/rate": ""})
    listing = Unsent(describe(Inputs(Path.cwd(), (), None).origin._replace(sent={Path("many").absolute()}), ""), Path("elsewhere"))
    assert [found for each in many for found in listing.of_search(each)] == many
    collect = detach(os.path.exists, [name])
    monkeypatch.chdir(tmp_path_factory.mktemp("elsewhere"))
    assert type(collect()[0]) is (bool if "none" in name else corpgrid.NotReproducibleError)


@pytest.mark.parametrize("start", ["../../..", None])
def test_collecting_in_another_folder_finds_a_miss_above_the_projects_parent(
    detach: Callable[..., Any], monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory, start: str | None
) -> None:
    write({"data/a.csv": "", "a/b/project/file": ""})
    names = [f"{start or os.getcwd()}/{name}" for name in ("none", "data/a.csv")]
    monkeypatch.chdir("a/b/project")
    collect = detach(lambda name: glob.glob(name), [f"{name}*" for name in names])
    monkeypatch.chdir(tmp_path_factory.mktemp("elsewhere"))
    correct, missed = collect()
    assert (correct, "/data on its worker" in str(missed)) == ([], True)


def test_a_listing_that_is_collected_in_another_folder_does_not_miss_a_cache(
    detach: Callable[..., Any], monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory
) -> None:
    write({"data/a.csv": "", "data/__pycache__/a.pyc": ""})
    collect = detach(lambda pattern: glob.glob(pattern), ["data/*"], files="data")
    monkeypatch.chdir(tmp_path_factory.mktemp("elsewhere"))
    assert collect() == [["data/a.csv"]]


def test_another_path_of_python_detaches_the_same_map(grid: LocalGrid, detach: Callable[..., Any], monkeypatch: pytest.MonkeyPatch) -> None:
    for python in ("/one/python", "/two/python3"):
        monkeypatch.setattr("corpgrid._options.sys", SimpleNamespace(**{**vars(sys), "executable": python}))
        detach(abs, [1])
    # The last word names the list of unsent files, which changes with the folders above the project.
    assert len({job["spec"]["env"]["DETACHED_CALLS"].rpartition(" ")[0] for job in grid._jobs.values()}) == 1


def test_the_files_of_a_map_of_version_0_5_0_arrive_at_each_collection() -> None:
    options = corpgrid.Executor(2)._options.in_working_directory()
    payload = bytes(encode(({"out/a": b"result"}, [], [], {}, [], []), sys.maxsize))
    for _ in range(2):
        assert (Outputs(Mock(), options, "job", 0).deliver(payload, {}, None), contents()) == (None, {"out/a": "result"})
