"""Pickles the globals that a value needs, each on its own, so that a worker can keep those that have not changed.

Globals that share an object, or refer to each other's definitions, are pickled together.
"""

from __future__ import annotations

import enum
import graphlib
import itertools
import logging
import sys
import types
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from ._pickler import Pickler, is_atom, is_definition, is_script, origin_of
from ._worker.messages import IMPORTED, Key, Uses
from ._worker.objects import is_own, is_own_module

Piece = bytes | memoryview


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


def _can_share(value: Any) -> bool:
    """Whether its pickle can hold an object of another global."""
    if type(value) is not types.FunctionType:
        return not is_atom(value)
    defaults = [*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values()]
    return bool(value.__closure__ or vars(value)) or "<" in value.__qualname__ or not all(map(is_atom, defaults))


def _has_identity(value: Any) -> bool:
    """Whether a program could tell two copies from one object."""
    kind: Any = type(value)
    if kind is types.FunctionType:
        return "<" in value.__qualname__
    if is_atom(value) or isinstance(value, type | enum.Enum | logging.Logger | types.BuiltinFunctionType) or is_definition(value):
        return False
    return kind.__hash__ in (None, object.__hash__) or is_own(kind)


def gather(needs: Sequence[Key], dump: Callable[[list[Any], list[Key]], Dump]) -> list[Group]:
    """These globals and those that they need, in the order in which a worker loads them."""
    found: dict[Key, Global] = {}
    waiting = list(needs)
    for key in waiting:
        if key not in found and key != IMPORTED:
            value = _value_of(key)
            alone = dump([value], [key])
            uses: Any = alone.pickler.uses()
            is_object = not is_atom(value) and not isinstance(value, type) and not hasattr(type(value), "__get__")
            found[key] = Global(key, uses, origin_of(value) if is_object else None, alone)
            waiting += uses.needs
    groups: dict[Key, list[Key]] = {key: [key] for key in found}

    def merge(keys: Sequence[Key]) -> None:
        members = sorted({member for key in keys for member in groups[key]})
        groups.update(dict.fromkeys(members, members))

    if len(sharing := [key for key in found if _can_share(_value_of(key))]) > 1:
        memos = {key: found[key].alone.pickler.memo.copy() for key in sharing}
        for (one, objects), (other, others) in itertools.combinations(memos.items(), 2):
            if groups[one] is not groups[other] and any(_has_identity(objects[each][1]) for each in objects.keys() & others.keys()):
                merge([one, other])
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
