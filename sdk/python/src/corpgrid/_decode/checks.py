"""The checks that builders apply to their parts. `decode` turns the ValueError into a ResultError."""

from __future__ import annotations

import importlib
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, TypeVar

T = TypeVar("T")

Builders = dict[str, Callable[..., object]]


@dataclass
class Scope:
    """What one `decode` remembers."""

    classes: dict[type, dict[tuple[str, str], list[type]]] = field(default_factory=dict)
    """The subclasses of each root, by module and name."""
    rules: dict[Any, tuple[Any, Any, dict[str, Any]]] = field(default_factory=dict)
    """The class, the built-in base and the slots that belong to the name of an object's class."""
    objects: dict[int, object] = field(default_factory=dict)
    """Those to which later parts can refer, by their position in the bytes."""
    sizes: dict[int, int] = field(default_factory=dict)
    """The bytes that each of those would take without references."""
    repeated: int = 0
    """The bytes for which the references so far stand."""
    repeated_in_errors: int = 0


scope: ContextVar[Scope] = ContextVar("scope")


class Library:
    """Imports a library when a result first needs it."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, attribute: str) -> Any:
        return getattr(importlib.import_module(self._name), attribute)


def require(condition: object, problem: str) -> None:
    if not condition:
        raise ValueError(problem)


def exact(value: Any, kind: type[T]) -> T:
    """`value`, if it has exactly this type."""
    if type(value) is not kind:
        raise ValueError(f"a part is not of type {kind.__name__}")
    return value


def short_integer(value: Any) -> int:
    """An integer for which division, which takes quadratic time, is fast."""
    require(exact(value, int).bit_length() <= 65_536, "an integer is too long")
    return exact(value, int)
