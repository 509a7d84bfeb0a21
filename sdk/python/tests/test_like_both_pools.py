"""Programs that once differed from both a forked and a spawned pool. Each runs with the pools too."""

from pathlib import Path

import pytest
from test_worker_state import START, run

POOL = """
import concurrent.futures, multiprocessing
def pool(workers=1, **options):
    if sys.argv[1] == "grid": return grid(workers, **options)
    return concurrent.futures.ProcessPoolExecutor(workers, multiprocessing.get_context(sys.argv[1]), **options)
"""


def outputs(folder: Path, script: str) -> list[list[str]]:
    kinds = "fork", "spawn", "grid"
    for kind in kinds:
        (folder / kind).mkdir()
    return [run(folder / kind, script, "", kind, start=START + POOL) for kind in kinds]


@pytest.mark.slow
def test_a_cached_function_works_beside_a_timestamp_unless_the_top_has_filled_it(tmp_path: Path) -> None:
    script = """
        import time
        STAMP = time.time_ns()
        @functools.cache
        def empty(): return STAMP
        @functools.cache
        def filled(): return STAMP
        filled()
        def use_empty(): return empty() == STAMP
        def use_filled(): return filled() == STAMP
        if __name__ == "__main__":
            with pool() as executor:
                for future in map(executor.submit, (use_empty, use_filled, use_empty)): print(future.exception() or future.result())
    """
    forked, spawned, (first, refusal, *_, last) = outputs(tmp_path, script)
    assert forked == spawned == ["True"] * 3
    assert first == last == "True"
    assert "filled may not match" in refusal


@pytest.mark.slow
def test_inherited_variables_arrive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    variables = {"PIP_NO_INDEX": "1", "UV_OFFLINE": "1", "MPLBACKEND": "svg", "SHELL": "/bin/dash", "PYTHONWARNINGS": "ignore"}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    script = f"""
        if __name__ == "__main__":
            with pool() as executor: print(*executor.map(os.getenv, {[*variables, "PYTHONPATH"]}))
    """
    forked, spawned, on_grid = outputs(tmp_path, script)
    assert forked == spawned == on_grid


@pytest.mark.slow
@pytest.mark.parametrize(
    ("workers", "folder"), [(1, "'cache'"), (2, "'cache'"), (2, "pathlib.Path('.cache/deep')"), (1, "os.path.expanduser('~/.cache/deep')")]
)
def test_a_cache_that_only_calls_create_can_be_cleared_unseen(tmp_path: Path, workers: int, folder: str) -> None:
    script = f"""
        import ctypes, joblib
        def draw(): return os.urandom(8)
        def work(): return joblib.Memory({folder}, verbose=0).cache(draw)()
        if __name__ == "__main__":
            os.environ["HOME"] = os.getcwd() + "-home"
            with pool({workers}, **{{"env": {{"HOME": os.getcwd() + "-sandbox"}}}} if sys.argv[1] == "grid" else {{}}) as executor:
                for command in ("true", "rm -rf %s", "rm -rf %s/*"):
                    before = {{executor.submit(work).result() for _ in range(4)}}
                    ctypes.CDLL(None).system(command.replace("%s", str({folder})).encode())
                    print(executor.submit(work).result() in before, end=" ")
            print(sys.argv[1] == "grid" and os.path.exists({folder}))
    """
    assert outputs(tmp_path, script) == [["True False False False"]] * 3
