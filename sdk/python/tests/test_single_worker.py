"""With max_workers=1, each call has the state of the earlier ones, or raises."""

import contextlib
import ctypes
import decimal
import importlib
import itertools
import os
import shutil
import sqlite3
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import cloudpickle
import pytest
from local_grid import LocalGrid
from test_worker_state import run

import corpgrid
from corpgrid._open_job import OpenJob

pytestmark = [pytest.mark.slow, pytest.mark.timeout(120), pytest.mark.filterwarnings("error::UserWarning")]


@pytest.fixture(autouse=True)
def grid(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LocalGrid]:
    monkeypatch.chdir(tmp_path)
    for patch in (grid := LocalGrid()).patches():
        monkeypatch.setattr(*patch)
    cloudpickle.register_pickle_by_value(sys.modules[__name__])
    yield grid
    cloudpickle.unregister_pickle_by_value(sys.modules[__name__])


def count(function: Callable[..., object] = int, *args: object) -> tuple[int, object]:
    vars(sys)["count"] = vars(sys).get("count", 0) + 1
    return vars(sys)["count"], function(*args)


def contents(folder: str) -> dict[str, str | None]:
    return {path.as_posix(): path.read_text() if path.is_file() else None for path in Path(folder).rglob("*")}


@pytest.mark.parametrize("files", [None, ["out"]])
def test_its_own_outputs_do_not_replace_the_worker_and_are_not_uploaded(grid: LocalGrid, files: list[str] | None) -> None:
    def write(number: int) -> list[str]:
        Path(f"out/{number}").write_text("x" * 2**20)
        subprocess.run(f"mkdir -p out/deep; cat out/0 >> out/deep/{number % 2}", shell=True, check=True)
        return sorted(os.listdir("out"))

    Path("out").mkdir()
    with corpgrid.Executor(1, files=files) as executor:
        results = [executor.submit(count, write, number).result() for number in range(4)]
    assert results == [(number + 1, [*"0123"[: number + 1], "deep"]) for number in range(4)]
    assert (os.path.getsize("out/deep/1"), grid.uploaded < 2**20) == (2**21, True)


def test_a_file_that_the_program_changes_reaches_the_same_process() -> None:
    changes: list[Callable[[], object]] = [
        lambda: Path("data/a").write_text("changed"),
        lambda: Path("data/output").write_text("edited"),
        lambda: Path("data/empty").mkdir(),
        lambda: Path("data/empty/new").write_text("new"),
        lambda: Path("data/output").unlink(),
        lambda: shutil.rmtree("data/empty"),
        lambda: Path("data/a").unlink() or Path("data/a").mkdir(),
        lambda: None,
    ]
    Path("data").mkdir()
    Path("data/a").write_text("first")
    with corpgrid.Executor(1, files="data") as executor:
        executor.submit(count, Path("data/output").write_text, "written").result()
        for number, change in enumerate(changes, 2):
            change()
            expected = contents(".")
            assert executor.submit(count, contents, ".").result() == (number, expected)
            assert contents(".") == expected


def test_a_folder_that_the_program_has_removed_arrives_again() -> None:
    with corpgrid.Executor(1) as executor:
        executor.submit(lambda: Path("out").mkdir() or Path("out/a").touch()).result()
        shutil.rmtree("out")
        executor.submit(os.mkdir, "out").result()
    assert contents(".") == {"out": None}


def test_a_file_that_the_top_holds_open_follows_the_program(tmp_path: Path) -> None:
    script = """
        log = open("log.txt", "a", buffering=1)
        def note(text):
            log.write(f"{text}\\n")
            return pathlib.Path("log.txt").read_text().split()
        if __name__ == "__main__":
            with grid(1, files="log.txt") as pool:
                for number in range(2):
                    note("program")
                    print(*pool.submit(note, number).result())
            print(*note("end"))
    """
    assert run(tmp_path, script) == ["program 0", "program 0 program 1", "program 0 program 1 end"]


