"""The worker's `__main__`: the top of the client's script, and its other globals as calls bring them."""

import contextlib
import functools
import hashlib
import io
import linecache
import os
import pickle
import sys
import tempfile
import types
import warnings
from collections.abc import Callable, Iterator
from importlib.machinery import ModuleSpec
from typing import Any, TextIO

import cloudpickle

from . import paths
from .messages import TopSource
from .module_values import CachedFunction
from .rename import replace
from .sources import sources_of

FILE_PREFIX = "corpgrid-script-"
FILE_VARIABLE = "CORPGRID_SCRIPT_DEFINITIONS"
_main = types.ModuleType("__main__")
namespace = vars(_main)
_top: tuple[TopSource, str, types.CodeType] | None = None
from_top: dict[str, Any] = {}
"""The globals as the top has left them."""
empty_caches: set[str] = set()
"""The cached functions that the top has not filled, which are therefore only code."""
_digests: dict[str, bytes] = {}
_definitions: dict[str, Any] = {}
_is_saved = False


def run_top(target: dict[str, Any], source: TopSource, file: str, code: types.CodeType) -> None:
    """`file` is the script's place on the worker. Tracebacks and `inspect` get the text without it."""
    for name in (source.file, file):
        linecache.cache[name] = len(source.text), None, io.StringIO(source.text).readlines(), name
    target.update(__file__=file, __package__=source.package)
    exec(code, target)


def start() -> None:
    if _top is not None:
        run_top(namespace, *_top)
        namespace.update({name: paths.result_to_worker(value) for name, value in namespace.items() if not name.startswith("__")})
        from_top.update(namespace)
        empty_caches.update(name for name, value in from_top.items() if type(value) is CachedFunction and not value.cache_info().currsize)
        # A callback may change these before any call names them.
        _digests.update(
            {name: digest_of(value) for name, value in from_top.items() if type(value) in (dict, list, set) and name[:2] != "__"}
        )


def sources_of_global(name: str, follows: Callable[[str], bool]) -> set[str]:
    return sources_of(name, _top[0].text, follows) if _top else set()


def digest_at_start(name: str) -> bytes:
    return _digests.get(name) or digest_of(from_top.get(name))


def digest_of(value: object) -> bytes:
    """Empty if it cannot be pickled."""
    digest = hashlib.sha256()
    pickler = pickle.Pickler(types.SimpleNamespace(write=lambda data: digest.update(pickle.PickleBuffer(data).raw())), 5)
    pickler.fast = True  # Equal strings may be one object or several.
    with contextlib.suppress(Exception):
        pickler.dump(value)
        return digest.digest()
    return b""


class _ResultPickler(cloudpickle.Pickler):  # type: ignore[misc]
    def reducer_override(self, value: Any) -> Any:
        """The client has the definitions of the top under the same names."""
        if isinstance(value, type | types.FunctionType) and value.__module__ == "__main__":
            name, *path = value.__qualname__.split(".")
            if functools.reduce(lambda owner, part: getattr(owner, part, None), path, from_top.get(name)) is value:
                return NotImplemented
        return super().reducer_override(value)


def pickle_result(value: object) -> bytes:
    _ResultPickler(file := io.BytesIO()).dump(value)
    return file.getvalue()


def define(value: Any) -> None:
    global _is_saved
    if value.__module__ == "__main__" and value.__qualname__.isidentifier():
        _definitions[value.__qualname__] = value
        _is_saved = False


def _can_be_pickled(value: object) -> bool:
    with contextlib.suppress(Exception):
        return bool(cloudpickle.dumps(value))
    return False


class _Spec(ModuleSpec):
    """multiprocessing reads the name before it starts a process without a fork, and that process runs the named module."""

    @property
    def name(self) -> str:
        global _is_saved
        if not _is_saved:
            path = os.environ.setdefault(FILE_VARIABLE, os.path.join(tempfile.gettempdir(), f"{FILE_PREFIX}{os.getpid()}"))
            with open(f"{path}.new", "wb") as file:
                cloudpickle.dump(_top, file)
                file.write(pickle_result({name: value for name, value in _definitions.items() if _can_be_pickled(value)}))
            replace(f"{path}.new", path)
            _is_saved = True
        return f"{__package__}.spawned"

    @name.setter
    def name(self, _: str) -> None:
        pass


def install(top: TopSource | None, file: str) -> None:
    global _top
    if top is not None:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # The client has shown them.
            _top = top, file, compile(top.text, top.file, "exec", dont_inherit=True)
    _main.__spec__ = _Spec("", None)
    # The entry keeps the worker's own module alive.
    sys.modules[f"{__package__}.__main__"], sys.modules["__main__"] = sys.modules["__main__"], _main


@contextlib.contextmanager
def _discarded(stream: TextIO) -> Iterator[None]:
    """The stream itself stays, because a log handler may keep it."""
    stream.flush()
    with open(os.devnull, "wb") as nowhere, open(os.dup(stream.fileno()), "wb") as saved:
        os.dup2(nowhere.fileno(), stream.fileno())
        try:
            yield
        finally:
            stream.flush()
            os.dup2(saved.fileno(), stream.fileno())


def load_saved(target: dict[str, Any]) -> None:
    """Fills the main module of a process that a call has spawned."""
    with open(os.environ[FILE_VARIABLE], "rb") as file:
        if top := pickle.load(file):
            with _discarded(sys.stdout), _discarded(sys.stderr):
                run_top(target, *top)
            vars(sys.modules["__main__"]).update(target)
        target.update(pickle.load(file))
