"""Notices that calls have changed a variable of the program, which a new worker starts again after a miss."""

import collections
import contextlib
import functools
import gc
import io
import itertools
import operator
import pickle
import random
import sys
import types
import zlib
from collections.abc import Callable, Collection, Iterator
from typing import Any

from .._errors import NotReproducibleError
from .messages import NEW_POOL, NO_CACHE
from .module_values import ATOMS, is_user_class, is_user_file, namespace_of, part_of, variables_of
from .objects import is_own_module
from .script import namespace

_SHARED = "the generator of random", "the generator of numpy.random"
_CONTAINERS = dict, list, set, tuple, collections.deque
_CODE = type, types.FunctionType, types.ModuleType, staticmethod, classmethod, property
_MAX_PARTS = 10_000
_MAX_ARRAY_BYTES = 2**18
_checks: dict[str, Callable[[], bool]] = {}
"""By dotted name, until the variable has changed: whether it is as at first."""
_reads: dict[str, Callable[[], Any]] = {}
_advanced: list[str] = []
_modules: set[str] = set()
_unreported: list[str] = []


def _state_of(value: Any) -> object:
    """What the references of an object do not show. None for a NumPy generator that the system has seeded."""
    kind = type(value)
    if kind is random.Random:
        return value.getstate()
    if kind.__module__ in ("numpy.random._generator", "numpy.random.mtrand"):
        entropy = getattr(value._bit_generator._seed_seq, "entropy", 0)
        return None if type(entropy) is int and entropy >> 64 else pickle.dumps(value._bit_generator.state)
    if (kind.__module__, kind.__name__) == ("numpy", "ndarray"):
        return zlib.crc32(value.tobytes()) if value.nbytes <= _MAX_ARRAY_BYTES else None
    if kind is itertools.count:
        return repr(value)
    if kind is types.GeneratorType:
        return value.gi_frame and value.gi_frame.f_lasti
    return operator.length_hint(value) if kind.__module__ == "builtins" and issubclass(kind, Iterator) else None


def _check_of(read: Callable[[], Any]) -> Callable[[], bool]:
    first = read()
    if type(first) in ATOMS:
        return lambda: (now := read()) is first or (type(now) is type(first) and bool(now == first))
    holders: list[Any] = []
    large: list[Any] = []
    for each in (parts := [first]):
        kind = type(each)
        if issubclass(kind, _CONTAINERS):
            (large if len(parts) + len(each) > _MAX_PARTS else holders).append(each)
            parts += gc.get_referents(each) if holders and holders[-1] is each else ()
        elif issubclass(kind, Iterator) and not issubclass(kind, io.IOBase):
            holders.append(each)
        elif each is not first and _is_plain(each) and len(parts) < _MAX_PARTS:
            parts.append(namespace_of(each))
    stateful = [each for each in parts if type(each) not in ATOMS and _state_of(each) is not None][:100]

    def states() -> list[object]:
        return [*map(len, large), *map(_state_of, stateful)]

    held, before = gc.get_referents(*holders), states()
    return lambda: read() is first and _are_identical(held, gc.get_referents(*holders)) and states() == before


def _are_identical(some: list[object], others: list[object]) -> bool:
    return len(some) == len(others) and all(map(operator.is_, some, others))


def _is_plain(value: object) -> bool:
    return not issubclass(type(value), type) and (type(value) is types.SimpleNamespace or is_user_class(type(value)))


def _watch(name: str, read: Callable[[], Any]) -> None:
    for each in [name, *(each for each in _checks if each.startswith(f"{name}."))] if name in _checks else ():
        del _checks[each]
    with contextlib.suppress(Exception):  # The classes of the program may override anything.
        if not issubclass(type(value := read()), _CODE):
            attributes = namespace_of(value) if _is_plain(value) else {}
            reads = {name: read}
            reads.update({f"{name}.{each}": functools.partial(attributes.get, each) for each in attributes})
            _reads.update(reads)
            _checks.update(zip(reads, map(_check_of, reads.values()), strict=True))


