"""The program and its workers agree on their files, as they do in a pool, or the call raises."""

import ctypes
import os
import shutil
import sqlite3
import subprocess
import sys
import threading
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path

import cloudpickle
import pytest
from local_grid import LocalGrid
from test_worker_files import append, run, write
from test_worker_state import run as run_script

import corpgrid
from corpgrid._files.former_versions import former_versions_of
from corpgrid._worker.patterns import REPLACED_FOLDER

pytestmark = [pytest.mark.slow, pytest.mark.timeout(120)]


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    for patch in LocalGrid().patches():
        monkeypatch.setattr(*patch)
    for name in (modules := (__name__, "test_worker_files")):
        cloudpickle.register_pickle_by_value(sys.modules[name])
    yield
    for name in modules:
        cloudpickle.unregister_pickle_by_value(sys.modules[name])


def test_a_leftover_file_blocks_no_rewriting_of_an_output() -> None:
    write({"a": "old"})
    assert run(lambda: write({"scratch": "text", "a": Path("a").read_text().upper()}), outputs="a") is None
    assert Path("a").read_text() == "OLD"


@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize("top", ["os.system('rm -rf out; mkdir out; printf header > table')", "ctypes.CDLL(None).truncate(b'table', 6)"])
def test_a_subprocess_or_compiled_code_of_the_top_changes_no_sent_file(tmp_path: Path, top: str, workers: int) -> None:
    script = f"""
        import ctypes
        {top}
        def extend():
            with open("table", "a") as file:
                file.write("!")
            return os.listdir("out")
        if __name__ == "__main__":
            os.system("mkdir -p out; touch out/a; printf 'header, row' > table")
            with grid({workers}, files="out", outputs="table") as pool:
                print(pool.submit(extend).result(), pathlib.Path("table").read_text())
    """
    assert run_script(tmp_path / "project", script) == ["['a'] header, row!"]


@pytest.mark.parametrize(
    ("mode", "row", "expected"),
    [("w", "row", "header,row!"), ("a", "row", "header,row!"), ("w+", "", "header,!"), ("w+", "row", "keeps it open")],
)
def test_a_call_does_not_read_the_tops_version_of_an_open_sent_file(tmp_path: Path, mode: str, row: str, expected: str) -> None:
    script = f"""
        table = open("table", {mode!r})
        table.write("header,")
        def extend():
            print("!", end="", file=table, flush=True)
            return pathlib.Path("table").read_text()
        if __name__ == "__main__":
            print({row!r}, end="", file=table, flush=True)
            with grid(1, files="table", outputs=[]) as pool:
                future = pool.submit(extend)
                print(future.exception() or future.result())
    """
    assert expected in run_script(tmp_path / "project", script)[0]


CLEARINGS = {
    "rmtree": "shutil.rmtree(folder, ignore_errors=True)",
    "check": "exists(folder) and shutil.rmtree(folder)",
    "pattern": "[os.remove(each) for each in glob.glob(f'{folder}/v*')]",
    "listing": "[each.unlink() for each in pathlib.Path(folder).glob('*')]",
    "subprocess": "os.system(f'rm -rf {folder}')",
}


@pytest.mark.parametrize("workers", [1, 2])
def test_a_cleared_cache_gives_no_stale_result(tmp_path: Path, workers: int) -> None:
    last = "~/.cache/tool" if workers == 1 else ".cache/tool"  # Only a sandbox gives a new worker a new home.
    script = f"""
        import glob, shutil
        from os.path import exists
        def draw(folder):
            if not exists(file := os.path.expanduser(f"{{folder}}/value")):
                os.makedirs(os.path.dirname(file), exist_ok=True)
                pathlib.Path(file).with_name("CACHEDIR.TAG").touch()
                pathlib.Path(file).write_text(os.urandom(8).hex())
            return pathlib.Path(file).read_text()
        def clear(how, folder):
            eval(how, globals() | {{"folder": os.path.expanduser(folder)}})
        if __name__ == "__main__":
            os.environ["HOME"] = {str(tmp_path / "home")!r}
            with grid({workers}, env={{"HOME": {str(tmp_path / "sandbox")!r}}}) as pool:
                for how, folder in [*((how, "cache") for how in {[*CLEARINGS.values()]}), ({CLEARINGS["check"]!r}, {last!r})]:
                    before = {{pool.submit(draw, folder).result() for _ in range(4)}}
                    os.listdir(), exists("other")
                    is_kept = pool.submit(draw, folder).result() in before
                    clear(how, folder)
                    print(is_kept, before.isdisjoint(pool.submit(draw, folder).result() for _ in range(2)))
    """
    assert run_script(tmp_path / "project", script) == ["True True"] * 6


