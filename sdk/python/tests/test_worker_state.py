"""A worker keeps state as a forked one does, or a warning says how it differs. Each program is a script of its own."""

import os
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest
from state_programs import differences

START = """
import functools, os, pathlib, random, sys, warnings, corpgrid
from local_grid import LocalGrid
def grid(workers=1, **options):
    for patch in LocalGrid(workers, {each.name: each.resolve() for each in pathlib.Path().glob("own*.py")}).patches():
        setattr(*patch)
    return corpgrid.Executor(workers, **options)
warnings.showwarning = lambda message, *_: print("warning:", message)
"""


def run(folder: Path, script: str, own: str = "", *arguments: str) -> list[str]:
    (folder / "main.py").write_text(START + textwrap.dedent(script))
    (folder / "own.py").write_text(textwrap.dedent(own))
    env = {**os.environ, "PYTHONPATH": os.pathsep.join([str(Path(__file__).parent), str(Path(__file__).parent.parent / "src")])}
    env.pop("PYTHONHASHSEED", None)
    return subprocess.check_output([sys.executable, "main.py", *arguments], cwd=folder, env=env, text=True).splitlines()


def test_generated_programs_equal_a_forked_pool(tmp_path: Path) -> None:
    assert "\n\n".join(differences(tmp_path, "local", 1, 130)[:5]) == ""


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


REPEATING = {
    "rng": "rng = np.random.default_rng(1); draw = lambda _: rng.random()",
    "legacy": "legacy = np.random.RandomState(); draw = lambda _: legacy.rand()",
    "source": "draw = (lambda source: lambda _: source.random())(random.Random())",
    "given": "draw = functools.partial(lambda _, given: given.random(), given=random.Random(1))",
    "parent": "parent = np.random.default_rng(1); draw = lambda _: parent.spawn(1)[0].random()",
    "bits": "bits = np.random.PCG64(1); draw = lambda _: np.random.Generator(bits).random()",
    "seeds": "seeds = np.random.SeedSequence(1); draw = lambda _: seeds.spawn(1)[0].entropy",
    "own.seeded": "draw = own.draw",
}
OWN_GENERATOR = "import random\nseeded = random.Random(1)\ndef draw(_): return seeded.random()"


@pytest.mark.parametrize("name", REPEATING)
def test_a_generator_that_repeats_its_numbers_gets_one_warning(tmp_path: Path, name: str) -> None:
    script = f"import numpy as np, own\n{REPEATING[name]}\nwith grid(2) as pool: [pool.submit(draw, n).result() for n in range(6)]"
    (warning,) = run(tmp_path, script, OWN_GENERATOR)
    assert f"copies of the random generator {name} have given" in warning


def test_generators_that_do_not_repeat_get_none(tmp_path: Path) -> None:
    script = """
        import numpy as np
        unused, reseeded = random.Random(1), random.Random(1)
        with grid(2) as pool:
            print(len(set(pool.map(lambda rng: unused and rng.random(), np.random.default_rng(1).spawn(6)))))
            print(len({pool.submit(lambda n: reseeded.seed(n) or reseeded.random(), n).result() for n in range(6)}))
    """
    assert run(tmp_path, script) == ["6", "6"]


@pytest.mark.parametrize(
    "use", ["pool.submit(WORK, table[2:])", "pool.submit(lambda: WORK(table))", "pool.submit(WORK, np.asarray(table))"]
)
def test_only_a_write_to_a_memmap_warns(tmp_path: Path, use: str) -> None:
    script = f"""
        import numpy as np
        table = np.memmap("table", "f8", "w+", shape=(8, 2))
        with grid() as pool:
            print({use.replace("WORK", "np.sum")}.result())
            for _ in range(2):
                {use.replace("WORK", "(lambda rows: rows.fill(1))")}.result()
    """
    total, warning = run(tmp_path, script)
    assert (total, warning[:35]) == ("0.0", "warning: a call wrote to the memmap")


def test_dask_warns_of_a_store_into_an_array(tmp_path: Path) -> None:
    script = "import dask.array as da, numpy as np\nwith grid() as pool: da.store(da.ones(4, chunks=2), np.zeros(4), scheduler=pool)"
    (warning,) = run(tmp_path, script)
    assert "dask.array.store wrote to copies of your ndarray" in warning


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


def test_a_loop_variable_does_not_reload_a_model(tmp_path: Path) -> None:
    script = """
        @functools.cache
        def model(): return os.urandom(8)
        with grid() as pool:
            results = set()
            for index in range(3):
                results.add(pool.submit(lambda: (index, model())).result())
        print(len(results), len({loaded for _, loaded in results}))
    """
    assert run(tmp_path, script) == ["3 1"]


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


def test_the_remaining_differences_warn(tmp_path: Path) -> None:
    script = """
        import own
        from own import shelf
        count, nodes = 0, [[]]
        index = {0: nodes[0]}
        def step():
            global count
            count += 1
        with grid() as pool:
            for count in (0, 5):
                pool.submit(step).result()
            pool.submit(lambda: nodes[0].append(1)).result()
            pool.submit(lambda: len(index[0] + nodes)).result()
            pool.submit(lambda: own and shelf).result()
    """
    assigned, reloaded, copied = run(tmp_path, script, "import os\nshelf = [os.getpid()]")
    assert "changed the global count, but a worker keeps" in assigned
    assert "lost its changes to the global nodes" in reloaded
    assert "imported own.shelf by its name" in copied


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


