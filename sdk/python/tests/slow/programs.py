"""Small programs for test_comparison.py. In each, `Executor` is that of the grid, or a local pool that ignores `files` and `outputs`."""

from collections.abc import Mapping
from typing import NamedTuple


class Program(NamedTuple):
    source: str
    """`IMPORT` stands for the import of the executor, which otherwise comes first. `run(f, *args)` is one call in a new executor."""
    files: Mapping[str, str] = {}
    differs: str | None = None
    """The program cannot behave as it does locally, and its stderr must match this."""
    local: str = "processes"
    """`threads` if the program changes something between two calls, which a pool of processes would miss."""


TEE = """
import sys
class Tee:
    def __init__(self): self.stream, self.log = sys.stdout, open("tee.log", "a", buffering=1)
    def write(self, text): return self.stream.write(text.replace("line", "line!")) and self.log.write(text)
    def flush(self): self.stream.flush()
def work(): print("line", flush=True)
"""
PRICES = {
    "prices.py": """
        import os, threading
        RATE = 1
        PID = os.getpid()
        TABLE = {"a": 1}
        LIMITS = dict(low=0)
        TOKEN = None
        HANDLE = None
        class Plan:
            fee = 1
            def __init__(self):
                self.lock, self.days = None, 30
            def total(self):
                return self.fee * self.days
        PLAN = Plan()
        def convert(x):
            return x * RATE
        def look(table=TABLE):
            return sorted(table.items()), LIMITS
        def total():
            return PLAN.total()
        def get(name):
            return globals().get(name, "absent")
    """,
    "shop.py": "from prices import RATE\ndef rate():\n    return RATE",
}
WEIGHT = {"model.py": "BIAS = 1\ndef weight():\n    return 1, BIAS"}
EDIT = "Path('model.py').write_text('BIAS = 20\\ndef weight():\\n    return 200, BIAS')"
DATA = {"data/a.txt": "apple", "data/deep/b.txt": "berry", "data/.hidden": "h"}

CALLS = {
    "map": Program("with Executor() as pool: print(list(pool.map(pow, range(50), range(50))))"),
    "exception": Program("""
        class Empty(ValueError): pass
        def fail(): raise Empty("no rows", 3)
        try: run(fail)
        except Empty as error: print(error.args)
    """),
    "print": Program("run(print, 'from a call')"),
    "initializer": Program("""
        def load(name):
            global MODEL
            MODEL = name
        def use(): return MODEL
        print(run(use, initializer=load, initargs=("big",)))
    """),
    "coroutine": Program("""
        import asyncio
        async def double(x):
            await asyncio.sleep(0)
            return 2 * x
        def wrapped(x): return asyncio.run(double(x))
        print(run(double if IS_GRID else wrapped, 4), run(wrapped, 5))
    """),
    "generator": Program("def rows(): yield 1\nrun(rows)", differs=r"Return a list"),
    "pool in a call": Program("""
        import multiprocessing, pickle
        class Point:
            x = 3
        def main(point): return point.x ** 2
        def outer():
            with multiprocessing.Pool(2) as pool: return pool.map(main, [Point(), Point()]), pickle.loads(pickle.dumps(Point())).x
        print(run(outer))
    """),
    "spawned pool in a call": Program("""
        import concurrent.futures, multiprocessing
        OFFSET = 2
        def shift(x): return x + OFFSET
        def outer(method):
            with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context(method)) as pool: return list(pool.map(shift, [1]))
        if __name__ == "__main__": print(run(outer, "spawn"), run(outer, "forkserver"))
    """),
    "refused connection": Program(
        """
        import socket
        with socket.create_server(("127.0.0.1", 0)) as server:
            address = server.getsockname()
            def connect(): socket.create_connection(address).close()
            run(connect)
        """,
        differs=r'no network.*"allow"',
    ),
}