@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize("recipe", ["rm -rf cache", "rm -rf cache; mkdir cache", "rm -f cache/deep/v*", "rm -f .ninja_log"])
def test_a_cache_is_cleared_by_a_command_that_does_not_name_it(workers: int, recipe: str) -> None:
    def draw() -> str:
        if not os.path.exists(name):
            write({"cache/CACHEDIR.TAG": "", name: uuid.uuid4().hex})
        return Path(name).read_text()

    name = ".ninja_log" if "ninja" in recipe else "cache/deep/value"
    write({"clean.sh": recipe})
    with corpgrid.Executor(workers) as executor:
        for _ in range(2):
            before = executor.submit(draw).result()
            assert executor.submit(draw).result() == before
            subprocess.run(["sh", "clean.sh"], check=True)
            assert executor.submit(draw).result() != before


@pytest.mark.parametrize("workers", [1, 2])
def test_a_local_cache_that_is_cleared_unseen_gives_no_stale_result(tmp_path: Path, workers: int) -> None:
    home = "~/" if workers == 1 else ""  # Only a sandbox gives a new worker a new home.
    script = f"""
        import ctypes
        from concurrent.futures import ProcessPoolExecutor
        from multiprocessing import get_context
        def draw(folder):
            (file := pathlib.Path(folder, "value").expanduser()).parent.mkdir(parents=True, exist_ok=True)
            if not os.access(file, os.F_OK):
                file.with_name("CACHEDIR.TAG").touch()
                file.write_text(os.urandom(8).hex())
            return file.read_text()
        def check(pool, folder, command):
            (local := pathlib.Path(folder).expanduser()).mkdir(parents=True, exist_ok=True)
            (local / "CACHEDIR.TAG").touch(), (local / "other").touch()
            before = {{pool.submit(draw, folder).result() for _ in range(2)}}
            ctypes.CDLL(None).system(command.format(folder).encode())
            return pool.submit(draw, folder).result() not in before
        if __name__ == "__main__":
            os.environ["HOME"] = {str(tmp_path / "home")!r}
            pools = [ProcessPoolExecutor({workers}, get_context(how)) for how in ("fork", "spawn")]
            for number, pool in enumerate([*pools, grid({workers}, env={{"HOME": {str(tmp_path / "sandbox")!r}}})]):
                with pool:
                    folder = f"{home}.cache/tool{{number}}"
                    print(*(check(pool, folder, command) for command in ("true", "rm -r {{}}", "rm {{}}/[ov]*")))
    """
    assert run_script(tmp_path / "project", script) == ["False True True"] * 3


def test_files_of_compiled_code_and_threads_arrive_from_the_middle_of_a_batch() -> None:
    def work(number: int) -> None:
        if number % 100 == 30:
            sqlite3.connect(f"{number}.db").executescript("pragma synchronous=off; create table t (n)").connection.close()
        elif number % 100 == 50:
            os.close(ctypes.CDLL(None).creat(f"{number}.c".encode(), 0o644))
        elif number % 100 == 70:
            threading.Thread(target=Path(f"{number}.thread").touch).start()

    with corpgrid.Executor(2) as executor:
        list(executor.map(work, range(1000)))
    assert len(os.listdir()) == 30


