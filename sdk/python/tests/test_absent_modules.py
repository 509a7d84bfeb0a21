"""No result comes of going on without a package that only the client has."""

import multiprocessing
import os
import subprocess
import sys
import warnings
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import cloudpickle
import pytest
from local_grid import LocalGrid

import corpgrid
from corpgrid._environment import Environment

pytestmark = pytest.mark.timeout(120)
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
        can_send = {"private": False, "own-tool.dist-info": False} | ({} if "public" in wanted else {"public": True})
        files = {f".packages/{name}.py": b"" for name in wanted} | {".packages/library.py": LIBRARY.encode()}
        files[".packages/sitecustomize.py"] = b"import sys; sys.is_customized = True"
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
def test_going_on_without_metadata_raises(is_started: bool) -> None:
    def version(name: str) -> None:
        code = f"import contextlib, importlib.metadata as m\nwith contextlib.suppress(m.PackageNotFoundError): m.version({name!r})"
        subprocess.check_call([sys.executable, "-c", code]) if is_started else exec(code, {})

    with corpgrid.Executor(2) as executor:
        assert list(executor.map(version, ["nowhere", "cloudpickle"])) == [None, None]
        assert "without the metadata of own-tool" in str(executor.submit(version, "Own_Tool").exception())


def test_a_started_python_runs_its_own_sitecustomize() -> None:
    command = [sys.executable, "-c", "import sys, sitecustomize; print(sitecustomize.sys.is_customized)"]
    with corpgrid.Executor(2) as executor:
        assert executor.submit(subprocess.check_output, command, stderr=subprocess.STDOUT).result() == b"True\n"


def test_a_single_worker_gets_its_packages_at_once_and_names_one_that_comes_too_late() -> None:
    with corpgrid.Executor(1) as executor:
        executor.submit(print, "not repeatable").result()
        assert executor.submit(os.getenv, "DEFERS").result() == "False"
        assert "without the module public" in str(executor.submit(in_library, "public").exception())
