"""Pickles the globals that a value needs, each on its own, so that a worker can keep those that have not changed.

Globals that share an object, or refer to each other's definitions, are pickled together.
"""

import enum
import graphlib
import itertools
import logging
import operator
import sys
import types
import zlib
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any, NamedTuple

from ._pickler import Pickler, is_atom, is_definition, is_script, may_look_up_globals, names_in, origin_of, sent_globals
from ._worker.messages import IMPORTED, Key, Script, Uses
from ._worker.objects import is_own_module
from ._worker.unpickling import CachedFunction

Piece = bytes | memoryview

_first_sent: dict[Key, tuple[set[int], dict[Key, tuple[int | None, int | None]]]] = {}
"""The ids of a global's objects, and its partners with the ids of both values. An id that was reused only adds a needless partner."""
_last_pairs: tuple[object, list[tuple[Key, Key]]] = None, []


class Dump(NamedTuple):
    pickler: Pickler
    pickles: int
    stream: list[Piece]
    buffers: list[Piece]


class Global(NamedTuple):
    key: Key
    uses: Uses
    origin: Key | None
    alone: Dump


Group = tuple[list[Global], Dump]


def is_importable(name: str) -> bool:
    """Whether it is one of the user's modules that the workers import. One whose import is still running is the program itself."""
    is_running = getattr(getattr(sys.modules[name], "__spec__", None), "_initializing", False)
    return not is_running and name != "__mp_main__" and not is_script(name) and is_own_module(name)


def _value_of(key: Key) -> Any:
    return vars(sys.modules[key[0]])[key[1]]


