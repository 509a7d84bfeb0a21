"""A worker keeps state as a forked one does, or the call raises. Each program is a script of its own."""

import os
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest
from state_programs import differences

pytestmark = pytest.mark.slow
START = """
import functools, os, pathlib, random, sys, warnings, corpgrid
def grid(workers=1, **options):
    from local_grid import LocalGrid
    for patch in LocalGrid(workers, {each.name: each.resolve() for each in pathlib.Path().glob("own*.py")}).patches():
        setattr(*patch)
    return corpgrid.Executor(workers, **options)
warnings.showwarning = lambda message, *_: print("warning:", message)
"""


def run(folder: Path, script: str, own: str = "", *arguments: str, start: str = START) -> list[str]:
    (folder / "main.py").write_text(start + textwrap.dedent(script))
    (folder / "own.py").write_text(textwrap.dedent(own))
    env = {**os.environ, "PYTHONPATH": os.pathsep.join([str(Path(__file__).parent), str(Path(__file__).parent.parent / "src")])}
    env["CORPGRID_CACHE_DIR"] = str(folder / ".cache")
    env.pop("PYTHONHASHSEED", None)
    return subprocess.check_output([sys.executable, "main.py", *arguments], cwd=folder, env=env, text=True).splitlines()


@pytest.mark.parametrize(("count", "is_guarded"), [(100, True), (60, False)])
def test_generated_programs_equal_the_pools(tmp_path: Path, count: int, is_guarded: bool) -> None:
    assert "\n\n".join(differences(tmp_path, "local", 1, count, is_guarded)[:5]) == ""


def test_workers_draw_different_numbers_and_share_their_hashes(tmp_path: Path) -> None:
    script = """
        from numpy.random import normal
        from random import gauss
        import own
        with grid(2) as pool:
            for draw in (own.draw, functools.partial(gauss, 0), lambda _: gauss(0, 1), normal, lambda _: hash("word")):
                print(len({pool.submit(draw, 1).result() for _ in range(6)}))
    """
    own = "import random, numpy\nrandom.seed(0); numpy.random.seed(0)\ndef draw(_): return random.random()"
    assert run(tmp_path, script, own) == ["6", "6", "6", "6", "1"]


def test_what_the_initializer_has_set_survives_a_changed_global(tmp_path: Path) -> None:
    script = """
        RATE, model, options = 1, None, {}
        class Box:
            item, items = None, []
        def start():
            global model
            model, options["a"], Box.item = 1, 2, 3
            Box.items.append(4)
        def use():
            global model
            model += 0
            return RATE, model, options, Box.item, Box.items
        with grid(initializer=start) as pool:
            for RATE in (1, 2):
                print(pool.submit(use).result())
    """
    assert run(tmp_path, script) == [f"({rate}, 1, {{'a': 2}}, 3, [4])" for rate in (1, 2)]


def test_a_change_in_an_imported_module_clears_the_caches_that_depend_on_it(tmp_path: Path) -> None:
    script = """
        import own
        @functools.cache
        def outer(): return own.SCALE
        with grid() as pool:
            for own.SCALE in (1, 2):
                print(pool.submit(lambda: (outer(), own.inner())).result())
    """
    own = "import functools\nSCALE = 1\ndef read(): return SCALE\n@functools.cache\ndef inner(): return read()"
    assert run(tmp_path, script, own) == ["(1, 1)", "(2, 2)"]


def test_classes_that_refer_to_each_other_travel_and_a_pickled_result_leaves_them_alone(tmp_path: Path) -> None:
    script = """
        class Plugin:
            kinds, calls = [], 0
            def __init_subclass__(cls): Plugin.kinds.append(cls)
            def again(self):
                Plugin.calls += 1
                return self, Plugin.calls, [kind.__name__ for kind in self.kinds]
        class One(Plugin): pass
        with grid(pickle_results=True) as pool:
            for _ in range(2):
                plugin, *rest = pool.submit(One().again).result()
                print(type(plugin) is One, rest, Plugin.calls)
    """
    assert run(tmp_path, script) == ["True [1, ['One']] 0", "True [2, ['One']] 0"]


def test_the_hooks_of_classes_do_not_run_again_and_objects_load_after_what_their_code_reads(tmp_path: Path) -> None:
    script = """
        kinds = []
        class Listed(type):
            def __init__(cls, *parts):
                kinds.append(cls)
        class Base(metaclass=Listed):
            def __init_subclass__(cls): kinds.append(cls)
        class One(Base): pass
        class Limit: value = 3
        class Clamped:
            def __setstate__(self, state): self.value = min(state["value"], limit.value)
        clamped, limit = Clamped(), Limit()
        clamped.value = 9
        with grid() as pool:
            print(pool.submit(lambda: (clamped.value, Listed("New", (), {}) and len(kinds))).result())
    """
    assert run(tmp_path, script) == ["(3, 4)"]


