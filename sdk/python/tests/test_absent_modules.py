"""No result comes of going on without a package that only the client has."""

import importlib.metadata
import multiprocessing
import os
import pkgutil
import shutil
import subprocess
import sys
import warnings
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import cloudpickle
import pytest
from local_grid import LocalGrid
from test_worker_files import write

import corpgrid
from corpgrid._environment import Environment
from corpgrid._environment.commands import commands_of
from corpgrid._environment.installed import Package
from corpgrid._options import Options
from corpgrid._outcomes import Record, ending_of
from corpgrid._worker.encode import encode
from corpgrid._worker.messages import Outcome
from corpgrid._worker.own_python import _python_commands, use_own_python

pytestmark = [pytest.mark.slow, pytest.mark.timeout(120)]
FALLBACK = "try:\n    import {}\nexcept ImportError:\n    pass"
LIBRARY = """
import functools, importlib.util
@functools.cache
def has(name): return bool(importlib.util.find_spec(name))
def needs(name):
    if not has(name):
        raise ImportError("Missing optional dependency")
"""


@pytest.fixture(autouse=True)
def grid(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """The client has the packages `private` and `public`."""

    def describe(*_: object, wanted: frozenset[str], defers: bool, **__: object) -> Environment:
        can_send = {"private": False} | ({} if "public" in wanted else {"public": True})
        files = {f".packages/{name}.py": b"" for name in wanted} | {".packages/library.py": LIBRARY.encode()}
        files[".packages/dependent.py"] = b"import private"
        files[".packages/sitecustomize.py"] = b"import sys; sys.is_customized = True"
        for name in ("private", "public"):
            files[f".packages/.unsent/{name}-1.dist-info/METADATA"] = f"name: {name}\nversion: 1\n".encode()
            files[f".packages/.unsent/{name}-1.dist-info/entry_points.txt"] = f"[plugins]\n{name} = {name}".encode()
        bundles = [{"object": corpgrid._preparation.upload_file_set(local, files)}]
        return Environment(
            {"run": [], "bundles": bundles, "env": {"DEFERS": str(defers)}}, dict.fromkeys(can_send, "The reason."), {}, can_send
        )

    monkeypatch.chdir(tmp_path)
    for patch in (local := LocalGrid()).patches():
        monkeypatch.setattr(*patch)
    monkeypatch.setattr("corpgrid._preparation.describe", describe)
    cloudpickle.register_pickle_by_value(sys.modules[__name__])
    yield
    cloudpickle.unregister_pickle_by_value(sys.modules[__name__])


def in_library(name: str) -> Any:
    return __import__("library").has(name)


def in_child(method: str, name: str) -> None:
    process = multiprocessing.get_context(method).Process(target=exec, args=(FALLBACK.format(name), {}))
    # Python warns of a fork if the worker has a second thread just then, and a call that has printed is not repeated.
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        process.start()
    process.join()


FALLBACKS: dict[str, Callable[[str], object]] = {
    "library": in_library,
    "subprocess": lambda name: subprocess.call([sys.executable, "-c", FALLBACK.format(name)]),
    "isolated": lambda name: subprocess.call([sys.executable, "-I", "-c", FALLBACK.format(name)], env={}),
    "spawn": lambda name: in_child("spawn", name),
    "fork": lambda name: in_child("fork", name),
}


@pytest.mark.parametrize("where", FALLBACKS)
def test_going_on_without_a_private_package_raises(where: str) -> None:
    with corpgrid.Executor(1) as executor:
        assert executor.submit(FALLBACKS[where], "nowhere").exception() is None
        for future in [executor.submit(FALLBACKS[where], "private") for _ in range(2)]:
            assert "without the module private. The reason." in str(future.exception())
        assert executor.submit(abs, -1).result() == 1


def test_a_public_package_is_sent_unless_the_call_cannot_be_repeated() -> None:
    with corpgrid.Executor(2) as executor:
        assert list(executor.map(in_library, ["public"] * 3)) == [True] * 3
    with corpgrid.Executor(2, job={"network": {"allow": ["example.com"]}}) as executor:
        assert "without the module public" in str(executor.submit(in_library, "public").exception())


def test_an_import_error_that_is_not_caught_stays_and_spoils_no_later_call() -> None:
    def in_pool() -> None:
        with multiprocessing.get_context("fork").Pool(1) as pool:
            pool.apply(exec, ("import private", {}))

    with corpgrid.Executor(1) as executor:
        for call in (in_pool, lambda: __import__("private")):
            assert type(executor.submit(call).exception()) is ModuleNotFoundError
            assert executor.submit(abs, -1).result() == 1


def test_a_librarys_own_import_error_brings_the_package() -> None:
    with corpgrid.Executor(2) as executor:
        assert executor.submit(lambda: __import__("library").needs("public")).exception() is None


def test_a_retry_does_not_hide_the_fallback_of_the_first_try() -> None:
    def fails_once() -> object:
        is_first = "library" not in sys.modules
        return in_library("private") or 1 / (not is_first)

    with corpgrid.Executor(2, retries=1) as executor:
        assert "without the module private" in str(executor.submit(fails_once).exception())


@pytest.mark.parametrize("is_started", [False, True])
def test_an_unsent_package_has_its_version_and_entry_points(is_started: bool) -> None:
    def check(code: str) -> None:
        code = f"import contextlib, importlib.metadata as m\n{code}"
        subprocess.check_call([sys.executable, "-c", code]) if is_started else exec(code, {})

    with corpgrid.Executor(2) as executor:
        executor.submit(check, "assert m.version('Private') == '1'").result()
        error = executor.submit(
            check, "with contextlib.suppress(ImportError): m.entry_points(group='plugins')['private'].load()"
        ).exception()
        assert "without the module private" in str(error)


def test_a_public_plugin_is_sent_when_it_is_loaded() -> None:
    with corpgrid.Executor(2) as executor:
        assert executor.submit(lambda: importlib.metadata.entry_points(group="plugins")["public"].load().__name__).result() == "public"


def test_a_listing_of_modules_has_the_unsent_ones_and_misses_no_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("project", "sibling"):
        (tmp_path / name).mkdir()
    monkeypatch.chdir("project")
    with corpgrid.Executor(2) as executor:
        names = executor.submit(lambda: {each.name for each in pkgutil.iter_modules()}).result()
    assert {"library", "private", "public"} <= names


@pytest.mark.parametrize("options", [[], ["-E"], ["-I"]])
def test_a_started_python_with_its_own_path_has_the_sent_and_the_installed_packages(options: list[str]) -> None:
    def start() -> str:
        command = [sys.executable, *options, "-c", "import library, pytest, sys; print(sys.prefix)"]
        return subprocess.check_output(command, env={**os.environ, "PYTHONPATH": "src"}, text=True, stderr=subprocess.STDOUT)

    with corpgrid.Executor(2) as executor:
        assert executor.submit(start).result() == f"{sys.prefix}\n"


def test_a_package_that_the_top_lacks_gives_one_fix() -> None:
    error = corpgrid.NotReproducibleError("NOT_SENT", "The reason.", fix="Send it.")
    error.modules = ["private"]
    record = Record(Outcome.TOP_RAISED, 0, bytes(encode((error, "", None), 2**20)))
    assert str(ending_of(record, Options(), "desk")[1]).endswith("on desk. The reason.\nFix: Send it.")


def test_a_started_python_runs_its_own_sitecustomize() -> None:
    command = [sys.executable, "-c", "import sys, sitecustomize; print(sitecustomize.sys.is_customized)"]
    with corpgrid.Executor(2) as executor:
        assert executor.submit(subprocess.check_output, command, stderr=subprocess.STDOUT).result() == b"True\n"


def test_a_single_worker_gets_its_packages_at_once_and_names_one_that_comes_too_late() -> None:
    with corpgrid.Executor(1) as executor:
        executor.submit(Path("not repeatable").touch).result()
        assert executor.submit(os.getenv, "DEFERS").result() == "False"
        assert "without the module public" in str(executor.submit(in_library, "public").exception())


class Loaded:
    """Runs code when it is unpickled."""

    def __init__(self, code: str) -> None:
        self.code = code

    def __reduce__(self) -> tuple[object, ...]:
        return exec, (self.code, {})


@pytest.mark.parametrize("name", ["private", "dependent"])
def test_going_on_without_a_package_during_unpickling_raises(name: str) -> None:
    with corpgrid.Executor(2) as executor:
        assert type(executor.submit(str, Loaded(f"import {name}")).exception()) is ModuleNotFoundError
        assert executor.submit(abs, -1).result() == 1
        assert "without the module private" in str(executor.submit(str, Loaded(FALLBACK.format(name))).exception())


def test_a_packages_command_with_its_own_path_has_the_sent_packages() -> None:
    def start(*python: str) -> bytes:
        Path("test_import.py").write_text("def test(): import library")
        command = [*python, str(shutil.which("pytest")), "-q", "-p", "no:cacheprovider"]
        return subprocess.run(command, env={**os.environ, "PYTHONPATH": "src"}, capture_output=True, check=False).stdout

    with corpgrid.Executor(2, env={"PATH": f"{os.path.dirname(sys.executable)}:{os.defpath}"}, outputs=[]) as executor:
        assert b"1 passed" in executor.submit(start).result()
        assert b"1 passed" in executor.submit(start, "python").result()
        line = f"PYTHONPATH=src {os.path.dirname(sys.executable)}/pytest -q -p no:cacheprovider"
        assert "1 passed" in executor.submit(subprocess.getoutput, line).result()


def test_a_command_of_another_python_or_with_options_is_not_redirected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    long = "/bin/sh\n'''exec' {} \"$0\" \"$@\""
    own = [f"{tmp_path}/python", *map(long.format, [f'"{tmp_path}/python"', """"$(dirname -- "$(realpath -- "$0")")"/'python'"""])]
    other = [f"{tmp_path}/python -I", f"{tmp_path}/python2", *map(long.format, ["/usr/bin/python", f"{tmp_path}/python -I"])]
    for name in ("python", "python2"):
        (tmp_path / name).touch()
    for number, line in enumerate(own + other):
        (tmp_path / str(number)).write_text(f"#!{line}\n")
        (tmp_path / str(number)).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert sorted(each.name for each in _python_commands(tmp_path / "python")) == ["0", "1", "2"]


def test_the_commands_of_a_copied_package_are_on_the_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    info = tmp_path / "lib/tool-1.dist-info"
    scripts = {"of-python": "#!/client/bin/python\nimport library\nprint('python')", "of-shell": "#!/bin/sh\necho shell", "of-entry": ""}
    write({f"bin/{name}": text for name, text in scripts.items()})
    write({f"{info}/RECORD": "".join(f"../bin/{name},,\n" for name in scripts)})
    write({f"{info}/entry_points.txt": "[console_scripts]\nof-entry = builtins:print [extra]\nnot-on-path = builtins:print"})
    for name in scripts:
        Path("bin", name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    files = commands_of([Package("tool", "1", info, {})], [])
    for name, file in files.items():
        write({f"worker/.packages/{name}": file.decode() if isinstance(file, bytes) else file.read_text()})
        Path("worker/.packages", name).chmod(0o755)
    write({"worker/.packages/library.py": ""})
    monkeypatch.setenv("PATH", os.defpath)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "worker/.packages"))
    monkeypatch.setattr(sys, "executable", sys.executable)
    use_own_python(str(tmp_path / "worker"), str(tmp_path / "notes"))
    assert subprocess.check_output("of-python; of-shell; of-entry; ! command -v not-on-path", shell=True) == b"python\nshell\n\n"


