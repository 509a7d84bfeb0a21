"""The worker's `__main__`: the functions and classes of the client's script, where a pool inside a call looks them up by name."""

import contextlib
import os
import pickle
import sys
import tempfile
import types
from importlib.machinery import ModuleSpec
from typing import Any, NoReturn

import cloudpickle

from .remarks import remark
from .rename import replace

FILE_VARIABLE = "CORPGRID_SCRIPT_DEFINITIONS"
_main = types.ModuleType("__main__")
_definitions: dict[str, Any] = {}
_is_saved = False


class Unsent:
    """Stands for a global of the client that no code names, so that a lookup by a computed name cannot take it for missing."""

    def __init__(self, name: str) -> None:
        self.name = name

    def __getattribute__(self, name: str) -> Any:
        remark("unsent", "globals()")
        return super().__getattribute__(name)

    def __call__(self, *_: object, **__: object) -> NoReturn:
        raise NameError(f"the global {self.name} was not sent to the worker, because no function names it")

    __getitem__ = __iter__ = __len__ = __bool__ = __call__


def define(value: Any) -> None:
    global _is_saved
    if value.__module__ == "__main__" and value.__qualname__.isidentifier():
        vars(_main)[value.__qualname__] = _definitions[value.__qualname__] = value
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
            path = os.environ.setdefault(FILE_VARIABLE, os.path.join(tempfile.gettempdir(), f"corpgrid-script-{os.getpid()}"))
            with open(f"{path}.new", "wb") as file:
                cloudpickle.dump({name: value for name, value in _definitions.items() if _can_be_pickled(value)}, file)
            replace(f"{path}.new", path)
            _is_saved = True
        return f"{__package__}.spawned"

    @name.setter
    def name(self, _: str) -> None:
        pass


def install() -> None:
    _main.__spec__ = _Spec("", None)
    # The entry keeps the worker's own module alive.
    sys.modules[f"{__package__}.__main__"], sys.modules["__main__"] = sys.modules["__main__"], _main


def saved_definitions() -> Any:
    with open(os.environ[FILE_VARIABLE], "rb") as file:
        return pickle.load(file)
