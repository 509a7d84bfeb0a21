"""Observes the objects whose copies behave differently from the client's originals: generators, and arrays that others would read."""

import contextlib
import functools
import hashlib
import pickle
import random
import sys
import zlib
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from .messages import Remark

_MAX_GENERATOR_REMARKS = 4096
"""Of one call. Calls that repeat their numbers repeat those of these generators too."""

SHARED_GENERATORS = (("random", "_inst"), ("numpy.random.mtrand", "_rand"))
_RESTARTS = ("seed", "setstate")

_remarks: list[Remark] = []


class _Watched(NamedTuple):
    value: Any
    name: str
    state: bytes
    owner: object
    """None for an object of the current call."""


_watched: dict[int, _Watched] = {}
_owner: object = None


def remark(kind: str, name: str, digest: bytes = b"") -> None:
    if kind != "generator" or len(_remarks) < _MAX_GENERATOR_REMARKS:
        _remarks.append((kind, name, digest))


def is_generator(value: object) -> bool:
    kind, numpy = type(value), sys.modules.get("numpy.random")
    if issubclass(kind, random.Random):
        return not issubclass(kind, random.SystemRandom)
    kinds = [getattr(numpy, name, None) for name in ("Generator", "RandomState", "SeedSequence", "BitGenerator")] if numpy else ()
    return kind in kinds or (kind.__base__ in kinds and kind.__base__ is not None and kind.__module__.startswith("numpy."))


def shared_generators() -> list[object]:
    """The objects behind functions such as `random.gauss`."""
    return [getattr(sys.modules.get(module), name, None) for module, name in SHARED_GENERATORS]


def _state_of(value: Any) -> bytes:
    if not is_generator(value):
        return b"%d" % zlib.crc32(value.ravel("K").view("u1"))
    if isinstance(value, random.Random):
        return pickle.dumps(value.getstate())
    if hasattr(value, "get_state"):
        return pickle.dumps(value.get_state(legacy=False))
    bits = getattr(value, "bit_generator", value)
    return pickle.dumps((bits.state, getattr(getattr(bits, "_seed_seq", None), "n_children_spawned", 0)))


def watch(value: Any, name: str) -> None:
    if id(value) in _watched:
        return
    # NumPy's generators contain each other, and the outermost is watched.
    for part in ("_bit_generator", "_seed_seq"):
        _forget(getattr(value, part, None))
    _watched[id(value)] = _Watched(value, name, _state_of(value), _owner)
    if isinstance(value, random.Random):
        vars(value).update({method: functools.partial(_restart, value, method) for method in _RESTARTS})


def _restart(generator: random.Random, method: str, *args: Any, **kwargs: Any) -> None:
    """Its later numbers do not depend on the state with which it came."""
    _forget(generator)
    getattr(generator, method)(*args, **kwargs)


def _forget(value: Any) -> None:
    _watched.pop(id(value), None)
    for method in _RESTARTS if isinstance(value, random.Random) else ():
        vars(value).pop(method, None)


def watched(name: str, create: Callable[..., Any], arguments: tuple[Any, ...], state: Any = None) -> Any:
    """Unpickles a generator, or an array that the client has mapped."""
    value = create(*arguments)
    if state is not None:
        value.__setstate__(state)
    watch(value, name)
    return value


@contextlib.contextmanager
def owned_by(owner: object) -> Iterator[None]:
    """What is loaded meanwhile outlives the call, and replaces the earlier objects of this owner."""
    global _owner
    for each in [each for each in _watched.values() if each.owner == owner]:
        _forget(each.value)
    outer, _owner = _owner, owner
    try:
        yield
    finally:
        _owner = outer


def take_remarks(ends_batch: bool) -> list[Remark]:
    """Call it after each call. The objects of globals are compared only once for each batch, because they may be large or many."""
    for value, name, state, owner in list(_watched.values()):
        if owner is None or ends_batch:
            has_changed = _state_of(value) != state
            if has_changed:
                remark("generator" if is_generator(value) else "memmap", name, hashlib.sha256(state).digest()[:16])
            if has_changed or owner is None:
                _forget(value)
    taken, _remarks[:] = list(_remarks), []
    return taken


def watch_generators_of(module: Any) -> None:
    """Each worker imports the module, so a generator with a seed starts alike in all."""

    def parts_of(value: Any) -> Iterable[object]:
        with contextlib.suppress(Exception):
            if type(value) in (list, tuple, dict):
                return [*(value.values() if type(value) is dict else value)]
            if getattr(type(value), "__module__", None) == module.__name__ or vars(value).get("__module__") == module.__name__:
                return [*vars(value).values()]
            if hasattr(value, "__self__"):
                return [] if any(value.__self__ is each for each in shared_generators()) else [value.__self__]
            return [*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values()]
        return ()

    with owned_by(module):
        for name, value in list(vars(module).items()):
            for each in filter(is_generator, [value] if type(value) is type(module) else [value, *parts_of(value)]):
                watch(each, f"{module.__name__}.{name}")


class ImportsKeepSeeds:
    """A module may seed the shared generators when it is imported, which would give every worker the same numbers."""

    def __init__(self) -> None:
        self._is_active = False
        self._states: tuple[Any, Any] | None = None
        sys.meta_path.insert(0, self)

    def find_spec(self, *_: object, **__: object) -> None:
        if self._is_active and self._states is None:
            numpy = sys.modules.get("numpy.random")
            self._states = random.getstate(), numpy and numpy.get_state(legacy=False)

    def __enter__(self) -> None:
        self._is_active = True

    def __exit__(self, *_: object) -> None:
        states, self._states, self._is_active = self._states, None, False
        if states is not None:
            random.setstate(states[0])
            if numpy := sys.modules.get("numpy.random"):
                numpy.set_state(states[1]) if states[1] else numpy.seed()