def test_typed_classes_sentinels_and_shared_objects_with_a_hash_arrive_whole(tmp_path: Path) -> None:
    script = """
        import typing
        T, MISSING = typing.TypeVar("T"), object()
        class Point(typing.NamedTuple): x: int
        class Box(typing.Generic[T]): loads = []
        class Weight:
            def __hash__(self): return id(self)
        model = [Weight()]
        optimizer = {"weights": model[:]}
        def make(): return lambda default=MISSING: (default is MISSING, Point(1).x, optimizer["weights"][0] is model[0])
        with grid() as pool:
            print(pool.submit(make()).result())
            print(pool.submit(lambda: Box.loads.append(1)).result(), pool.submit(lambda box: box.loads, Box()).result())
    """
    assert run(tmp_path, script) == ["(True, 1, True)", "None [1]"]


def test_each_submit_has_the_changes_of_an_imported_array_and_of_a_plain_function(tmp_path: Path) -> None:
    script = """
        from own import weights
        def read(): return int(weights[0])
        def helper(): return STEP
        def plain(): return helper()
        with grid() as pool:
            futures = []
            for weights[0] in range(4):
                futures.append(pool.submit(read))
            for STEP in (1, 1, 2):
                futures.append(pool.submit(plain))
            def helper(): return 3
            print(*(future.result() for future in [*futures, pool.submit(plain)]))
    """
    assert run(tmp_path, script, "import numpy\nweights = numpy.zeros(100_000)") == ["0 1 2 3 1 1 2 3"]


def test_max_tasks_per_child_starts_a_new_process_with_its_initializer(tmp_path: Path) -> None:
    script = """
        def start():
            global seen
            seen = []
        with grid(max_tasks_per_child=3, initializer=start) as pool:
            print(*sorted(pool.map(lambda n: seen.append(n) or len(seen), range(18))))
    """
    assert run(tmp_path, script) == [" ".join("111111222222333333")]


def test_state_behind_helpers_follows_a_changed_global(tmp_path: Path) -> None:
    script = """
        import own
        RATE, MEMO = 2, {}
        def remember(key, compute):
            return MEMO.setdefault(key, compute())
        def once(key, compute, seen={}):
            return seen.setdefault(key, compute())
        def price(x):
            return remember(x, lambda: x * RATE), once(x, lambda: x * RATE), getattr(price, "offset", 0)
        def start():
            price.offset = 100
        with grid(initializer=start) as pool:
            for RATE in (2, 3):
                own.RATE = RATE
                print(pool.submit(price, 10).result(), pool.submit(own.rates).result())
    """
    own = """
        import functools
        RATE = 2
        def logged(function):
            return lambda: function()
        class Model:
            def __init__(self): self.first = RATE
            @staticmethod
            @functools.cache
            def second(): return RATE
            @functools.cached_property
            def third(self): return RATE
        model, shared = functools.cache(lambda: Model()), Model()
        fourth = logged(functools.cache(logged(lambda: RATE)))
        def rates(): return model().first, Model.second(), shared.third, fourth()
    """
    assert run(tmp_path, script, own) == ["(20, 20, 100) (2, 2, 2, 2)", "(30, 30, 100) (3, 3, 3, 3)"]


def test_globals_that_a_call_does_not_name_are_there(tmp_path: Path) -> None:
    script = """
        class Rule: pass
        class Positive(Rule): pass
        LIMIT, items = 7, []
        holder = {"items": items}
        @functools.singledispatch
        def kind(value): return "other"
        kind.register(int, lambda value: "int")
        with grid() as pool:
            pool.submit(lambda: holder["items"].append(1)).result()
            print(pool.submit(lambda: (items, len(Rule.__subclasses__()), kind(1), kind(""))).result())
            print(pool.submit(lambda name: globals().get(name), "LIMIT").result())
    """
    assert run(tmp_path, script) == ["([1], 1, 'int', 'other')", "7"]


