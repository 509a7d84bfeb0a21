"""Generates programs from kinds of callable, state and use, and compares the grid with a forked and a spawned pool of one worker."""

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
    "settings of libraries": State("", "[str(mpmath.mpf(x) * $ / 7), numpy.geterr()['over'], str(numpy.array([x / 7]))]"),
    "dispatcher": State("kind@ = functools.singledispatch(lambda x: 0); kind@.register(int, lambda x: x * $)", "kind@(x)"),
    "lock": State("lock@ = threading.Lock()", "[lock@.locked(), $]"),
    "variable": State("os.environ['RATE@'] = '@'", "int(os.environ['RATE@']) * $ + int(os.environ['SHELL_RATE'])"),
    "input file": State("", "[Path('data/@.txt').read_text(), len([*Path('data').glob('*.txt')]) * $]"),
    "output file": State("", "Path(f'out/@-{x}.txt').write_text(str(x * $))"),
    "registered type": State("mimetypes.add_type('text/t@', '.t@')", "[mimetypes.guess_type('a.t@')[0], $]"),
    "registered dialect": State("csv.register_dialect('d@', delimiter=';')", "[*next(csv.reader(['a;b'], 'd@')), $]"),
    "connection": State("db@ = sqlite3.connect(':memory:')", "db@.execute('select ?', [x * $]).fetchone()[0]"),
}
_NEEDS_GUARD = ("registered type", "registered dialect", "connection")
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
import asyncio, concurrent.futures, contextlib, csv, functools, io, json, mimetypes, multiprocessing, os, pickle, random
import sqlite3, sys, threading, types
from pathlib import Path
from random import gauss
import cloudpickle, corpgrid, corpgrid.joblib, joblib, mpmath, numpy
import library

mpmath.mp.dps = 30
numpy.seterr(over="raise")
numpy.set_printoptions(precision=3)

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
    return types.FunctionType(code, globals() if module == "__main__" else vars(sys.modules[module]), None, None, closure)

def run_pickled(data):
    function, x = pickle.loads(data)
    result = function(x)
    return asyncio.run(result) if asyncio.iscoroutine(result) else result

class Pool(concurrent.futures.ProcessPoolExecutor):
    def __init__(self): super().__init__(1, multiprocessing.get_context(sys.argv[1]))
    def submit(self, function, x):
        ForkPickler(data := io.BytesIO()).dump((function, x))
        return super().submit(run_pickled, data.getvalue())
    def map(self, function, xs): return [self.submit(function, x).result() for x in xs]

def use(pool, kind, one, other, xs):
    if kind == "submit":
        return [pool.submit(one, x).result() for x in xs]
    if kind == "joblib" and not isinstance(pool, Pool):
        with joblib.parallel_config("corpgrid", executor=pool):
            return [joblib.Parallel(n_jobs=2)([joblib.delayed(one)(x)])[0] for x in xs]
    if kind in ("map", "joblib"):
        return list(pool.map(one, xs))
    return [pool.submit((one, other)[x % 2], x).result() for x in xs]

programs = []
"""
END = """
def run(pool):
    results = {}
    pool.submit(os.listdir, "data").result()  # After a later miss, a call that uses the state of earlier ones raises.
    for number, kind, one, other, reads_scale in programs:
        results[number] = [use(pool, kind, one, other, range(1, 5))]
        if kind == "changed global":
            globals()[f"SCALE{number}"] = 10
            with Pool() if reads_scale and sys.argv[1] == "fork" else contextlib.nullcontext(pool) as next_pool:
                results[number].append(use(next_pool, kind, one, other, range(5, 9)))
    return results

def main():
    if sys.argv[1] == "local":
        from local_grid import LocalGrid
        for patch in LocalGrid(own_files={"library.py": Path(library.__file__)}).patches():
            setattr(*patch)
    with Pool() if sys.argv[1] in ("fork", "spawn") else corpgrid.Executor(1, progress=False) as pool:
        print(json.dumps(run(pool)))
"""


class Program(NamedTuple):
    callables: tuple[str, str]
    use: str
    states: dict[str, bool]
    """Whether each reads the changing global."""


def generate(seed: int, count: int, is_guarded: bool) -> list[Program]:
    """Every pair of a callable and a state comes before any is repeated."""
    rng = random.Random(seed)
    names = [name for name in STATES if is_guarded or name not in _NEEDS_GUARD]
    pairs = list(itertools.product(CALLABLES, names))
    rng.shuffle(pairs)
    programs = []
    for kind, state in itertools.islice(itertools.cycle(pairs), count):
        # joblib awaits nothing.
        use = rng.choice([each for each in USES if (kind, each) != ("async", "joblib")])
        states = {name: name not in _HAS_NO_FACTOR and rng.random() < 0.6 for name in (state, rng.choice(names))}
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
    last = f"programs.append(({number}, {program.use!r}, {', '.join(names)}, {any(program.states.values())}))"
    return "\n".join([f"SCALE{number} = 1", *(state.definitions for state in states.values()), *callables, last, ""])


def _run(folder: Path, source: str, count: int, mode: str) -> tuple[Any, dict[str, str], str]:
    """The results, the written files and stderr."""
    (folder / "out").mkdir(parents=True)
    (folder / "data").mkdir()
    for name, text in {"library.py": LIBRARY, "main.py": source, **{f"data/{n}.txt": f"text {n}" for n in range(count + 1)}}.items():
        (folder / name).write_text(text)
    path = [str(Path(__file__).parent)] if mode == "local" else []
    path.append(os.environ.get("CORPGRID_TESTED_CLIENT", str(Path(__file__).parent.parent / "src")))
    env = {**os.environ, "PYTHONPATH": os.pathsep.join(path), "SHELL_RATE": "7", "CORPGRID_CACHE_DIR": str(folder.parent / "cache")}
    ended = subprocess.run([sys.executable, "main.py", mode], cwd=folder, env=env, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr
    return json.loads(ended.stdout), {file.name: file.read_text() for file in (folder / "out").iterdir()}, ended.stderr


def differences(folder: Path, mode: str, seed: int, count: int, is_guarded: bool) -> list[str]:
    """`mode` is "local" for local_grid.py, or "grid". After a changed global, the control is a new forked pool."""
    programs = dict(enumerate(generate(seed, count, is_guarded), 1))
    source = "".join([START, *(source_of(each, number) for number, each in programs.items()), END])
    guarded = source + "if __name__ == '__main__': main()\n"
    forked, wanted_files, _ = _run(folder / "fork", guarded, count, "fork")
    spawned, _, _ = _run(folder / "spawn", guarded, count, "spawn")
    results, files, warnings = _run(folder / "grid", guarded if is_guarded else source + "main()\n", count, mode)
    found = [warnings] if warnings else []
    found += [f"files: {files.items() ^ wanted_files.items()}"] if files != wanted_files else []
    for number, program in programs.items():
        wanted, got = forked[str(number)], results[str(number)]
        if got != wanted or got[0] != spawned[str(number)][0]:
            pools = f"forked: {wanted}\nspawned: {spawned[str(number)]}"
            found.append(f"{program}\n{textwrap.indent(source_of(program, number), '  ')}{pools}\ngrid: {got}")
    return found