def _has_state(function: types.FunctionType) -> bool:
    defaults = [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    has_own_globals = getattr(sys.modules.get(function.__globals__.get("__name__", "")), "__dict__", None) is not function.__globals__
    return bool(function.__closure__ or vars(function)) or has_own_globals or not all(map(is_atom, defaults))


def _can_share(value: Any) -> bool:
    """Whether its pickle can hold an object of another global."""
    return _has_state(value) or "<" in value.__qualname__ if type(value) is types.FunctionType else not is_atom(value)


def _has_identity(value: Any) -> bool:
    """Whether a program could tell two copies from one object."""
    kind: Any = type(value)
    if kind is types.FunctionType:
        return "<" in value.__qualname__
    if is_atom(value) or isinstance(value, type | enum.Enum | logging.Logger | types.BuiltinFunctionType) or is_definition(value):
        return False
    # The classes of these packages define a hash only for immutable values.
    package = str(kind.__module__).partition(".")[0]
    return kind.__hash__ in (None, object.__hash__) or (package not in sys.stdlib_module_names and package not in ("numpy", "pandas"))


def _sharing_pairs(found: dict[Key, Global]) -> list[tuple[Key, Key]]:
    """The search takes several times as long as the pickling, so it is repeated only after a change."""
    global _last_pairs
    if len(dumps := {key: each.alone for key, each in found.items() if _can_share(_value_of(key))}) < 2:
        return []
    marks = [(key, id(_value_of(key)), [*map(zlib.crc32, dump.stream)]) for key, dump in dumps.items()]
    if (last := _last_pairs)[0] != marks:
        memos = {key: dump.pickler.memo.copy() for key, dump in dumps.items()}
        pairs = [
            (one, other)
            for (one, objects), (other, others) in itertools.combinations(memos.items(), 2)
            if any(type(value := objects[each][1]) is not str and _has_identity(value) for each in objects.keys() & others.keys())
        ]
        last = _last_pairs = marks, pairs
    return last[1]


def _partners_of(key: Key, dump: Dump) -> list[Key]:
    """The globals that shared an object with this one when it was first sent. They travel with it, even if a call uses only one."""
    if key not in _first_sent and _can_share(_value_of(key)):
        memo = dump.pickler.memo.copy()
        objects = {each for each, (_, value) in memo.items() if type(value) is not str and _has_identity(value)}
        partners = [(key[0], name) for name, value in list(vars(sys.modules[key[0]]).items()) if id(value) in objects and name[0] != "_"]
        partners += [other for other, (others, _) in list(_first_sent.items()) if not objects.isdisjoint(others) and _id_of(other)]
        _first_sent[key] = objects, {other: (_id_of(key), _id_of(other)) for other in partners if other != key}
    known = _first_sent.get(key)
    return [other for other, ids in known[1].items() if ids == (_id_of(key), _id_of(other))] if known else []


def deleted_globals() -> tuple[Key, ...]:
    return tuple(sorted(key for key in sent_globals.copy() if _id_of(key) is None))


def unsent_globals(picklers: Iterable[Pickler], sent: Collection[Key]) -> tuple[Key, ...]:
    modules = sorted({module for each in picklers for module in each.searched})
    return tuple(
        (module, name) for module in modules for name in list(vars(sys.modules[module])) if name[0] != "_" and (module, name) not in sent
    )


def _id_of(key: Key) -> int | None:
    namespace = getattr(sys.modules.get(key[0]), "__dict__", {})
    return id(namespace[key[1]]) if key[1] in namespace else None


class PlainFunction:
    """Tells whether the pickle of a function is still valid, if it uses nothing but such functions, modules and immutable values."""

    def __init__(self, function: Any, script: Script | None) -> None:
        values = [function, *(_value_of(each.key) for members, _ in (script.groups if script else ()) for each in members)]
        self._functions = [value for value in values if not is_atom(value)]
        self._is_plain = all(
            type(each) is types.FunctionType and not _has_state(each) and not may_look_up_globals(names_in(each.__code__)[0])
            for each in self._functions
        )
        if not self._is_plain:
            self._functions = []
        self._modules, self._parts = len(sys.modules), self._current_parts()

    def _current_parts(self) -> list[object]:
        parts: list[object] = []
        for each in self._functions:
            parts += each.__code__, each.__defaults__, _has_state(each), *(each.__kwdefaults__ or {}).values()
            parts += map(each.__globals__.get, names_in(each.__code__)[0])
        return parts

    def is_still(self, function: object) -> bool:
        if not self._is_plain or function is not self._functions[0] or self._modules != len(sys.modules):
            return False
        parts = self._current_parts()
        return len(parts) == len(self._parts) and all(map(operator.is_, parts, self._parts, strict=True))


def gather(needs: Sequence[Key], dump: Callable[[list[Any], list[Key]], Dump]) -> list[Group]:
    """These globals and those that they need, in the order in which a worker loads them."""
    found: dict[Key, Global] = {}
    waiting = list(needs)
    for key in waiting:
        if key not in found and key != IMPORTED:
            value = _value_of(key)
            alone = dump([value], [key])
            uses: Any = alone.pickler.uses()
            is_object = not is_atom(value) and not isinstance(value, type | types.FunctionType | CachedFunction)
            found[key] = Global(key, uses, origin_of(value) if is_object else None, alone)
            waiting += (*uses.needs, *_partners_of(key, alone))
    sent_globals.update(found)
    groups: dict[Key, list[Key]] = {key: [key] for key in found}

    def merge(keys: Sequence[Key]) -> None:
        members = sorted({member for key in keys for member in groups[key]})
        groups.update(dict.fromkeys(members, members))

    for pair in _sharing_pairs(found):
        merge(pair)
    optional = {(key, each) for key in found for each in found[key].uses.needs if each != IMPORTED}
    required = {(key, each) for key in found for each in found[key].alone.pickler.references}
    order = list(dict.fromkeys(members[0] for members in groups.values()))
    # Loading an object can run the code of its class, so what that code reads comes first, where no cycle prevents it.
    while required:
        edges = {edge: (groups[edge[0]][0], groups[edge[1]][0]) for edge in sorted(optional | required)}
        sorter: Any = graphlib.TopologicalSorter({members[0]: () for members in groups.values()})
        for user, used in edges.values():
            sorter.add(user, *{used} - {user})
        try:
            order = list(sorter.static_order())
            break
        except graphlib.CycleError as error:
            cycle = set(itertools.pairwise(reversed(error.args[1])))
        needed = {edges[edge] for edge in required}
        if (weakest := min(cycle - needed, default=None)) is None:
            merge([user for user, _ in cycle])
        optional = {edge for edge in optional if edges[edge] != weakest}
    return [
        ([found[key] for key in keys], found[keys[0]].alone if len(keys) == 1 else dump([_value_of(key) for key in keys], keys))
        for keys in map(groups.__getitem__, order)
    ]