def test_each_call_gets_its_future_as_it_was_submitted(tmp_path: Path) -> None:
    script = """
        import concurrent.futures
        with grid() as pool:
            gate = concurrent.futures.Future()
            futures = [pool.submit(lambda n, _: n, n, gate) for n in (1, 2)]
            calls = [pool.submit(lambda f=f: f * 10) for f in futures]
            early, late, last = pool.submit(list, [1]), pool.submit(lambda _: [1], gate), concurrent.futures.Future()
            early.result()
            calls.append(pool.submit(lambda *values: values, early, late, last))
            gate.set_result(0)
            early.result().append(2), late.result().append(2)
            last.set_result(0)
            print([each.result() for each in calls])
    """
    assert run(tmp_path, script) == ["[10, 20, ([1], [1], 0)]"]


def test_a_changed_global_reaches_the_initializers_objects_cached_arguments_and_queries(tmp_path: Path) -> None:
    script = """
        import dataclasses, pandas
        LIMIT = 1
        @dataclasses.dataclass(frozen=True)
        class Model:
            def limit(self): return LIMIT
        def load():
            global model
            model = Model()
        @functools.cache
        def limit_of(given): return given.limit()
        def rows(): return len(pandas.DataFrame({"a": range(4)}).query("a < @LIMIT"))
        for call in ((lambda: model.limit(),), (limit_of, Model()), (rows,)):
            with grid(initializer=load if len(call) == 1 and call[0] is not rows else None) as pool:
                for LIMIT in (1, 2):
                    print(pool.submit(*call).result())
    """
    assert run(tmp_path, script) == ["1", "2"] * 3


def test_default_arguments_keep_their_objects(tmp_path: Path) -> None:
    script = """
        import own
        with grid() as pool:
            for own.CONFIG["rate"] in (10, 20):
                print(pool.submit(own.read).result())
    """
    own = "CONFIG, UNSET = {}, object()\ndef read(config=CONFIG, name=UNSET): return config['rate'], name is UNSET"
    assert run(tmp_path, script, own) == ["(10, True)", "(20, True)"]


def test_changes_inside_a_modules_functions_arrive(tmp_path: Path) -> None:
    script = """
        import own
        with grid() as pool:
            print(pool.submit(own.read).result())
            own.render.register(int, lambda _: "int")
            print(pool.submit(own.read).result()[0])
            own.add(1), own.collect(2)
            own.read.scale = 3
            print(*pool.map(lambda _: own.read(), [0]))
    """
    own = """
        import functools
        @functools.singledispatch
        def render(_): return "any"
        @render.register
        def _(_: str): return "text"
        def make(items): return lambda *more: items.extend(more) or items
        add = make([])
        def collect(*more, items=[]): return items.extend(more) or items
        def read(): return render(1), render(""), add(), collect(), read.scale
        read.scale = 1
    """
    assert run(tmp_path, script, own) == ["('any', 'text', [], [], 1)", "int", "('int', 'text', [1], [2], 3)"]


def test_a_deleted_global_leaves_the_worker(tmp_path: Path) -> None:
    script = """
        def optional(): return globals().get("FLAG")
        def required(): return FLAG
        with grid() as pool:
            for function in (optional, required, lambda: FLAG):
                FLAG = 1
                print(pool.submit(function).result(), end=" ")
                del FLAG
                call = pool.submit(function)
                print(type(call.exception() or call.result()).__name__)
    """
    assert run(tmp_path, script) == ["1 NoneType", "1 NameError", "1 NameError"]


def test_functions_that_the_initializer_stores_see_changed_globals(tmp_path: Path) -> None:
    script = """
        def shifted(): return SHIFT
        def start():
            global first, second
            first, second = (lambda: SCALE), shifted
        SCALE = SHIFT = 0
        with grid(initializer=start) as pool:
            for SCALE, SHIFT in ((1, 2), (3, 4)):
                print(pool.submit(lambda: (first(), second())).result())
    """
    assert run(tmp_path, script) == ["(1, 2)", "(3, 4)"]


def test_a_write_that_cannot_arrive_raises(tmp_path: Path) -> None:
    script = """
        import dask.array as da, multiprocessing, numpy as np
        shared, counter = np.frombuffer(multiprocessing.RawArray("d", 4)), multiprocessing.Value("i")
        def fill(): shared.fill(1)
        def count(): counter.value += 1
        if __name__ == "__main__":
            table = np.memmap("table", "f8", "w+", shape=(8, 2))
            with grid() as pool:
                print(pool.submit(np.sum, table[2:]).result())
                for call in ((fill,), (lambda: table.fill(1),), (lambda rows: rows.fill(1), np.asarray(table))):
                    print("read-only copy of a memmap" in pool.submit(*call).exception().__notes__[0])
                print(pool.submit(count).exception().code)
                try: da.store(da.ones(4, chunks=2), np.zeros(4), scheduler=pool)
                except corpgrid.NotReproducibleError as error: print(error.message)
    """
    stored = "dask.array.store would write to a copy of your ndarray."
    assert run(tmp_path, script) == ["0.0", "True", "True", "True", "UNPICKLABLE", stored]


