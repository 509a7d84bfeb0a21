"""Notices that calls have advanced a generator, a list or a counter of the script, which a new worker starts again after a miss."""

import pickle
import random
import sys
import types
from collections.abc import Collection
from typing import Any

from .._errors import NotReproducibleError
from .script import namespace

_SHARED = "the generator of random", "the generator of numpy.random"
_first: dict[str, object] = {}


def _state_of(value: Any) -> object:
    """None for other values, of which dicts and objects are usually caches, and for a NumPy generator that the system has seeded."""
    kind = type(value)
    if kind in (int, list):
        return value if kind is int else len(value)
    if kind is random.Random:
        return value.getstate()
    if kind.__module__ in ("numpy.random._generator", "numpy.random.mtrand"):
        entropy = getattr(value._bit_generator._seed_seq, "entropy", 0)
        return None if type(entropy) is int and entropy >> 64 else pickle.dumps(value._bit_generator.state)
    return None


def _current(name: str) -> object:
    if name not in _SHARED:
        return _state_of(namespace.get(name))
    return random.getstate() if name == _SHARED[0] else _state_of(getattr(sys.modules.get("numpy.random.mtrand"), "_rand", None))


def shared_generators() -> dict[str, object]:
    return {name: _current(name) for name in _SHARED}


def start(unseeded: dict[str, object]) -> None:
    """After the top and the initializer. `unseeded` are the `shared_generators` before them."""
    for name in [*namespace, *(each for each in _SHARED if _current(each) != unseeded[each])]:
        note(name)


def note(name: str) -> None:
    if (state := _current(name)) is not None:
        _first[name] = state


def advanced() -> list[str]:
    return [name for name, first in _first.items() if _current(name) not in (first, None)]


def check_unused(lost: Collection[str], fix: str, function: object) -> None:
    """After a call. `lost` is what had `advanced` in the worker that this one replaces."""
    # The globals that travel with a call include many that it never reads.
    named = function.__code__.co_names if type(function) is types.FunctionType else ()
    if name := min({*named, *advanced()}.intersection(lost), default=None):
        message = f"The call uses {name}, which earlier calls had changed on a worker that was replaced because it lacked a file."
        raise NotReproducibleError("NOT_SENT", message, path="files", fix=fix)