def test_the_initializer_has_the_globals_of_the_first_call_and_a_later_change_is_named(tmp_path: Path) -> None:
    script = """
        CONFIG = {"rate": 1}
        def start():
            CONFIG["first"] = CONFIG["rate"]
        with grid(initializer=start) as pool:
            for CONFIG["rate"] in (2, 3):
                print(pool.submit(lambda: CONFIG["first"]).result())
    """
    first, warning, _ = run(tmp_path, script)
    assert first == "2"
    assert warning.startswith("warning: you have changed the global CONFIG")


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


def test_a_modules_state_that_a_change_affects_is_named(tmp_path: Path) -> None:
    script = """
        import own
        with grid(initializer=own.start) as pool:
            for own.RATE in (1, 2):
                own.OPTIONS["rate"] = own.RATE
                pool.submit(own.table).result()
    """
    own = """
        OPTIONS, RATE, _table = {"rate": 1}, 1, None
        def start(): OPTIONS["device"] = "gpu"
        def table():
            global _table
            _table = _table or [RATE]
    """
    overwritten, kept = run(tmp_path, script, own)
    assert overwritten.startswith("warning: your change of own.OPTIONS")
    assert kept.startswith("warning: a worker keeps the global own._table")


def test_a_write_to_shared_memory_is_named(tmp_path: Path) -> None:
    script = """
        import multiprocessing, numpy
        shared = numpy.frombuffer(multiprocessing.RawArray("d", 4))
        with grid() as pool:
            pool.submit(lambda: shared.fill(1)).result()
    """
    (warning,) = run(tmp_path, script)
    assert "shared, but it had a copy" in warning


def test_values_that_differ_after_a_workers_import_are_named(tmp_path: Path) -> None:
    script = """
        import own
        with grid(2) as pool:
            [pool.submit(own.read).result() for _ in range(4)]
    """
    own = """
        import argparse, enum, logging, numpy, os, pandas, pathlib, re, threading, time, uuid
        parser = argparse.ArgumentParser()
        parser.add_argument("--rate", type=float, default=1)
        OPTIONS, RUN, WEIGHTS, UNREAD = parser.parse_known_args()[0], os.getenv("UNSET") or uuid.uuid4(), numpy.random.rand(3), time.time()
        NAMES = set("abcdefghijklmnopqrstuvwxyz")
        LABELS, PATTERN, Label = list(NAMES), re.compile("|".join(NAMES)), enum.IntEnum("Label", list(NAMES))
        class Node: pass
        nodes = [Node() for _ in range(20)]
        for node in nodes: node.others = set(nodes)
        here = pathlib.Path(__file__).parent
        ALIKE = [logging.getLogger(), threading.Lock(), pandas.DataFrame({"a": [1.5], "b": ["x"]}), nodes, dict.fromkeys(NAMES), parser]
        ALIKE += [here, here.parent, here / "data", f"sqlite:///{here}/data.db", "/usr/share"]
        def read(): return [OPTIONS, RUN, LABELS, NAMES, PATTERN, WEIGHTS, ALIKE] and None
    """
    arguments, *others = run(tmp_path, script, own, "--rate", "0.5")
    assert "has read sys.argv" in arguments
    assert [each.split()[6] for each in others] == [f"own.{each}" for each in ("OPTIONS", "RUN", "WEIGHTS", "LABELS", "PATTERN", "Label")]


def test_a_call_that_reads_missing_arguments_is_named(tmp_path: Path) -> None:
    script = "import argparse\nwith grid() as pool: pool.submit(lambda: vars(argparse.ArgumentParser().parse_args())).result()"
    (warning,) = run(tmp_path, script, "", "--password", "secret")
    assert "has read sys.argv" in warning
    assert run(tmp_path, script) == []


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


def test_a_global_that_was_not_sent_is_not_taken_for_missing(tmp_path: Path) -> None:
    script = """
        def double(number): return 2 * number
        def apply(name): return globals().get(name, abs)(3)
        with grid() as pool:
            print(pool.submit(apply, "double").exception(), pool.submit(apply, "other").result(), sep="\\n")
            print(pool.submit(lambda: double and apply("double")).result())
    """
    warning, error, *results = run(tmp_path, script)
    assert "a call has examined globals()" in warning
    assert error.startswith("the global double was not sent")
    assert results == ["3", "6"]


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


def test_sizes_do_not_hide_shared_objects_or_generators(tmp_path: Path) -> None:
    script = """
        inner = []
        outer = [inner, *range(500_000)]
        sources = [*(random.Random(n) for n in range(5000))]
        with grid(2) as pool:
            [pool.submit(lambda: outer[0].append(1)).result() for _ in range(2)]
            print(pool.submit(lambda: inner).result())
            [pool.submit(lambda: sources[-1].random()).result() for _ in range(2)]
    """
    shared, warning = run(tmp_path, script)
    assert shared == "[1]"
    assert "random generator sources" in warning


def test_a_cached_value_that_differs_from_the_clients_is_named(tmp_path: Path) -> None:
    script = """
        import own, uuid
        @functools.cache
        def run_id(): return uuid.uuid4()
        def read(): return [run_id(), own.seed(), own.table(), own.unused_here()] and None
        run_id(), own.seed(), own.table()
        with grid() as pool:
            pool.submit(read).result()
    """
    own = """
        import functools, os
        @functools.cache
        def seed(): return os.urandom(8)
        @functools.cache
        def table(): return {"a": [1.5]}
        @functools.cache
        def unused_here(): return os.getpid()
    """
    assert sorted(each.split()[1] for each in run(tmp_path, script, own)) == ["__main__.run_id()", "own.seed()"]