def test_only_a_global_that_calls_use_gives_a_new_process_with_its_initializer(tmp_path: Path) -> None:
    script = """
        CONFIG, count = {"rate": 1}, 0
        def start(): CONFIG["first"] = CONFIG["rate"]
        def step():
            global count
            count += 1
            return CONFIG["first"], count
        with grid(initializer=start) as pool:
            for unused, CONFIG["rate"] in enumerate((2, 2, 3)):
                print(pool.submit(step).result())
            count = 10
            print(pool.submit(step).result())
    """
    assert run(tmp_path, script) == ["(2, 1)", "(2, 2)", "(3, 1)", "(3, 11)"]


def test_a_new_process_has_the_libraries_already_and_draws_other_numbers(tmp_path: Path) -> None:
    script = """
        def look():
            was_loaded = "numpy.random" in sys.modules
            import numpy.random
            return was_loaded, numpy.random.rand() + STEP * 0
        with grid() as pool:
            results = []
            for STEP in range(3):
                results.append(pool.submit(look).result())
        print([loaded for loaded, _ in results], len({number for _, number in results}))
    """
    assert run(tmp_path, script) == [f"{[False, *[sys.platform != 'darwin'] * 2]} 3"]


def test_a_global_that_was_not_sent_is_not_taken_for_missing(tmp_path: Path) -> None:
    script = """
        def double(number): return 2 * number
        def apply(name): return globals().get(name, abs)(3)
        class Rule: pass
        with grid() as pool:
            print(pool.submit(apply, "double").exception().message, pool.submit(apply, "other").result(), sep="\\n")
            print(pool.submit(lambda: double and apply("double")).result())
            print(pool.submit(lambda: [name for name, each in list(globals().items()) if isinstance(each, type)]).result())
    """
    error, *results = run(tmp_path, script)
    assert error.startswith("The global double was not sent")
    assert results == ["3", "6", "['Rule']"]


def test_a_changed_global_that_no_later_call_uses_keeps_the_state_of_the_worker(tmp_path: Path) -> None:
    script = """
        from corpgrid._script_globals import _first_sent
        RATE, count = 1, 0
        def early(seen=[]): return RATE
        def first():
            global count
            count += 1
        def late(seen=[]): return count
        with grid() as pool:
            for function in (early, first):
                pool.submit(function).result()
            # As if an object of `early` had been freed, and the list of `late` had got its id.
            _first_sent["__main__", "early"][0].add(id(late.__defaults__[0]))
            RATE = 2
            print(pool.submit(late).result())
    """
    assert run(tmp_path, script) == ["1"]


def test_sizes_do_not_hide_shared_objects(tmp_path: Path) -> None:
    script = """
        inner = []
        outer = [inner, *range(500_000)]
        with grid(2) as pool:
            [pool.submit(lambda: outer[0].append(1)).result() for _ in range(2)]
            print(pool.submit(lambda: inner).result())
    """
    assert run(tmp_path, script) == ["[1]"]


def test_workers_run_the_top_of_a_guarded_script_and_get_only_its_later_changes(tmp_path: Path) -> None:
    script = """
        import dataclasses, fractions, http.cookiejar, inspect, own
        print("top")
        pathlib.Path("started").write_text(str(os.getpid()))
        DEVICE = "cuda" if "CORPGRID_WORKER" in os.environ else "cpu"
        CONFIG, RATE, nodes, jar = {"a": 1}, 1, [[0]], http.cookiejar.DefaultCookiePolicy()
        own.auth = "kerberos"
        @dataclasses.dataclass
        class Row:
            size = 1
            value: object
        def look(config=CONFIG):
            index[0].append(1)
            return Row([DEVICE, own.DEVICE, own.auth, own.LIMIT, RATE, config, Row.size, nodes, jar.netscape, later()])
        if __name__ == "__main__":
            CONFIG["b"] = RATE = Row.size = own.LIMIT = 2
            jar.netscape, index, UNUSED = False, {0: nodes[0]}, os.urandom(2**22)
            def later(): return inspect.getsource(Row).split()[2]
            for options in ({}, {"pickle_results": True}):
                with grid(**options) as pool:
                    row = pool.submit(look).result()
                    print(type(row) is Row, *row.value, pool._dispatcher.session().connection.uploaded < 2**20)
            print(pathlib.Path("started").read_text() == str(os.getpid()))
    """
    own = "import os\nDEVICE, auth, LIMIT = os.environ.get('CORPGRID_WORKER'), None, 1"
    line = "True cuda 1 kerberos 2 2 {'a': 1, 'b': 2} 2 [[0, 1]] False Row: True"
    assert run(tmp_path, script, own) == ["top", line, line, "True"]


