"""Programs that once gave a mixture of a forked and a spawned pool, or differed from both. Each runs with the pools too."""

import functools
import textwrap
from pathlib import Path
from typing import Any

import pytest
from test_worker_state import START, run

from corpgrid._worker.cache_entries import entries_of, replace_entries

POOL = """
import concurrent.futures, multiprocessing
def pool(workers=1, **options):
    if sys.argv[1] == "grid": return grid(workers, **options)
    return concurrent.futures.ProcessPoolExecutor(workers, multiprocessing.get_context(sys.argv[1]), **options)
"""


def outputs(folder: Path, script: str, own: str = "", kinds: str = "fork grid") -> list[list[str]]:
    for kind in kinds.split():
        (folder / kind).mkdir()
    return [run(folder / kind, script, own, kind, start=START + POOL) for kind in kinds.split()]


@pytest.mark.parametrize("typed", [False, True])
@pytest.mark.parametrize("size", [None, 8])
def test_the_entries_of_a_cache_can_be_copied(size: int | None, typed: bool) -> None:
    def cached(label: str) -> Any:
        return functools.lru_cache(size, typed)(lambda *args, **kwargs: {label: (args, kwargs)})

    calls: list[Any] = [((), {}), ((1,), {}), (((1, 2),), {}), ((1.5, "a"), {"b": 2, "c": None}), ((), {"b": int})]
    source, target = cached("source"), cached("target")
    results = [source(*args, **kwargs) for args, kwargs in calls]
    target("stale")
    replace_entries(target, entries_of(source), lambda *_: False)
    assert entries_of(target) == entries_of(source) == [(*call, result) for call, result in zip(calls, results, strict=True)]
    assert [target(*args, **kwargs) for args, kwargs in calls] == results
    assert "target" in target("new")


CACHES = """
    import dataclasses, re, own
    RATE = 1
    def logged(function): return functools.wraps(function)(lambda *args: function(*args))
    @functools.cache
    def plain(): return RATE
    @logged
    @functools.lru_cache(2)
    def bounded(x): return x * RATE
    @functools.cache
    def pattern(): return re.compile(str(RATE))
    @functools.cache
    def cleared(): return RATE
    @functools.cache
    def options(): return {"rate": 0}
    class Model:
        @functools.lru_cache
        def rate(self): return RATE
    model, OPTIONS = Model(), options()
    cleared()
    def work():
        cached = plain(), bounded(2), bounded(3), pattern().pattern, cleared(), model.rate(), own.rate(), options()["rate"]
        return RATE, own.RATE, *cached, options() is OPTIONS or not IS_GUARDED
    def apply(function): return function()
    @functools.cache
    def passed(): return RATE
    def main():
        global RATE
        with pool() as executor:
            if sys.argv[1] == "grid": executor.submit(abs, 1).result()
            plain(), bounded(2), pattern(), model.rate(), own.rate(), passed(), cleared.cache_clear()
            RATE = own.RATE = options()["rate"] = 5
            print(*executor.submit(work).result(), executor.submit(apply, passed).result())
"""
OWN_CACHE = "import functools\nRATE = 1\n@functools.cache\ndef rate(): return RATE"


@pytest.mark.slow
@pytest.mark.parametrize("start", ["IS_GUARDED = True\nif __name__ == '__main__': main()", "IS_GUARDED = False\nmain()"])
@pytest.mark.parametrize("changes_module", [False, True])
def test_a_cache_that_was_filled_before_a_change_gives_no_mixture(tmp_path: Path, start: str, changes_module: bool) -> None:
    script = textwrap.dedent(CACHES if changes_module else CACHES.replace("own.RATE = ", "")) + start
    assert outputs(tmp_path, script, OWN_CACHE) == [[f"5 {5 if changes_module else 1} 1 2 15 1 5 1 1 5 True 1"]] * 2


@pytest.mark.slow
def test_a_cache_that_cannot_be_sent_raises_only_after_a_change_and_the_fix_works(tmp_path: Path) -> None:
    script = """
        import sqlite3
        NAME = "first"
        @functools.cache
        def connection(): return sqlite3.connect(":memory:"), NAME
        @functools.cache
        def constant(): return sqlite3.connect(":memory:"), FIXED
        @functools.cache
        def device(): return "cuda" if "CORPGRID_WORKER" in os.environ else "cpu"
        def name(): return connection()[1]
        if __name__ == "__main__":
            FIXED = "fixed"
            connection(), constant(), device()
            with grid() as executor:
                print(*executor.submit(lambda: (name(), constant()[1], device())).result())
                NAME = "second"
                print(executor.submit(name).exception().fix)
                connection.cache_clear()
                print(executor.submit(name).result())
    """
    assert run(tmp_path, script) == ["first fixed cuda", "Call connection.cache_clear() before you submit calls.", "second"]


@pytest.mark.slow
def test_the_programs_use_of_a_cache_keeps_the_state_of_a_worker_and_uploads_no_secret(tmp_path: Path) -> None:
    script = """
        import own
        @functools.cache
        def seen(key): return []
        @functools.cache
        def unused(): return "un" + "remarkable".upper()
        def work(): return seen(0).append(1) or len(seen(0))
        if __name__ == "__main__":
            unused(), own.password()
            with pool() as executor:
                for key in range(1, 4):
                    print(executor.submit(work).result(), seen(key))
                if sys.argv[1] == "grid":
                    assert [each.path for each in executor._dispatcher.session()._settings.caches] == [("seen",)]
    """
    own = "import functools\n@functools.cache\ndef password(): return 'hunter2' * 2"
    assert outputs(tmp_path, script, own, "fork spawn grid") == [["1 []", "2 []", "3 []"]] * 3


@pytest.mark.slow
def test_a_global_matches_the_random_value_from_which_it_is_computed(tmp_path: Path) -> None:
    script = """
        import own, time, uuid
        from own import TAG
        FOLDER, rng = pathlib.Path.cwd() / str(time.time_ns()), random.Random()
        NAME = f"{own.RUN}.txt"
        @functools.cache
        def run_id(): return uuid.uuid4().hex
        def work():
            matches = NAME == f"{own.RUN}.txt", OUT == own.folder() + TAG, TAG == own.TAG, LOG.parent == FOLDER, COPY == run_id()
            return *matches, DRAW == rng.getstate(), own.WHERE == os.environ.get("CORPGRID_WORKER")
        def main():
            global OUT
            OUT = own.folder() + TAG
            with pool() as executor: print(*executor.submit(work).result())
        if __name__ == "__main__":
            LOG, COPY, DRAW = FOLDER / "log", run_id(), rng.random() and rng.getstate()
            main()
    """
    own = """
        import os, random, uuid
        RUN, TAG, WHERE = uuid.uuid4().hex, str(random.random()), os.environ.get("CORPGRID_WORKER")
        _FOLDER = f"out/{RUN}"
        def folder(): return _FOLDER
    """
    assert outputs(tmp_path, script, own) == [[" ".join(["True"] * 7)]] * 2


@pytest.mark.slow
def test_inherited_variables_arrive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    variables = {"PIP_NO_INDEX": "1", "UV_OFFLINE": "1", "MPLBACKEND": "svg", "SHELL": "/bin/dash", "PYTHONWARNINGS": "ignore"}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    script = f"""
        if __name__ == "__main__":
            with pool() as executor: print(*executor.map(os.getenv, {[*variables, "PYTHONPATH"]}))
    """
    forked, spawned, on_grid = outputs(tmp_path, script, kinds="fork spawn grid")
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
    assert outputs(tmp_path, script, kinds="fork spawn grid") == [["True False False False"]] * 3
