"""A call's deletion arrives only if it loses nothing that a pool would keep."""

import importlib
import os
import shutil
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import cloudpickle
import pytest
from local_grid import LocalGrid
from test_worker_files import run, write
from test_worker_state import run as run_script

import corpgrid

pytestmark = pytest.mark.timeout(120)
CLEANER = "import shutil\nshutil.rmtree('out', ignore_errors=True)\ndef work(): pass"


@pytest.fixture(autouse=True)
def grid(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LocalGrid]:
    monkeypatch.chdir(tmp_path)
    for patch in (grid := LocalGrid()).patches():
        monkeypatch.setattr(*patch)
    cloudpickle.register_pickle_by_value(sys.modules[__name__])
    yield grid
    cloudpickle.unregister_pickle_by_value(sys.modules[__name__])
    sys.modules.pop("cleaner", None)


def contents() -> dict[str, str]:
    return {path.as_posix(): path.read_text() for path in Path().rglob("*") if path.is_file() and path.suffix not in (".py", ".pyc")}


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
        with pytest.raises(corpgrid.OutputError, match=r"data\.bak would stay"):
            future.result()
        executor.submit(int).result()
    assert contents() == {"data.csv": "result"}


def test_a_renaming_into_a_cache_does_not_lose_the_file() -> None:
    return_file("a")
    assert "node_modules/a would stay" in str(run(os.renames, "a", "node_modules/a"))
    assert contents() == {"a": "result"}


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


@pytest.mark.parametrize("options", [{}, {"outputs": "out"}])
def test_an_import_does_not_delete_earlier_results(grid: LocalGrid, monkeypatch: pytest.MonkeyPatch, options: dict[str, Any]) -> None:
    write({"cleaner.py": CLEANER})
    monkeypatch.syspath_prepend(Path.cwd())
    cleaner = importlib.import_module("cleaner")
    return_file("out/a")
    grid.own_files["cleaner.py"] = Path("cleaner.py").absolute()
    assert run(cleaner.work, **options) is None
    assert "an import has deleted out" in str(run(lambda: __import__("cleaner").work(), **options))
    assert contents() == {"out/a": "result"}


def test_an_initializer_does_not_delete_earlier_results() -> None:
    return_file("out/a")
    assert "The initializer or" in str(run(int, initializer=shutil.rmtree, initargs=("out",)))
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