def test_a_changed_global_that_only_a_registered_function_reads_raises(tmp_path: Path) -> None:
    script = """
        import codecs
        MARK = "?"
        codecs.register_error("mark", lambda error: (MARK * 2, error.end))
        if __name__ == "__main__":
            MARK = "!"
            with grid() as pool:
                print(pool.submit(lambda: "é".encode("ascii", "mark")).exception().code)
                print(pool.submit(lambda: MARK and "é".encode("ascii", "mark")).result())
    """
    assert run(tmp_path, script) == ["NOT_SENT", "b'!!'"]


def test_a_callback_never_reads_an_outdated_global(tmp_path: Path) -> None:
    script = """
        import codecs
        MARKS = ["?"]
        def mark(): return MARKS[0]
        def handle(error): return mark(), error.end
        def encode(): return "é".encode("ascii", "mark")
        codecs.register_error("mark", handle)
        if __name__ == "__main__":
            with grid() as pool:
                for MARKS[0], function in (("?", encode), ("!", encode), ("?", mark), ("!", encode), ("#", encode)):
                    call = pool.submit(function)
                    print(call.exception().code if call.exception() else call.result())
    """
    assert run(tmp_path, script) == ["b'?'", "NOT_SENT", "?", "b'!'", "b'#'"]


def test_a_module_that_was_edited_before_the_import_of_the_client_raises_until_it_is_reloaded(tmp_path: Path) -> None:
    script = """
        import importlib
        for step in (id, id, importlib.reload):
            step(own)
            try: print(grid().submit(own.read).result())
            except corpgrid.NotReproducibleError as error: print(error.fix[:17])
    """
    start = "import own, pathlib\npathlib.Path('own.py').write_text('def read(): return 22')" + START
    assert run(tmp_path, script, "def read(): return 1", start=start) == ["Reload the module", "Reload the module", "22"]


def test_a_guard_above_the_import_of_the_client_counts_too(tmp_path: Path) -> None:
    script = """
        import calendar, sqlite3
        calendar.setfirstweekday(6)
        db, TABLE, RATE = sqlite3.connect(":memory:"), {}, 1
        def look(): return calendar.firstweekday(), db.execute("select 1").fetchone(), TABLE, RATE
        if __name__ == "__main__":
            TABLE["a"] = RATE = 2
            import corpgrid
            with grid() as pool: print(pool.submit(look).result())
    """
    assert run(tmp_path, script, start=START.replace(", corpgrid", "")) == ["(6, (1,), {'a': 2}, 2)"]


@pytest.mark.parametrize("top", ["assert 'CORPGRID_WORKER' not in os.environ", "DB_PASSWORD = 'correct-horse'"])
def test_a_top_that_cannot_run_or_looks_secret_names_the_option(tmp_path: Path, top: str) -> None:
    script = f"""
        {top}
        if __name__ == "__main__":
            for run_main in (True, False):
                try: print(grid(run_main=run_main).submit(lambda: 1).result())
                except corpgrid.GridError as error: print("run_main=False" in error.fix)
    """
    assert run(tmp_path, script) == ["True", "1"]


def test_a_script_that_submits_above_its_guard_travels_by_value(tmp_path: Path) -> None:
    script = """
        print(grid().submit(abs, -1).result())
        if __name__ == "__main__": print(grid().submit(abs, -2).result())
    """
    assert run(tmp_path, script) == ["1", "2"]


def test_an_unguarded_script_brings_the_settings_of_common_libraries(tmp_path: Path) -> None:
    script = """
        import decimal, pandas, sklearn
        from mpmath import mp
        def look():
            numbers = float((mp.mpf(10) ** 20 + 2) - mp.mpf(10) ** 20), str(decimal.Decimal(1) / 3)
            return *numbers, pandas.Series([1.234]).to_string(index=False), sklearn.get_config()["transform_output"]
        with grid(2) as pool:
            print(*pool.submit(look).result())
            mp.dps = decimal.getcontext().prec = 30
            pandas.set_option("display.float_format", lambda number: f"{number:.1f}")
            sklearn.set_config(transform_output="pandas")
            print(*pool.submit(look).result())
    """
    assert run(tmp_path, script) == [f"0.0 0.{'3' * 28} 1.234 default", f"2.0 0.{'3' * 30} 1.2 pandas"]