def test_a_command_with_the_programs_python_starts_that_of_the_worker(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("corpgrid._options.sys", SimpleNamespace(**{**vars(sys), "executable": "/client/bin/python"}))
    with corpgrid.Executor(2) as executor:
        assert executor.submit(subprocess.call, ["/client/bin/python", "-c", "import library"]).result() == 0
        assert executor.submit(os.system, "true && '/client/bin/python' -c 'import library'").result() == 0
        assert executor.submit(subprocess.getoutput, "echo /client/bin/python2").result() == "/client/bin/python2"
        assert executor.submit(subprocess.getoutput, "echo '#!/client/bin/python'").result() == "#!/client/bin/python"
        for line in (
            "A=1 timeout 9 {} -c 'import library'",
            "P={}; $P -c 'import library'",
            "sh -c \"{} -c 'import library'\"",
            'test "$({} -c "print(1)")" = 1',
        ):
            assert executor.submit(os.system, line.format("/client/bin/python")).result() == 0, line
        for text in ("/client/bin/python", "'made by /client/bin/python -m tool'", "--python=/client/bin/python"):
            assert executor.submit(subprocess.getoutput, f"true; echo {text}").result() == text.strip("'")
            assert executor.submit(subprocess.check_output, ["echo", text], text=True).result() == f"{text}\n"


def test_a_pool_in_a_call_can_map_os_system() -> None:
    def start() -> list[int]:
        with __import__("multiprocessing").get_context("fork").Pool(1) as pool:
            return list(pool.map(os.system, ["true"]))

    with corpgrid.Executor(2) as executor:
        assert executor.submit(start).result() == [0]


def test_an_invalid_entry_point_of_an_unused_package_is_ignored(tmp_path: Path) -> None:
    write({f"{tmp_path}/tool-1.dist-info/entry_points.txt": "[other]\nno value\nsh = a-b:c d\n[console_scripts]\nenv = a.b : c\n"})
    files = commands_of([], [Package("tool", "1", tmp_path / "tool-1.dist-info", {})])
    assert [(name, "'a.b:c'" in str(text)) for name, text in files.items()] == [(".commands/env", True)]
