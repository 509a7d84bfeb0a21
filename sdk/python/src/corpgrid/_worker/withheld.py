"""Stands in for the values that the client has not sent, so that a call cannot take them for missing or use an outdated one."""

import builtins
import os
import sys
import types
from collections.abc import Collection
from typing import Any, NoReturn

from .._errors import NotReproducibleError
from .objects import is_own_module

SECRET_FIX = 'Give it to the job with Executor(job={"secrets": [...]}), or if it is no secret, pass it as an argument.'
OWN_OBJECT = "own"
"""The kind of an instance of the user's classes. Other kinds are `function`, the name of a built-in class, or empty."""
_OF_VARIABLES = ("os", "collections", "_collections_abc", "posixpath", "ntpath")
_refused: list[tuple[str, str]] = []


def is_own_caller(*through: str) -> bool:
    """Whether the program itself has called the caller, directly or through these modules."""
    frame = sys._getframe(2)
    while frame.f_back and str(frame.f_globals.get("__name__")).split(".")[0] in through:
        frame = frame.f_back
    # The program may have submitted the function itself, as in `map(os.path.exists, names)`.
    return _is_own(frame) or (frame.f_code.co_name, frame.f_globals.get("__package__")) == ("_call", __package__)


def _is_own(frame: types.FrameType) -> bool:
    return is_own_name(str(frame.f_globals.get("__name__")))


def is_own_name(module: str) -> bool:
    # A function that has travelled by value may be of a module that the worker lacks.
    return module not in sys.modules or is_own_module(module)


class Withheld:
    """Every use raises. `isinstance` gets the true answer for built-in classes, and libraries may look for special attributes."""

    def __init__(self, message: str, fix: str, kind: str = "") -> None:
        object.__setattr__(self, "_parts", (message, fix, kind))

    def __getattribute__(self, name: str) -> Any:
        parts = object.__getattribute__(self, "_parts")
        if name == "__class__" and parts[2] != OWN_OBJECT:
            return types.FunctionType if parts[2] == "function" else getattr(builtins, parts[2], Withheld)
        if name.startswith("_") and name not in ("__class__", "__bases__", "__reduce_ex__") and not is_own_caller():
            raise AttributeError(name)
        return refuse(self)

    def __eq__(self, other: object) -> bool:
        # Libraries look for their options in `sys.argv`.
        return refuse(self) if is_own_caller() else False


def refuse(value: Withheld, *_: object, **__: object) -> NoReturn:
    message, fix, _kind = object.__getattribute__(value, "_parts")
    frame = sys._getframe(1)
    while frame.f_back and (frame.f_globals is globals() or frame.f_globals.get("__name__") in _OF_VARIABLES):
        frame = frame.f_back
    if _is_own(frame):
        _refused[:] = [(message, fix)]
    raise NotReproducibleError("NOT_SENT", message, fix=fix)


def raise_if_caught() -> None:
    """Raises again if the program has caught a refusal, and has gone on without the value."""
    if _refused:
        message, fix = _refused[0]
        raise NotReproducibleError("NOT_SENT", message, fix=fix)


def forget_refusals() -> None:
    _refused.clear()


_OPERATORS = "add sub mul truediv floordiv mod pow matmul and or xor lshift rshift"
_USES = "call bool len iter contains getitem setitem setattr enter exit hash str format fspath index int float neg abs lt le gt ge"
for _name in [*_USES.split(), *(side + each for each in _OPERATORS.split() for side in ("", "r"))]:
    setattr(Withheld, f"__{_name}__", refuse)


def withhold_variables(names: Collection[str]) -> None:
    """Only from the program's own code, because libraries look for many variables that they do not need."""

    class Environment(type(os.environ)):  # type: ignore[misc]
        def __getitem__(self, name: str) -> Any:
            try:
                return super().__getitem__(name)
            except KeyError:
                if name not in names or not is_own_caller(*_OF_VARIABLES):
                    raise
            fix = f'Use Executor(job={{"secrets": ["{name}"]}}), or if it is no secret, Executor(env={{"{name}": ...}}).'
            value = Withheld(f"The environment variable {name} looks secret, so it was not sent to the worker.", fix)
            # `expandvars` needs a real string.
            return value if is_own_caller("os", "collections", "_collections_abc") else refuse(value)

    if names:
        os.environ.__class__ = Environment