def test_variables_the_zone_and_arguments_travel_and_using_a_secret_one_raises(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"RATE": "5", "TZ": "JST-9", "DB_PASSWORD": "hunter2", "SSH_TTY": "/dev/pts/1"}.items():
        monkeypatch.setenv(name, value)
    script = """
        import own, time
        PASSWORD = os.environ["DB_PASSWORD"]
        if __name__ == "__main__":
            own.TOKEN, own.HANDLE = "abcd1234efgh", own.sqlite3.connect(":memory:")
            own.connect()
            with grid(2) as pool:
                for os.environ["MODE"] in "ab":
                    print(pool.submit(lambda: ([os.getenv(each) for each in ("RATE", "MODE", "SSH_TTY")], time.localtime(0)[3])).result())
                print(pool.submit(lambda: (sys.argv[1:4], own.connect())).result())
                for use in (lambda: PASSWORD, lambda: f"{sys.argv[4]}", lambda: bool(own.TOKEN), lambda: own.HANDLE.name):
                    print(pool.submit(use).exception().code)
    """
    own = """
        import sqlite3
        TOKEN = HANDLE = db = None
        def connect():
            global db
            db = db or sqlite3.connect(":memory:")
    """
    lines = run(tmp_path, script, own, "--rate", "3", "--password", "hunter2")
    assert lines == ["(['5', 'a', None], 9)", "(['5', 'b', None], 9)", "(['--rate', '3', '--password'], None)", *["NOT_SENT"] * 4]


def test_data_that_the_top_makes_differently_each_time_is_the_clients(tmp_path: Path) -> None:
    script = """
        import numpy, time
        NAME, SPLIT, TABLE, own_generator = str(time.time_ns()), numpy.random.permutation(50), {"a": [random.random()]}, random.Random()
        TOKEN, inner = os.urandom(8).hex(), TABLE["a"]
        def look(): return NAME, SPLIT.tolist(), TABLE, inner is TABLE["a"], TOKEN, own_generator.random()
        if __name__ == "__main__":
            with grid() as pool:
                print([one == other for one, other in zip(pool.submit(look).result(), look())])
    """
    assert run(tmp_path, script) == ["[True, True, True, True, False, False]"]


def test_the_top_changes_its_folder_keeps_a_file_open_and_goes_on_after_an_early_guard(tmp_path: Path) -> None:
    script = """
        import calendar, multiprocessing
        os.makedirs("data", exist_ok=True)
        os.chdir("data")
        if not os.path.exists("rate"): pathlib.Path("rate").write_text("default")
        log = open("log", "w")
        IS_MAIN = __name__ == "__main__"
        if IS_MAIN: multiprocessing.freeze_support()
        calendar.setfirstweekday(6)
        def work(number):
            print(number, open("rate").read(), calendar.firstweekday(), bool(multiprocessing.parent_process()), file=log)
        if IS_MAIN:
            pathlib.Path("rate").write_text("changed")
            print("first", file=log, flush=True)
            with grid() as pool: list(pool.map(work, range(2)))
            print("last", file=log, flush=True)
            print(pathlib.Path("log").read_text(), end="")
    """
    assert run(tmp_path, script) == ["first", "0 changed 6 True", "1 changed 6 True", "last"]


def test_a_database_that_the_top_opens_has_the_programs_rows(tmp_path: Path) -> None:
    script = """
        import sqlite3
        db = sqlite3.connect("rows.db", isolation_level=None)
        db.execute("create table if not exists t (n)")
        if __name__ == "__main__":
            db.execute("insert into t values (1)")
            with grid() as pool: print(pool.submit(lambda: sqlite3.connect("rows.db").execute("select n from t").fetchall()).result())
    """
    assert run(tmp_path, script) == ["[(1,)]"]