def test_a_file_that_outputs_leaves_out_is_not_read_after_the_program_may_have_removed_it() -> None:
    def draw() -> str:
        if not os.path.exists("memo/value"):
            write({"memo/value": uuid.uuid4().hex})
        return Path("memo/value").read_text()

    with corpgrid.Executor(1, outputs=[]) as executor:
        first = executor.submit(draw).result()
        shutil.rmtree("memo", ignore_errors=True)
        assert executor.submit(draw).result() != first
        assert not os.path.isdir("memo")
        assert "adding it to outputs" in str(executor.submit(draw).exception())


@pytest.mark.parametrize("workers", [1, 2])
def test_sent_links_are_no_copies(tmp_path: Path, workers: int) -> None:
    def look() -> object:
        return [(os.path.islink(name) and os.readlink(name), os.path.isdir(name)) for name in ("current", "chain", "near", "far", "v1")]

    write({"v1/a": "text", "v1/b": "other", "../outside/a": "far"})
    for target, name in [("v1/a", "current"), ("current", "chain"), ("v1", "near"), ("../outside", "far")]:
        os.symlink(target, name)
    with corpgrid.Executor(workers, files=["chain", "near", "far"], outputs=["chain", "far/*"]) as executor:
        assert executor.submit(look).result() == look()
        executor.submit(append, "chain").result()
        assert executor.submit(subprocess.getoutput, "cat v1/a near/a far/a; echo new > far/b").result() == "textnew\ntextnew\nfar"
        assert (Path("v1/a").read_text(), Path("../outside/b").read_text(), os.readlink("chain")) == ("textnew\n", "new\n", "current")
        os.remove("current")
        os.symlink("v1/b", "current")
        assert executor.submit(lambda: (look(), Path("chain").read_text())).result() == (look(), "other")


def test_a_worker_appends_to_any_number_of_files() -> None:
    names = [f"log{number}" for number in range(120)]
    with corpgrid.Executor(2) as executor:
        for _ in range(2):
            list(executor.map(append, names))
    assert {Path(name).read_text() for name in names} == {"new\n" * 2}


def test_a_repeated_call_does_not_find_its_refused_text_in_an_open_file() -> None:
    def log(text: str, other: str = os.devnull) -> None:
        if "log" not in vars(sys):
            vars(sys)["log"] = open("log", "w")  # noqa: SIM115
        vars(sys)["log"].write(text)
        Path(other).write_text("text")

    with corpgrid.Executor(1) as executor:
        for text in "abc":
            assert "not trusted" in str(executor.submit(log, text, "a.exe").exception())
            executor.submit(log, text).result()
    assert Path("log").read_text() == "abc"


def test_an_open_database_with_a_refused_change_is_not_used() -> None:
    def query(statement: str, other: str = os.devnull) -> object:
        if "db" not in vars(sys):
            vars(sys)["db"] = sqlite3.connect("db", isolation_level=None)
        Path(other).write_text("text")
        return vars(sys)["db"].execute(statement).fetchall()

    with corpgrid.Executor(1) as executor:
        executor.submit(query, "create table t (n)").result()
        assert "not trusted" in str(executor.submit(query, "insert into t values (1)", "a.exe").exception())
        assert "Close that file" in str(executor.submit(query, "select * from t").exception())
        executor.submit(lambda: vars(sys).pop("db").close()).result()
        assert executor.submit(query, "select * from t").result() == []


def relink(target: str) -> None:
    Path("latest").unlink(missing_ok=True)
    os.symlink(target, "latest")


@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize("files", [None, ["."]])
def test_a_link_to_a_folder_is_not_stale_after_the_program_has_changed_it(workers: int, files: list[str] | None) -> None:
    def look() -> object:
        return os.path.exists("latest") and {path.name: path.read_text() for path in Path("latest").iterdir()}

    write({"v1/a": "1", "v2/a": "2", "v2/b": "3"})
    relink("v1")
    changes = [int, lambda: relink("v2"), lambda: write({"v3/a": "4"}) or relink("v3"), lambda: os.remove("latest"), lambda: relink("v1")]
    with corpgrid.Executor(workers, files=files) as executor:
        for change in changes:
            change()
            assert executor.submit(look).result() == look()