STATE = {
    "module variable": Program("import prices\nprices.RATE = 10\nprint(run(prices.convert, 2))", PRICES),
    "module variable before the import of the client": Program(
        "import prices\nprices.RATE = 10\nprices.LIMITS['low'] = 4\nIMPORT\nprint(run(prices.convert, 2), run(prices.look))", PRICES
    ),
    "added and deleted variables": Program(
        "import prices\nprices.NEW = 1\ndel prices.RATE\nprint(run(prices.get, 'NEW'), run(prices.get, 'RATE'))", PRICES
    ),
    "dict changed in place": Program("import prices\nprices.TABLE['b'] = 2\nprices.LIMITS.clear()\nprint(run(prices.look))", PRICES),
    "class attribute and object": Program("import prices\nprices.Plan.fee = 3\nprices.PLAN.days = 7\nprint(run(prices.total))", PRICES),
    "replaced function": Program(
        """
        import functools, prices
        original = prices.Plan.total
        @functools.wraps(original)
        def doubled(self): return 2 * original(self)
        prices.Plan.total = doubled
        print(run(prices.total))
        """,
        PRICES,
    ),
    "copy taken before a change": Program("import prices, shop\nprices.RATE = 10\nprint(run(shop.rate))", PRICES),
    "copy taken after a change": Program("import prices\nprices.RATE = 10\nimport shop\nprint(run(shop.rate))", PRICES),
    "changes between calls": Program(
        """
        import prices
        with Executor() as pool:
            for rate in (2, 2.0, 1):
                prices.RATE = prices.TABLE["a"] = rate
                print(pool.submit(prices.convert, 1).result(), pool.submit(prices.look).result())
        """,
        PRICES,
        local="threads",
    ),
    "initializer sees a change": Program(
        """
        import prices
        prices.RATE = 10
        def load(): prices.RATE += 1
        print(run(prices.convert, 1, initializer=load))
        """,
        PRICES,
    ),
    "secret value": Program(
        "import prices\nprices.TOKEN = 'abcd1234efgh'\nrun(prices.get, 'TOKEN')", PRICES, r"prices\.TOKEN was not sent.*a secret"
    ),
    "value that cannot be pickled": Program(
        "import prices, socket\nprices.HANDLE = socket.socket()\nrun(prices.get, 'HANDLE')",
        PRICES,
        r"HANDLE was not sent.*pickled",
    ),
    "environment variable": Program("import os\nos.environ['MODE'] = 'fast'\nIMPORT\nprint(run(os.getenv, 'MODE'))"),
    "environment variable in env": Program(
        "import os\nos.environ['MODE'] = '{index} $x'\nprint(run(os.getenv, 'MODE', env={'MODE': os.environ['MODE']}))"
    ),
    "logging": Program("""
        import logging, sys
        logging.basicConfig(level=logging.INFO, stream=sys.stdout, format="{name}/{levelname}: {message}", style="{")
        logging.getLogger("noisy").setLevel(logging.ERROR)
        def work():
            logging.getLogger("study").info("fold %d", 7)
            logging.getLogger("study").debug("hidden")
            logging.getLogger("noisy.part").warning("hidden")
        run(work)
    """),
    "log file": Program("""
        import logging
        logging.basicConfig(filename="run.log", format="%(levelname)s %(message)s")
        if __name__ == "__main__": run(logging.error, "kept")
    """),
    "warning filters": Program("""
        import warnings
        class Odd(UserWarning): pass
        warnings.simplefilter("error", Odd)
        warnings.filterwarnings("ignore", "quiet")
        def work():
            warnings.warn("quiet please")
            try: warnings.warn("odd", Odd)
            except Odd: return "raised"
        print(run(work))
    """),
}

CODE = {
    "edited but not reloaded": Program(f"import model\n{EDIT}\nprint(run(model.weight))", WEIGHT),
    "edited before the import of the client": Program(
        f"import model\n{EDIT}\nIMPORT\nrun(model.weight)", WEIGHT, r"(?s)NotReproducibleError.*Reload the module"
    ),
    "reloaded": Program(
        f"""
        import importlib, model, user
        with Executor() as pool:
            for step in (lambda: None, lambda: {EDIT}, lambda: importlib.reload(model)):
                step()
                print(pool.submit(model.weight).result(), pool.submit(user.bias).result())
        """,
        {**WEIGHT, "user.py": "from model import BIAS\ndef bias():\n    return BIAS"},
        local="threads",
    ),
    "autoreload": Program(
        """
        import os
        os.environ["IPYTHONDIR"] = "../ipython"
        from IPython.core.interactiveshell import InteractiveShell
        shell = InteractiveShell.instance(user_ns={"pool": Executor(**({"env": {"IPYTHONDIR": ""}} if IS_GRID else {}))})
        cell = lambda text: shell.run_cell(text, store_history=True).raise_error()
        cell("%load_ext autoreload\\n%autoreload 2")
        cell("import model")
        for step, text in enumerate(["1, BIAS", "200, BIAS", "300, BIAS\\nBIAS = 5"], 1):
            Path("model.py").write_text(f"BIAS = 1\\ndef weight():\\n    return {text}")
            os.utime("model.py", (2e9 + step, 2e9 + step))
            cell("print(pool.submit(model.weight).result())")
        """,
        WEIGHT,
        local="threads",
    ),
}