@pytest.mark.parametrize("outputs", [None, ["out/**"]])
def test_short_calls_do_not_each_scan_the_earlier_outputs(monkeypatch: pytest.MonkeyPatch, outputs: list[str] | None) -> None:
    def slow_down_scans() -> None:
        files, time = sys.modules["corpgrid._worker.files.folder"], sys.modules["time"]
        scan, scans = files.scan, vars(sys).setdefault("scans", [])
        files.scan = lambda path: scans.extend([path] * (not os.path.basename(path).isdecimal())) or scan(path)
        clock = itertools.count()
        time.perf_counter = lambda: next(clock) / 100 + len(scans)
        sys.modules["corpgrid._worker.calls"].BATCH_SECONDS = 1000

    def write(number: int) -> int:
        os.makedirs(f"out/{number}" if number % 2 else "out", exist_ok=True)
        Path(f"out/{number}/0" if number % 2 else f"out/{number}").touch()
        if number == 10:
            ctypes.CDLL(None).creat(b"out/compiled", 0o644)
        return len(vars(sys)["scans"])

    def take(_: object, waiting: Any, *__: object) -> tuple[list[Any], int]:
        return [waiting.popleft() for _ in range(len(waiting))], 0

    monkeypatch.setattr("corpgrid._batches.Batcher.take", take)
    Path("out").mkdir()
    with corpgrid.Executor(1, outputs=outputs) as executor:
        executor.submit(slow_down_scans).result()
        listings: list[int] = []
        with executor._dispatcher._lock:
            futures = [executor.submit(write, number) for number in range(20)]
            futures[10].add_done_callback(lambda _: listings.append(len(contents("out"))))
    assert (len({future.result() for future in futures[1:]}), listings) == (1, [31])


def test_an_edited_output_is_sent_unless_it_has_become_secret() -> None:
    with corpgrid.Executor(1) as executor:
        executor.submit(count, Path("db.yaml").write_text, "port: 1").result()
        Path("db.yaml").write_text("port: 2")
        assert executor.submit(count, Path("db.yaml").read_text).result() == (2, "port: 2")
        Path("db.yaml").write_text("password: correct-horse")
        assert "found no db.yaml" in str(executor.submit(Path("db.yaml").read_text).exception())


def test_a_lost_worker_gets_its_state_back_before_a_call_runs(grid: LocalGrid) -> None:
    with corpgrid.Executor(1) as executor:
        for number in range(1, 7):
            assert executor.submit(count).result() == (number, 0)
            grid.replace_workers()


@pytest.mark.parametrize(
    ("earlier", "reason"),
    [((Path("a").touch,), "cannot be repeated"), ((os.getpid,), "other results")],
)
def test_all_unfinished_calls_raise_if_the_state_cannot_be_restored(grid: LocalGrid, earlier: Any, reason: str) -> None:
    with corpgrid.Executor(1) as executor:
        executor.submit(count, *earlier).result()
        grid.replace_workers()
        blocked = executor.submit(count, int, gate := Future[int]())
        try:
            assert reason in str(executor.submit(count).exception())
        finally:
            gate.set_result(0)
        assert type(blocked.exception()) is corpgrid.NotReproducibleError
        assert executor.submit(count).result() == (1, 0)


def test_calls_are_not_repeated_with_a_file_that_has_changed_after_the_worker_ended(monkeypatch: pytest.MonkeyPatch) -> None:
    Path("a").write_text("old")
    with corpgrid.Executor(1, files="a") as executor:
        executor.submit(lambda: vars(sys).update(kept=Path("a").read_text())).result()
        monkeypatch.setattr("corpgrid._open_job.OpenJob.is_full", property(lambda job: job.shards > 0))
        Path("a").write_text("newer")
        assert "cannot be repeated" in str(executor.submit(lambda: vars(sys)["kept"]).exception())


