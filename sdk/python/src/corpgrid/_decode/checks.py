"""The checks that builders apply to their parts. `decode` turns the ValueError into a ResultError."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")

Builders = dict[str, Callable[..., object]]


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