def test_a_caught_refusal_still_raises_and_other_variables_and_flags_travel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"MY_API_KEY": "abcdefgh1234", "LANGUAGE_MODEL": "small", "PYTHONOPTIMIZE": "1"}.items():
        monkeypatch.setenv(name, value)
    script = """
        def length():
            try: return len(os.environ["MY_API_KEY"])
            except Exception: return 0
        os.environ["OMP_NUM_THREADS"] = "3"
        with grid() as pool:
            print(*(pool.submit(each).exception().code for each in (length, lambda: os.path.expandvars("$MY_API_KEY"))))
            print(*pool.submit(lambda: (*map(os.getenv, ("LANGUAGE_MODEL", "OMP_NUM_THREADS")), sys.flags.optimize, sys.argv[1])).result())
    """
    assert run(tmp_path, script, "", "dQw4w9WgXcQ_1080p.mp4") == ["NOT_SENT NOT_SENT", "small 3 1 dQw4w9WgXcQ_1080p.mp4"]


def test_a_single_worker_is_replaced_for_a_miss_only_after_a_change_of_the_program(tmp_path: Path) -> None:
    (tmp_path / "a.txt").write_text("text")
    script = """
        def read(): return RATE, os.path.exists("a.txt")
        with grid() as pool:
            RATE = 1
            pool.submit(lambda: RATE).result()
            RATE = 2
            print(pool.submit(read).result())
        with grid(job={"network": {"allow": ["example.com"]}}) as pool:
            pool.submit(abs, 1).result()
            sys.modules["later"] = type(sys)("later")
            print(pool.submit(lambda: __import__("later")).exception().fix.split(".")[0])
    """
    assert run(tmp_path, script) == ["(2, True)", "Import the modules that calls need before the first call"]


def test_ordinary_helpers_and_a_log_of_the_top_neither_raise_nor_replace_a_single_worker(tmp_path: Path) -> None:
    script = """
        import atexit, concurrent.futures, joblib, logging.handlers, multiprocessing.pool, queue, tempfile, weakref
        from multiprocessing import shared_memory
        logging.basicConfig(filename="run.log", level=logging.INFO)
        logging.handlers.QueueListener(queue.Queue(), logging.NullHandler()).start()
        THREADS, POOL, LOCK = concurrent.futures.ThreadPoolExecutor(), multiprocessing.pool.ThreadPool(1), multiprocessing.Lock()
        SCRATCH, COUNT = tempfile.TemporaryDirectory(), 0
        weakref.finalize(THREADS, abs, 1), atexit.register(abs, 1)
        def work():
            global COUNT
            COUNT += 1
            logging.info("work")
            if not hasattr(sys, "pool"): sys.pool = multiprocessing.Pool(1)
            memory = shared_memory.SharedMemory(create=True, size=1)
            with LOCK: memory.close(), memory.unlink()
            inner = joblib.Parallel(2)([joblib.delayed(abs)(-1)])
            return COUNT, THREADS.submit(abs, -1).result(), *POOL.map(abs, [-1]), *sys.pool.map(abs, [-1]), *inner
        if __name__ == "__main__":
            with grid() as pool:
                for _ in range(2): print(*pool.submit(work).result())
    """
    assert run(tmp_path, script) == ["1 1 1 1 1", "2 1 1 1 1"]


def test_the_random_objects_of_the_top_are_the_clients_or_raise(tmp_path: Path) -> None:
    script = """
        import logging, re, sqlite3, statistics
        STAMP, WORDS = str(random.random()), {"a", "b", "c", "d"}
        pattern, stable, log = re.compile(STAMP), re.compile("|".join(sorted(WORDS))), logging.getLogger(STAMP)
        model, db = statistics.NormalDist(random.random()), sqlite3.connect(":memory:")
        class Ranks:
            def __init__(self): self.of = {id(self): 1}
        ranks = Ranks()
        db.execute("create table t as select random()")
        ROWS = db.execute("select * from t").fetchall()
        USE_CUDA = "CORPGRID_WORKER" in os.environ
        DEVICE = "cuda" if USE_CUDA else "cpu"
        def fine(mean): return log.debug(STAMP), all(map(stable.match, WORDS)), USE_CUDA, DEVICE, model.mean == mean * ranks.of[id(ranks)]
        def built(): return bool(pattern.match(STAMP))
        def derived(): return db.execute("select * from t").fetchall() == ROWS
        if __name__ == "__main__":
            with grid() as pool:
                print(pool.submit(fine, model.mean).result())
                for each in (built, derived): print(pool.submit(each).exception().message)
    """
    fine, built, derived = run(tmp_path, script)
    assert fine == "(None, True, True, 'cuda', True)"
    assert "pattern may not match" in built
    assert "db may not match" in derived


