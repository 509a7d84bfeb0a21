"""Generates programs from kinds of callable, state and use, and compares the grid with a forked pool of one worker."""

import itertools
import json
import os
import random
import subprocess
import sys
import textwrap
from pathlib import Path
from typing import Any, NamedTuple


class State(NamedTuple):
    """In the texts, `@` stands for the program's number, and `$` for a factor that may be its changing global."""

    definitions: str
    expression: str
    statement: str = ""


STATES = {
    "assigned global": State("count@ = 0", "count@", "global count@; count@ += $"),
    "lazy global": State("lazy@ = None", "lazy@", "global lazy@; lazy@ = lazy@ or x * $"),
    "global list": State("seen@ = []", "seen@.append(x * $) or sum(seen@)"),
    "shared objects": State("nodes@ = [[0]]; index@ = {0: nodes@[0]}", "index@[0].append(x * $) or sum(nodes@[0])"),
    "cache": State("@functools.cache\ndef model@(): return [$]", "model@().append(x) or sum(model@())"),
    "class attribute": State("class Tally@:\n    total = 0", "Tally@.total", "Tally@.total += x * $"),
    "default argument": State("def remember@(x, seen=[]): return seen.append(x * $) or sum(seen)", "remember@(x)"),
    "decorator": State("@memoized\ndef first@(x): return x * $", "first@(x)"),
    "generator": State("rng@ = random.Random(@)", "rng@.random()"),
    "imported method": State("", "random.seed(x) or gauss(0, 1)"),
    "imported global": State("from library import shelf as shelf@", "shelf@.setdefault(@, []).append(x) or sum(library.shelf[@])"),
    "library closure": State("put@ = library.make_put(@)", "put@(x) + sum(library.shelf[-@])"),
    "closure": State("", "own.append(x) or sum(own)"),
}
_HAS_NO_FACTOR = ("generator", "imported method", "imported global", "library closure", "closure")
CALLABLES = {
    "function": "def NAME(x):\n    own = []\n    BODY",
    "tuple default": "def NAME(x, unused=(1, 2)):\n    own = []\n    BODY",
    "partial": "def NAME_(x, own):\n    BODY\nNAME = functools.partial(NAME_, own=[])",
    "lambda": "def NAME_(x, own):\n    BODY\nNAME = (lambda own: lambda x: NAME_(x, own))([])",
    "closure": "def NAME_(own):\n  def inner(x):\n    BODY\n  return inner\nNAME = NAME_([])",
    "method": "class NAME_:\n  def __init__(self): self.own = []\n  def run(self, x):\n    own = self.own\n    BODY\nNAME = NAME_().run",
    "class method": "class NAME_:\n  @classmethod\n  def run(cls, x):\n    own = []\n    BODY\nNAME = NAME_.run",
    "object": "class NAME_:\n  def __init__(self): self.own = []\n  def __call__(self, x):\n    own = self.own\n    BODY\nNAME = NAME_()",
    "decorated": "@logged\ndef NAME(x):\n    own = []\n    BODY",
    "async": "async def NAME(x):\n    own = []\n    BODY",
}
USES = ("map", "submit", "alternating", "joblib", "changed global")

LIBRARY = """
shelf = {}
def make_put(number):
    return lambda x: shelf.setdefault(-number, []).append(x) or x
"""
START = """
import asyncio, concurrent.futures, functools, io, json, multiprocessing, pickle, random, sys, types, warnings
from random import gauss
import cloudpickle, corpgrid, corpgrid.joblib, joblib
import library

def memoized(function):
    results = {}
    @functools.wraps(function)
    def wrapper(x): return results.setdefault(x % 2, function(x))
    return wrapper

def logged(function):
    @functools.wraps(function)
    def wrapper(x): return function(x)
    return wrapper

class ForkPickler(cloudpickle.Pickler):
    "What the pool can pickle goes by name. A lambda or a closure goes by value, and has the globals of the forked process."
    def reducer_override(self, value):
        if type(value) is types.MethodType: return getattr, (value.__self__, value.__name__)
        if type(value) is types.FunctionType and "<" in value.__qualname__:
            return rebuilt, (value.__module__, value.__code__, value.__closure__)
        return NotImplemented if getattr(value, "__module__", 0) == "__main__" else super().reducer_override(value)

def rebuilt(module, code, closure):
    return types.FunctionType(code, vars(sys.modules[module]), None, None, closure)

def run_pickled(data):
    function, x = pickle.loads(data)
    result = function(x)
    return asyncio.run(result) if asyncio.iscoroutine(result) else result

class Fork(concurrent.futures.ProcessPoolExecutor):
    def __init__(self): super().__init__(1, multiprocessing.get_context("fork"))
    def submit(self, function, x):
        ForkPickler(data := io.BytesIO()).dump((function, x))
        return super().submit(run_pickled, data.getvalue())
    def map(self, function, xs): return [self.submit(function, x).result() for x in xs]

def use(pool, kind, one, other, xs):
    if kind == "submit":
        return [pool.submit(one, x).result() for x in xs]
    if kind == "joblib" and not isinstance(pool, Fork):
        with joblib.parallel_config("corpgrid", executor=pool):
            return [joblib.Parallel(n_jobs=2)([joblib.delayed(one)(x)])[0] for x in xs]
    if kind in ("map", "joblib"):
        return list(pool.map(one, xs))
    return [pool.submit((one, other)[x % 2], x).result() for x in xs]

programs = []
"""
END = """
def run(pool, fresh):
    results = {}
    for number, kind, one, other in programs:
        results[number] = [use(pool, kind, one, other, range(1, 5))]
        if kind == "changed global":
            globals()[f"SCALE{number}"] = 10
            results[number].append(use(pool, kind, one, other, range(5, 9)))
            if fresh:
                with Fork() as new:
                    results[number].append(use(new, kind, one, other, range(5, 9)))
            globals()[f"SCALE{number}"] = 1
    return results

if sys.argv[1] == "local":
    from local_grid import LocalGrid
    for patch in LocalGrid(own_files={"library.py": __import__("pathlib").Path(library.__file__)}).patches():
        setattr(*patch)
if module := sys.modules.get(corpgrid.Executor and "corpgrid._remarks"):
    module._MAX_WARNINGS = 1000
with Fork() as pool:
    control = run(pool, True)
with warnings.catch_warnings(record=True) as caught, corpgrid.Executor(1) as pool:
    warnings.simplefilter("always")
    print(json.dumps([control, run(pool, False), [str(each.message) for each in caught]]))
"""