def _has_generator(name: str) -> bool:
    with contextlib.suppress(Exception):
        value = _reads.pop(name)()
        parts = namespace_of(value) if _is_plain(value) else value
        found = [value, *itertools.islice(parts.values() if isinstance(parts, dict) else (), 100)]
        return any(type(each).__name__ != "ndarray" and _state_of(each) is not None for each in found)
    return False


def _has_changed(name: str) -> bool:
    with contextlib.suppress(Exception):
        return name in _checks and not _checks[name]()
    return True


def shared_generators() -> dict[str, object]:
    return dict(zip(_SHARED, (random.getstate(), _state_of(getattr(sys.modules.get("numpy.random.mtrand"), "_rand", None))), strict=True))


def start(unseeded: dict[str, object]) -> None:
    """After the top and the initializer. `unseeded` are the `shared_generators` before them."""
    for name, first in shared_generators().items():
        if first not in (unseeded[name], None):
            _checks[name] = functools.partial(lambda name, first: shared_generators()[name] in (first, None), name, first)
    note_modules()


def note_modules() -> None:
    """Those that are new."""
    for name in sys.modules.keys() - _modules:
        _modules.add(name)
        if name == "__main__" or (is_user_file(namespace_of(sys.modules.get(name)).get("__file__")) and is_own_module(name)):
            _note_module(name, sys.modules[name])


def _note_module(name: str, module: object, only: str | None = None) -> None:
    own = namespace_of(module)
    for key, value in variables_of(module):
        label = ".".join(key if name == "__main__" else (name, *key))
        if only in (None, key[0]) and len(key) == 1:
            _watch(label, functools.partial(own.get, key[0]))
        elif only in (None, key[0]) and not key[-1].startswith("registered "):
            _watch(label, functools.partial(part_of, own[key[0]], key[1]) if len(key) == 2 else itertools.repeat(value).__next__)


def note(name: str) -> None:
    """A global of the script has got its value."""
    if issubclass(type(namespace.get(name)), type | types.FunctionType):
        _note_module("__main__", sys.modules["__main__"], name)
    else:
        _watch(name, functools.partial(namespace.get, name))


def take_advanced() -> list[str]:
    """The variables that have changed since the last call of this function."""
    if len(sys.modules) != len(_modules):
        note_modules()
    for name in (new := [*filter(_has_changed, _checks)]):
        del _checks[name]
    _advanced.extend(new)
    new, _unreported[:] = [*_unreported, *(name + NO_CACHE * _has_generator(name) for name in new)], []
    return new


def note_restart() -> None:
    _unreported.append(NEW_POOL)


def _names_in(function: object) -> set[str]:
    """Also those in the functions of the program that it names."""
    names: set[str] = set()
    waiting = [getattr(function, "func", function)]
    for each in waiting:
        if type(each) is types.FunctionType and is_own_module(str(each.__module__)):
            codes = [each.__code__]
            for code in codes:
                codes += [constant for constant in code.co_consts if type(constant) is types.CodeType]
            used = {name for code in codes for name in code.co_names}
            modules = [namespace_of(value) for value in map(each.__globals__.get, used) if type(value) is types.ModuleType]
            found = [owner.get(name) for owner in (each.__globals__, *modules) for name in used]
            waiting += [value for value in found if not any(value is known for known in waiting)]
            names |= used
    return names


def check_unused(lost: Collection[str], fix: str, function: object) -> None:
    """After a call. `lost` is what calls had advanced in the workers that this one replaces."""
    named = _names_in(function)
    for name in sorted(each.removesuffix(NO_CACHE) for each in lost):
        if name.rpartition(".")[2] in named or name in _advanced or _has_changed(name):
            message = f"The call uses {name}, which earlier calls had changed on a worker that was replaced because it lacked something."
            raise NotReproducibleError("NOT_SENT", message, fix=fix)