def test_calls_are_not_repeated_with_a_file_that_has_changed_since(grid: LocalGrid) -> None:
    Path("a").write_text("old")
    with corpgrid.Executor(1, files="a") as executor:
        executor.submit(lambda: vars(sys).update(kept=Path("a").read_text())).result()
        Path("a").write_text("newer")
        assert executor.submit(lambda: vars(sys)["kept"]).result() == "old"
        grid.replace_workers()
        assert "cannot be repeated" in str(executor.submit(lambda: vars(sys)["kept"]).exception())


def test_a_call_that_went_on_without_a_file_does_not_cost_the_state(monkeypatch: pytest.MonkeyPatch) -> None:
    Path("outside").touch()
    Path("project").mkdir()
    monkeypatch.chdir("project")
    with corpgrid.Executor(1) as executor:
        executor.submit(count).result()
        assert "found no ../outside" in str(executor.submit(count, lambda: os.access("../outside", os.R_OK)).exception())
        assert executor.submit(count).result() == (2, 0)


def test_calls_without_state_need_no_repetition(grid: LocalGrid) -> None:
    with corpgrid.Executor(1, max_tasks_per_child=1) as executor:
        for _ in range(2):
            assert executor.submit(count, print).result() == (1, None)
            grid.replace_workers()


def test_a_reloaded_module_gives_the_result_of_a_new_pool(grid: LocalGrid, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = grid.own_files["reloaded.py"] = tmp_path / "reloaded.py"
    file.write_text("def read(): return 1")
    monkeypatch.syspath_prepend(tmp_path)
    module = importlib.import_module("reloaded")
    with corpgrid.Executor(1) as executor:
        assert executor.submit(count, module.read).result() == (1, 1)
        file.write_text("def read(): return 22")
        assert executor.submit(count, importlib.reload(module).read).result() == (1, 22)
    del sys.modules["reloaded"]


def test_the_worker_is_kept_while_idle_and_gets_no_spare_copy() -> None:
    with corpgrid.Executor(1) as executor:
        spec = executor._dispatcher.session().spec
    assert (spec["worker"], spec["copies"]) == ({"idleSeconds": 86_400}, False)


def test_repetitions_that_never_finish_raise(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("corpgrid._batches._MAX_CALLS", 1)
    with corpgrid.Executor(1) as executor:
        assert list(executor.map(count, [int] * 2)) == [(1, 0), (2, 0)]
        monkeypatch.setattr("corpgrid._open_job.OpenJob.is_full", property(lambda job: job.shards > 0))
        assert "so were its successors" in str(executor.submit(count).exception())


@pytest.mark.parametrize("search", [lambda: os.path.exists("late"), lambda: os.listdir()], ids=["check", "listing"])
def test_calls_are_not_repeated_with_a_file_that_they_did_not_find(search: Callable[[], object], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("corpgrid._files.inputs.Inputs.add_new", lambda *_: [])
    with corpgrid.Executor(1) as executor:
        executor.submit(lambda: vars(sys).update(found=search())).result()
        Path("late").touch()
        assert "cannot be repeated" in str(executor.submit(Path("late").read_text).exception())


def test_calls_are_repeated_with_an_old_file_of_a_project_that_is_too_large_to_send(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("corpgrid._files.inputs._SMALL_BYTES", 1)
    Path("old").write_text("text")
    with corpgrid.Executor(1) as executor:
        executor.submit(count, lambda: os.path.exists("other")).result()
        assert executor.submit(count, Path("old").read_text).result() == (2, "text")


@pytest.mark.parametrize(("name", "seen"), [("feed", "new"), ("temporary", "old")])
def test_an_open_file_shows_an_edit_but_no_replacement(name: str, seen: str) -> None:
    Path("feed").write_text("old")
    with corpgrid.Executor(1, files="feed") as executor:
        executor.submit(lambda: vars(sys).update(feed=Path("feed").open())).result()  # noqa: SIM115
        Path(name).write_text("new")
        os.replace(name, "feed")
        assert executor.submit(lambda: (vars(sys)["feed"].read(), Path("feed").read_text())).result() == (seen, "new")


def test_the_new_files_of_a_sent_project_follow_unless_they_look_secret_or_exceed_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    def read(name: str) -> str:
        Path("output").write_text(name)
        return Path(name).read_text()

    monkeypatch.setattr("corpgrid._files.inputs._PROJECT_BYTES", 100)
    with corpgrid.Executor(1) as executor:
        for number, name in enumerate(["first", "second", "new/deep/third", "new/deep/fourth"], 1):
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            Path(name).write_text(name)
            assert executor.submit(count, read, name).result() == (number, name)
        for name, text in {".hidden": "", "db.yaml": "password: correct-horse", "large": " " * 100}.items():
            Path(name).write_text(text)
            assert f"found no {name}" in str(executor.submit(read, name).exception())


def test_a_changed_variable_does_not_cost_the_state(grid: LocalGrid, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PHASE", "one")
    with corpgrid.Executor(1) as executor:
        for number in range(1, 4):
            assert executor.submit(count, lambda: os.environ["PHASE"]).result() == (number, "one")
            monkeypatch.setenv("PHASE", "two")
            if number == 2:
                grid.replace_workers()


def test_a_changed_setting_of_a_library_does_not_cost_the_state(grid: LocalGrid) -> None:
    with decimal.localcontext() as context, corpgrid.Executor(1) as executor:
        for number in range(1, 4):
            context.prec = 10 * number
            assert executor.submit(count, lambda: decimal.getcontext().prec).result() == (number, 10)
            if number == 2:
                grid.replace_workers()


def test_a_worker_that_ends_when_idle_does_not_pass_for_one_that_keeps_its_state() -> None:
    with pytest.raises(ValueError, match="max_tasks_per_child=1"):
        corpgrid.Executor(1, uses="matlab")
    corpgrid.Executor(1, uses="matlab", max_tasks_per_child=1).shutdown()


@pytest.mark.parametrize("options", [{}, {"outputs": "out"}, {"max_workers": 2}])
def test_a_call_deletes_and_renames_what_earlier_ones_have_delivered(options: dict[str, Any]) -> None:
    def step(number: int) -> None:
        os.makedirs(f"out/{number}/empty")
        Path(f"out/{number}/weights").write_text(str(number))
        if number:
            os.rename(f"out/{number - 1}/weights", "out/previous")
            shutil.rmtree(f"out/{number - 1}")

    with corpgrid.Executor(**{"max_workers": 1, **options}) as executor:
        for number in range(3):
            executor.submit(step, number).result()
    assert contents("out") == {"out/2": None, "out/2/empty": None, "out/2/weights": "2", "out/previous": "1"}


def test_a_call_does_not_delete_an_output_that_the_program_has_edited() -> None:
    with corpgrid.Executor(1) as executor:
        executor.submit(lambda: os.mkdir("out") or Path("out/a").write_text("call")).result()
        Path("out/a").write_text("edited")
        assert "is a file of yours" in str(executor.submit(shutil.rmtree, "out").exception())
    assert contents(".") == {"out": None, "out/a": "edited"}


@pytest.mark.parametrize("journal", ["delete", "wal"])
def test_a_database_arrives_without_its_journal(journal: str) -> None:
    with corpgrid.Executor(1, initializer=lambda: vars(sys).update(db=sqlite3.connect("db", isolation_level=None))) as executor:
        for statement in (f"pragma journal_mode={journal}", "create table t(x)", *["begin", "insert into t values (1)", "commit"] * 2):
            executor.submit(lambda text: vars(sys)["db"].execute(text).fetchall(), statement).result()
        executor.submit(lambda: vars(sys)["db"].close()).result()
    assert os.listdir() == ["db"]
    with contextlib.closing(sqlite3.connect("db")) as database:
        assert database.execute("select count(*) from t").fetchone() == (2,)


def test_the_program_and_its_calls_append_to_one_log_in_turn() -> None:
    with corpgrid.Executor(1, initializer=lambda: vars(sys).update(log=Path("log").open("a"))) as executor:
        for _ in range(3):
            executor.submit(lambda: vars(sys)["log"].write("call ")).result()
            with open("log", "a") as log:
                log.write("program ")
        assert "would replace" in str(executor.submit(Path("log").write_text, "other").exception())
    assert Path("log").read_text() == "call program " * 3


def test_a_call_finds_the_project_after_one_that_cannot_be_repeated() -> None:
    Path("first").write_text("first")
    with corpgrid.Executor(1) as executor:
        executor.submit(count, Path("first").write_text, "first").result()
        Path("later").write_text("later")
        assert executor.submit(count, contents, ".").result() == (2, {"first": "first", "later": "later"})
        Path("later").rename("db.yaml")
        assert executor.submit(Path("db.yaml").read_text).result() == "later"
        Path("db.yaml").write_text("password: correct-horse")
        assert "found no db.yaml" in str(executor.submit(Path("db.yaml").read_text).exception())


def test_the_advice_for_a_file_that_the_program_writes_later_works() -> None:
    def attempt(name: str, **options: Any) -> Any:
        with corpgrid.Executor(1, job={"network": {"allow": ["example.com"]}}, **options) as executor:
            executor.submit(int).result()
            Path(name).parent.mkdir()
            Path(name).write_text("text")
            future = executor.submit(Path(name).read_text)
            return future.exception() or future.result()

    Path("data").mkdir()
    assert 'files=["data"]' in attempt("data/one/input").fix
    assert attempt("data/two/input", files=["data"]) == "text"


@pytest.mark.parametrize(("name", "advised"), [("late", "late"), ("../late", "../late"), ("new/late", "new")])
def test_the_advice_for_a_later_file_does_not_send_the_project_or_its_parent(
    monkeypatch: pytest.MonkeyPatch, name: str, advised: str
) -> None:
    Path("project").mkdir()
    monkeypatch.chdir("project")
    with corpgrid.Executor(1, job={"network": {"allow": ["example.com"]}}) as executor:
        executor.submit(int).result()
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).touch()
        assert f'files=["{advised}"]). Create {advised} before the executor.' in str(executor.submit(Path(name).read_text).exception())


@pytest.mark.parametrize("excess", [0, 1])
@pytest.mark.parametrize(("limit", "size"), [("_SMALL_FILES", 2), ("_SMALL_BYTES", 8)])
def test_only_a_small_project_is_sent_before_a_miss(monkeypatch: pytest.MonkeyPatch, limit: str, size: int, excess: int) -> None:
    monkeypatch.setattr(f"corpgrid._files.inputs.{limit}", size - excess)
    for name in "ab":
        Path(name).write_text("text")
    with corpgrid.Executor(1) as executor:
        executor.submit(Path("written").touch).result()
        assert ("found no a" in str(executor.submit(Path("a").read_text).exception())) == bool(excess)


def test_the_project_is_not_sent_with_named_files(grid: LocalGrid) -> None:
    Path("a").touch()
    Path("b").write_bytes(bytes(2**20))
    with corpgrid.Executor(1, files="a") as executor:
        executor.submit(int).result()
    assert grid.uploaded < 2**20


@pytest.mark.parametrize(("name", "is_early"), [("log", True), ("log", False), ("new/log", False)])
def test_a_file_that_the_program_has_open_is_neither_sent_nor_costs_the_state(grid: LocalGrid, name: str, is_early: bool) -> None:
    with corpgrid.Executor(1) as executor:
        first = 1 if is_early else executor.submit(count).result()[0] + 1
        Path(name).parent.mkdir(exist_ok=True)
        with open(name, "wb", buffering=0) as log:
            for number in range(first, first + 3):
                log.write(bytes(2**20))
                assert executor.submit(count).result() == (number, 0)
                if name == "log" and number == first:  # A new folder is a change that a repetition could see.
                    grid.replace_workers()
        assert grid.uploaded < 2**20
        assert executor.submit(os.path.getsize, name).result() == 3 * 2**20


@pytest.mark.parametrize("is_held", [False, True])
@pytest.mark.parametrize("excess", [0, 1])
def test_a_growing_file_is_not_sent_without_limit(monkeypatch: pytest.MonkeyPatch, excess: int, is_held: bool) -> None:
    monkeypatch.setattr("corpgrid._files.inputs._PROJECT_BYTES", 6 - excess)
    Path("results").touch()
    with corpgrid.Executor(1) as executor:
        executor.submit(lambda: vars(sys).update(held=is_held and Path("results").open())).result()  # noqa: SIM115
        for text in ("a", "ab", "abc"):
            Path("results").write_text(text)
            future = executor.submit(lambda: vars(sys)["held"].read() if is_held else Path("results").read_text())
            if excess and text == "abc":
                assert "found no results" in str(future.exception())
            else:
                assert future.result() == (text[-1] if is_held else text)


def test_a_missed_file_is_sent_without_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("corpgrid._files.inputs._PROJECT_BYTES", 1)
    monkeypatch.setattr("corpgrid._files.inputs._SMALL_FILES", 0)
    with corpgrid.Executor(1) as executor:
        for text in ("a", "ab", "abc"):
            Path("feed").write_text(text)
            assert executor.submit(count, Path("feed").read_text).result() == (len(text), text)


def test_a_detached_map_is_described_without_the_project(grid: LocalGrid, monkeypatch: pytest.MonkeyPatch) -> None:
    specs: list[object] = []
    monkeypatch.setattr("corpgrid._detached.start", lambda _, spec, *__: specs.append(spec))
    monkeypatch.setattr("corpgrid._detached.Collection", lambda *args: specs.append(args[3].sent) or Mock())
    Path("data").write_bytes(bytes(2**20))
    with corpgrid.Executor(1) as executor:
        executor.map(abs, [1], detach="first")
        assert grid.uploaded < 2**20
        assert executor.submit(count, os.path.getsize, "data").result() == (1, 2**20)
        executor.map(abs, [1], detach="second")
        assert executor.submit(count, os.path.getsize, "data").result() == (2, 2**20)
    assert specs[:2] == specs[2:]


def test_the_program_gets_no_audit_hook(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(sys, "addaudithook")
    with corpgrid.Executor(1, outputs="out") as executor:
        assert executor.submit(int).result() == 0


def test_an_open_file_does_not_show_a_new_one_that_has_got_its_inode() -> None:
    Path("feed").write_text("old")
    with corpgrid.Executor(1) as executor:
        executor.submit(lambda: vars(sys).update(feed=Path("feed").open())).result()  # noqa: SIM115
        Path("feed").unlink()
        Path("feed").write_text("new")
        assert executor.submit(lambda: (vars(sys)["feed"].read(), Path("feed").read_text())).result() == ("old", "new")


def test_a_link_that_a_call_has_made_stays_until_a_call_or_the_program_changes_it() -> None:
    def step(number: int) -> str | None:
        before = Path("latest/weights").read_text() if os.path.lexists("latest") else None
        os.mkdir(str(number))
        Path(f"{number}/weights").write_text(str(number))
        Path("latest").unlink(missing_ok=True)
        os.symlink(str(number), "latest")
        return before

    with corpgrid.Executor(1) as executor:
        assert [executor.submit(step, number).result() for number in range(3)] == [None, "0", "1"]
        os.remove("latest")
        assert executor.submit(step, 3).result() is None
    assert os.readlink("latest") == "3"


def test_a_call_that_has_printed_is_repeated_without_its_text(monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr("corpgrid._files.inputs._SMALL_FILES", 0)
    Path("data").write_text("text")
    with corpgrid.Executor(1) as executor:
        executor.submit(count, lambda: print("python") or os.system("echo shell")).result()
        assert executor.submit(count, Path("data").read_text).result() == (2, "text")
        executor.submit(print, "later").result()
    assert "".join(capfd.readouterr()).split() == ["python", "shell", "later"]


def test_a_folder_that_the_program_recreates_loses_the_files_that_have_not_arrived() -> None:
    def step(name: str) -> list[str]:
        Path("work", name).touch()
        return sorted(os.listdir("work"))

    Path("work").mkdir()
    with corpgrid.Executor(1, outputs="work/*.csv") as executor:
        assert [executor.submit(step, name).result() for name in ("a.log", "b.csv")] == [["a.log"], ["a.log", "b.csv"]]
        shutil.rmtree("work")
        Path("work").mkdir()
        assert executor.submit(count, step, "c.log").result() == (1, ["c.log"])
        assert executor.submit(count, step, "d.csv").result() == (2, ["c.log", "d.csv"])


@pytest.mark.parametrize("is_lost", [False, True])
def test_the_state_of_a_detached_map_does_not_start_again(grid: LocalGrid, monkeypatch: pytest.MonkeyPatch, is_lost: bool) -> None:
    def find(*_: object) -> Any:
        for name, job in grid._jobs.items():
            return {"id": name, "submittedAt": 0}, {"env": job["spec"]["env"], "command": job["spec"]["run"]}, True
        return None

    def lose(output: bytes) -> bytes:
        if is_lost and len(next(iter(grid._jobs.values()))["results"]) == 1:
            grid.replace_workers()
        return output

    monkeypatch.setattr("corpgrid._detached._find", find)
    monkeypatch.setattr(OpenJob, "detach", OpenJob.close)
    grid.forge = lose
    with corpgrid.Executor(1) as executor:
        executor.map(count, [int] * 3, detach="map")
        *first, last = executor.collect("map", return_exceptions=True)
    assert first == [(1, 0), (2, 0)]
    assert "lacks the state" in last.message if is_lost else last == (3, 0)


@pytest.mark.parametrize("ending", ["size", "restart"])
@pytest.mark.parametrize("outputs", [None, ["out/**"]])
def test_a_batch_that_ends_early_has_the_files_of_compiled_code(
    monkeypatch: pytest.MonkeyPatch, ending: str, outputs: list[str] | None
) -> None:
    def hurry() -> None:
        calls, time = sys.modules["corpgrid._worker.calls"], sys.modules["time"]
        finish, time.perf_counter = calls.Runner._finish, lambda: 0
        calls.Runner._finish = lambda runner, *args, **kwargs: finish(runner, *args, **kwargs) or vars(runner).update(_scan_seconds=1)

    def write(number: int) -> None:
        ctypes.CDLL(None).creat(b"out/%d.compiled" % number, 0o644)
        Path(f"out/{number}").write_bytes(bytes(3 * 2**19 if ending == "size" else 1))

    def take(_: object, waiting: Any, *__: object) -> tuple[list[Any], int]:
        return [waiting.popleft() for _ in range(len(waiting))], 0

    monkeypatch.setattr("corpgrid._batches.Batcher.take", take)
    Path("out").mkdir()
    found: list[bool] = []
    tasks = 3 if ending == "restart" else None
    with corpgrid.Executor(1, initializer=hurry, outputs=outputs, max_tasks_per_child=tasks) as executor, executor._dispatcher._lock:
        for number in range(7):
            names = f"out/{number}", f"out/{number}.compiled"
            executor.submit(write, number).add_done_callback(lambda _, names=names: found.extend(map(os.path.exists, names)))
    assert found == [True] * 14