@pytest.mark.parametrize(
    "top",
    [
        "KEPT = io.BytesIO(os.urandom(2**24))\ndef look(): return KEPT.getvalue()[:8]",
        "KEPT = (each for each in [random.random()])\ndef look(): return KEPT.gi_running",
        "KEPT = sys.held = statistics.NormalDist(random.random())\ndef look(): return KEPT.mean",
    ],
    ids=["large", "unpicklable", "held"],
)
def test_an_object_that_the_worker_keeps_never_meets_the_clients_random_data(tmp_path: Path, top: str) -> None:
    script = """
        STAMP = random.random()
        if __name__ == "__main__":
            with grid() as pool:
                print(pool.submit(look).exception(), pool.submit(lambda: STAMP).result() == STAMP)
                print(pool.submit(look).exception().fix)
    """
    lines = run(tmp_path, f"import io, statistics\n{top}{textwrap.dedent(script)}")
    assert lines == ["None True", "Assign STAMP below the __main__ guard, or create KEPT in an initializer."]


def test_what_the_top_computes_from_a_secret_is_not_uploaded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MY_API_KEY", "abcdefgh1234")
    (tmp_path / "server.key").write_text("qrstuvwx")
    script = """
        def read(): return os.environ["MY_API_KEY"]
        with open("server.key") as file: TEXT = file.read()
        HEADER, PLAIN = {}, None
        HEADER["x"] = read().upper()
        PLAIN = "un" + "remarkable".upper()
        if __name__ == "__main__":
            with grid() as pool:
                pool.submit(lambda: (HEADER, TEXT, PLAIN)).exception()
                from corpgrid._pickling import pickle_whole
                sent = pickle_whole(lambda: (HEADER, TEXT, PLAIN), "it", corpgrid._program.top._top)
            print([each.encode() in sent for each in (HEADER["x"], TEXT, PLAIN)])
    """
    assert run(tmp_path, script) == ["[False, False, True]"]


def test_an_import_does_not_show_a_warning_again(tmp_path: Path) -> None:
    script = """
        def careful(module):
            warnings.showwarning = lambda *_: shown.append(module)
            warnings.warn("careful")
            __import__(module)
            return len(shown)
        shown = []
        if __name__ == "__main__":
            with grid(1) as pool:
                print(*pool.map(careful, ["colorsys", "graphlib", "sched"]))
    """
    assert run(tmp_path, script) == ["1 1 1"]


def test_the_handlers_of_the_top_work_as_in_a_pool(tmp_path: Path) -> None:
    script = """
        import logging
        class Collect(logging.Handler):
            def emit(self, record): items.append(record.getMessage())
        items = []
        logging.basicConfig(handlers=[console := logging.StreamHandler(sys.stdout), Collect(), logging.FileHandler("run.log")])
        def work():
            console.setLevel(logging.ERROR)
            (file := logging.root.handlers[2]).setFormatter(logging.Formatter("call: %(message)s"))
            logging.warning("odd row")
            logging.root.removeHandler(file)
            logging.warning("next")
            return items
        if __name__ == "__main__":
            with grid(2) as pool:
                print(pool.submit(work).result(), items)
    """
    assert run(tmp_path, script) == ["['odd row', 'next'] []"]


def test_variables_that_the_program_sets_travel_and_a_manager_is_refused(tmp_path: Path) -> None:
    script = """
        import multiprocessing
        if __name__ == "__main__":
            os.environ.update(MPLBACKEND="svg", PIP_SIZE="0.0001", XDG_DATA_HOME="data")
            with grid(2) as pool, multiprocessing.Manager() as manager:
                print(*pool.map(os.getenv, ["MPLBACKEND", "PIP_SIZE", "XDG_DATA_HOME"]))
                print("Return the values" in str(pool.submit(len, manager.dict()).exception()))
    """
    assert run(tmp_path, script) == ["svg 0.0001 data", "True"]


def test_a_stream_that_logs_and_a_nested_pool_lose_no_record(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    script = """
        import logging, multiprocessing
        logging.basicConfig(handlers=[logging.FileHandler("run.log"), logging.StreamHandler()])
        class Writer:
            def write(self, text): logging.warning(text)
            def flush(self): pass
        def work():
            with multiprocessing.get_context("spawn").Pool(1) as pool:
                pool.apply(logging.error, ["nested"])
            logging.error("own")
            return "done"
        sys.stderr = Writer()
        if __name__ == "__main__":
            with grid(2) as pool:
                print(pool.submit(work).result())
    """
    assert run(tmp_path, script) == ["done"]
    logged = capfd.readouterr().err  # The local grid's log has the records as they are sent.
    assert ("ERROR:root:nested" in logged, logged.count('"msg": "own"')) == (True, 2)