@pytest.mark.parametrize("is_link", [False, True])
def test_a_single_worker_misses_what_it_lacks_in_place_of_a_link(is_link: bool) -> None:
    write({"v1/a": "1", ".hidden/a": "2"})
    relink("v1")
    with corpgrid.Executor(1) as executor:
        assert executor.submit(lambda: Path("output").touch() or os.path.exists("latest/a")).result()
        os.remove("latest")
        (os.symlink if is_link else shutil.copytree)(".hidden", "latest")
        assert "found no latest/a" in str(executor.submit(os.path.exists, "latest/a").exception())


@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize("is_of_call", [False, True])
def test_calls_resume_from_a_link_to_the_last_output(workers: int, is_of_call: bool) -> None:
    def train(number: int) -> int:
        weight = int(Path("latest/w").read_text()) + len(os.listdir("latest")) if os.path.exists("latest/w") else 0
        write({f"runs/{number}/w": str(weight)})
        if is_of_call:
            relink(f"runs/{number}")
        return weight

    write({"runs/first/w": "-1"})
    if not is_of_call:
        relink("runs/first")
    with corpgrid.Executor(workers) as executor:
        for number in range(4):
            assert executor.submit(train, number).result() == number
            if not is_of_call:
                relink(f"runs/{number}")


def test_the_advice_for_links_to_outer_folders_works() -> None:
    def copy() -> None:
        for name in "ab":
            Path("out", name).write_text(Path("data", name).read_text())

    write({"../store/a": "1", "../store/b": "2", "../scratch/old": ""})
    os.symlink("../store", "data")
    os.symlink(os.path.abspath("../scratch"), "out")
    assert 'files=["data"]' in run(copy).fix
    for files in (["data"], ["data", "out"]):
        assert 'outputs=["out", "**"]' in run(copy, files=files).fix
    assert run(copy, files=["data", "out"], outputs=["out", "**"]) is None
    assert Path("../scratch/b").read_text() == "2"


@pytest.mark.parametrize("workers", [1, 2])
@pytest.mark.parametrize("files", [None, "data"])
def test_a_link_to_nothing_is_a_link_on_the_worker(workers: int, files: str | None, tmp_path_factory: pytest.TempPathFactory) -> None:
    def look() -> object:
        links = {name: os.readlink(f"data/{name}") for name in names if os.path.islink(f"data/{name}")}
        return links, sorted(os.listdir("data")), [name for name in names if os.path.exists(f"data/{name}")]

    names = {"latest": "runs/3", ".lock": "me@host", "loop": "loop", "far": str(tmp_path_factory.mktemp("far") / "none")}
    changes: list[Callable[[], object]] = [
        lambda: None,
        lambda: os.remove("data/.lock"),
        lambda: os.symlink("other", "data/.lock"),
        lambda: write({"data/runs/3/a": "text"}),
        lambda: shutil.rmtree("data/runs"),
    ]
    write({"data/a": "text"})
    for name, target in names.items():
        os.symlink(target, f"data/{name}")
    with corpgrid.Executor(workers, files=files) as executor:
        for change in changes:
            change()
            assert executor.submit(look).result() == look()


def test_later_runs_do_not_delete_the_kept_version_of_a_renamed_file() -> None:
    write({"mine": "by hand"})
    run(lambda: os.rename("mine", "result"), files=["mine"], outputs=["mine", "result"])
    for number in range(7):
        former_versions_of.cache_clear()
        with corpgrid.Executor(1, outputs=["result"]) as executor:
            executor.submit(os.system, f"echo 1 > left; printf {number} > result").result()
    assert "by hand" in [path.read_text() for path in Path(REPLACED_FOLDER).glob("*/result")]


def test_a_call_that_raises_does_not_lose_its_files_with_only_a_note() -> None:
    write({"mine": "by hand"})
    error = run(lambda: write({"mine": "new"}) or 1 / 0)
    assert (type(error), type(error.__cause__), error.files) == (corpgrid.OutputError, ZeroDivisionError, {"mine": b"new"})