SAVE = """
def save(name, text="x"):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)
"""
FILES = {
    "relative path": Program("print(run(Path('data/a.txt').read_text, files='data/a.txt'))", DATA),
    "folder": Program("def find(): return sorted(map(str, Path('data').rglob('*.txt')))\nprint(run(find, files=['data']))", DATA),
    "beside the script": Program(
        """
        import os
        HERE = Path(__file__).resolve().parent
        FILE = os.path.join(os.path.dirname(__file__), "data", "a.txt")
        def read(path):
            return (HERE / "data/a.txt").read_text(), Path(FILE).read_text(), Path(__file__).with_name("data").is_dir(), path, Path(path)
        print(run(read, Path(FILE), files=[HERE / "data"]))
        """,
        DATA,
    ),
    "above the working directory": Program(
        f"import os{SAVE}\nos.chdir('data/deep')\ndef copy(): save('c.txt', Path('../a.txt').read_text())\n"
        "run(copy, files='../*.txt', outputs='*.txt')",
        DATA,
    ),
    "beside a module in another folder": Program(
        "sys.path.append('src')\nimport reader\nprint(run(reader.read, files=['src/t.txt', 't.txt']))",
        {
            "src/reader.py": "from pathlib import Path\ndef read():\n"
            "    return Path(__file__).with_name('t.txt').read_text(), open('t.txt').read()",
            "src/t.txt": "inner",
            "t.txt": "outer",
        },
    ),
    "file changed between calls": Program(
        """
        with Executor(files="data") as pool:
            for text in ("one", "three"):
                Path("data/a.txt").write_text(text)
                print(pool.submit(Path("data/a.txt").read_text).result())
        """,
        DATA,
    ),
    "package data": Program(
        "import lab\nprint(run(lab.read))",
        {
            "lab/__init__.py": "from importlib.resources import files\ndef read():\n    return (files('lab') / 'd/t.csv').read_text()",
            "lab/d/t.csv": "1",
        },
    ),
    "missing file": Program("print(run(Path('data/a.txt').read_text, **MISSES))", DATA),
    "search in a folder that was not sent": Program(
        "def find(): return list(Path('data').glob('*.txt'))\nprint(run(find, **MISSES))", DATA
    ),
    "file that the top reads": Program(
        """
        TEXT = (Path(__file__).parent / "data/a.txt").read_text()
        if __name__ == "__main__": print(run(eval, "__import__('__main__').TEXT", **MISSES))
        """,
        DATA,
    ),
    "name of a secret file in a folder": Program(
        "def find(): return Path('data/credentials.json').exists()\nprint(run(find, files='data'))",
        {**DATA, "data/credentials.json": "{}"},
    ),
    "secret file in a folder": Program(
        "def find(): return Path('data/credentials.json').read_text()\nrun(find, files='data')",
        {**DATA, "data/credentials.json": "{}"},
        r"found no data/credentials\.json",
    ),
    "outputs": Program(
        f"{SAVE}\nwith Executor(outputs='out') as pool: list(pool.map(save, [f'out/{{n % 3}}/{{n}}.txt' for n in range(200)]))"
    ),
    "outputs in a folder that the program made": Program(
        "Path('out').mkdir()\nrun(Path('out/a').resolve().write_text, 'x', outputs='out/*')"
    ),
    "outputs of a call that raises": Program(
        f"{SAVE}\ndef fail(): save('a.log'); 1 / 0\ntry: run(fail, outputs='*.log')\nexcept ZeroDivisionError: print('raised')"
    ),
    "equal outputs of two calls": Program(f"{SAVE}\nwith Executor(outputs='*.txt') as pool: list(pool.map(save, ['a.txt'] * 2))"),
    "different outputs of two calls": Program(
        f"{SAVE}\nimport concurrent.futures\ngate = concurrent.futures.Future()\nwith Executor(max_tasks_per_child=1) as pool:\n"
        "    calls = [pool.submit(lambda text, _: save('a.txt', text), text, gate) for text in 'xy']\n"
        "    gate.set_result(0), [call.result() for call in calls]",
        differs="also written by another call",
    ),
    "file that is named exactly": Program(f"{SAVE}\nrun(save, 'data/a.txt', files='data', outputs='data/a.txt')", DATA),
    "file that is not named exactly": Program(f"{SAVE}\nrun(save, 'data/a.txt', outputs='data')", DATA, "would replace a file of yours"),
    "importable output": Program(f"{SAVE}\nrun(save, 'json.py', outputs='.')", differs="device is not trusted"),
    "filters and extras of log records": Program("""
        import contextvars, decimal, io, logging
        job, memory = contextvars.ContextVar("job", default="-"), io.StringIO()
        def add_job(record):
            record.job = job.get()
            return True
        def mask(record):
            record.args = ("***",)
            return True
        first = logging.StreamHandler(sys.stdout)
        first.addFilter(add_job)
        logging.basicConfig(handlers=[first], format="%(job)s %(message)s %(shape)s %(cost).2f")
        logging.root.addHandler(logging.StreamHandler(memory))
        def pay():
            job.set("one")
            logging.warning("card %s", "4111", extra={"shape": (1, 2), "cost": decimal.Decimal("1.5")})
            return memory.getvalue()
        if __name__ == "__main__":
            logging.root.addHandler(second := logging.StreamHandler(sys.stderr))
            second.addFilter(mask)
            print(run(pay))
    """),
    "streams that the top has made": Program("""
        import io, os
        sys.stdout, errors = io.TextIOWrapper(sys.stdout.buffer), os.fdopen(os.dup(2), "w", buffering=1)
        def work(): print("out"), print("error", file=errors)
        if __name__ == "__main__":
            run(work)
    """),
    **{
        f"tee {place}": Program(
            f"""
            import own
            {top}
            if {guard}:
                {below}
                run(own.work)
            """,
            {"own.py": TEE + own},
        )
        for place, top, guard, below, own in [
            ("of the top", "sys.stdout = own.Tee()", "__name__ == '__main__'", "", ""),
            ("below the guard", "", "__name__ == '__main__'", "sys.stdout = own.Tee()", ""),
            ("of a module", "", "__name__ == '__main__'", "", "sys.stdout = Tee()"),
            ("of a module, without a guard", "", "True", "", "sys.stdout = Tee()"),
        ]
    },
    "cache that only calls create": Program("""
        import ctypes, joblib, os
        def draw(): return os.urandom(8)
        def work(): return joblib.Memory("cache", verbose=0).cache(draw)()
        with Executor() as pool:
            for command in (b"true", b"rm -rf cache"):
                before = pool.submit(work).result()
                ctypes.CDLL(None).system(command)
                print(pool.submit(work).result() == before)
        os.system("rm -rf cache")
    """),
    "PYTHONPATH in a call and its Python": Program("""
        import os, subprocess
        def work(): return os.getenv("PYTHONPATH"), [subprocess.call([sys.executable, "-c", "pass"], env=e) for e in (None, {**os.environ})]
        print(run(work))
    """),
    "folder that the program adds to PATH": Program(
        """
        import os, subprocess
        os.chmod("bin/sort", 0o755)
        os.environ["PATH"] = os.path.abspath("bin") + ":" + os.environ["PATH"]
        print(run(subprocess.getoutput, "sort </dev/null", **MISSES))
        """,
        {"bin/sort": "#!/bin/sh\necho ours\n"},
    ),
    "output by default": Program(f"{SAVE}\nrun(save, 'out/1.txt')"),
    "output at an absolute path": Program(f"{SAVE}\nrun(save, Path('out/1.txt').resolve(), **MISSES)"),
    "output of a subprocess": Program("import os\nPath('out').mkdir()\nprint(run(os.system, 'echo 1 > out/1.txt'))"),
    "file in /tmp": Program(f"{SAVE}\nrun(save, '/tmp/results/1.txt')", differs=r"cannot arrive here: /tmp/results/1\.txt"),
    "change of an input": Program(f"{SAVE}\nrun(save, 'data/a.txt', files='data')", DATA, r'outputs=\["data/a\.txt"\]'),
}

PROGRAMS = {**CALLS, **STATE, **CODE, **FILES}