class Program(NamedTuple):
    callables: tuple[str, str]
    use: str
    states: dict[str, bool]
    """Whether each reads the changing global."""


def generate(seed: int, count: int) -> list[Program]:
    """Every pair of a callable and a state comes before any is repeated."""
    rng = random.Random(seed)
    pairs = list(itertools.product(CALLABLES, STATES))
    rng.shuffle(pairs)
    programs = []
    for kind, state in itertools.islice(itertools.cycle(pairs), count):
        # joblib awaits nothing.
        use = rng.choice([each for each in USES if (kind, each) != ("async", "joblib")])
        states = {name: name not in _HAS_NO_FACTOR and rng.random() < 0.6 for name in (state, rng.choice(list(STATES)))}
        programs.append(Program((kind, rng.choice(list(CALLABLES))), use, states))
    return programs


def source_of(program: Program, number: int) -> str:
    def filled(text: str, name: str) -> str:
        text = text.replace("@functools", "\0functools").replace("@memoized", "\0memoized").replace("@", str(number)).replace("\0", "@")
        return text.replace("$", f"SCALE{number}" if program.states[name] else "1")

    states = {name: State(*(filled(text, name) for text in STATES[name])) for name in program.states}
    result = ", ".join(f"{name!r}: {state.expression}" for name, state in states.items())
    body = "\n    ".join([*(state.statement for state in states.values()), f"return {{{result}}}"])
    names = f"one{number}", f"other{number}"
    callables = [CALLABLES[kind].replace("NAME", name).replace("BODY", body) for kind, name in zip(program.callables, names, strict=True)]
    last = f"programs.append(({number}, {program.use!r}, {', '.join(names)}))"
    return "\n".join([f"SCALE{number} = 1", *(state.definitions for state in states.values()), *callables, last, ""])


def _starts_again(program: Program, name: str) -> bool:
    """Whether code that uses the changed global can have filled the state. A fresh pool is then its control, and else the same pool."""
    is_in_callable = name not in ("cache", "default argument", "decorator", *_HAS_NO_FACTOR)
    return program.states[name] or (is_in_callable and any(program.states.values()))


def differences(folder: Path, mode: str, seed: int, count: int) -> list[str]:
    """`mode` is "local" for local_grid.py, or "grid"."""
    programs = dict(enumerate(generate(seed, count), 1))
    (folder / "library.py").write_text(LIBRARY)
    (folder / "main.py").write_text("".join([START, *(source_of(each, number) for number, each in programs.items()), END]))
    path = [str(Path(__file__).parent)] if mode == "local" else []
    path.append(os.environ.get("CORPGRID_TESTED_CLIENT", str(Path(__file__).parent.parent / "src")))
    env = {**os.environ, "PYTHONPATH": os.pathsep.join(path)}
    control, results, warned = json.loads(subprocess.check_output([sys.executable, "main.py", mode], cwd=folder, env=env))
    found: list[str] = [text for text in warned if "which a call has assigned" not in text]
    for number, program in programs.items():
        wanted: Any = control[str(number)]
        if program.use == "changed global":
            rows = zip(wanted[1], wanted.pop(), strict=True)
            wanted[1] = [{name: (fresh if _starts_again(program, name) else same)[name] for name in same} for same, fresh in rows]
            # A worker keeps what a call has assigned, and says so.
            for name, variable in (("assigned global", "count"), ("lazy global", "lazy")):
                if any(f"keeps the global {variable}{number}," in text for text in warned):
                    assert _starts_again(program, name)
                    wanted[1] = [{**row, name: got[name]} for row, got in zip(wanted[1], results[str(number)][1], strict=True)]
        if results[str(number)] != wanted:
            found.append(f"{program}\n{textwrap.indent(source_of(program, number), '  ')}pool: {wanted}\ngrid: {results[str(number)]}")
    return found
