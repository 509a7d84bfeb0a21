"""Pickles the globals that a value needs, each on its own, so that a worker can keep those that have not changed.

Globals that share an object, or refer to each other's definitions, are pickled together.
"""

import contextlib
import enum
import functools
import graphlib
import itertools
import logging
import operator
import os
import sys
import types
import zlib
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any, NamedTuple

from ._errors import UnpicklableError
from ._pickler import Pickler, Surveyor, is_atom, is_definition, is_script, may_look_up_globals, names_in, origin_of, sent_globals
from ._program.process import arguments
from ._program.secrets import holds_secret, is_secret_variable
from ._program.top import Top
from ._worker.language import is_lazy
from ._worker.messages import Key, Script
from ._worker.module_values import CachedFunction, is_user_class
from ._worker.objects import is_own_module
from ._worker.withheld import OWN_OBJECT

Piece = bytes | memoryview

_first_sent: dict[Key, tuple[set[int], dict[Key, tuple[int | None, int | None]]]] = {}
"""The ids of a global's objects, and its partners with the ids of both values. Another object may have one of the ids by now."""
_last_pairs: tuple[object, list[tuple[Key, Key]]] = None, []


class Dump(NamedTuple):
    pickler: Pickler
    pickles: int
    stream: list[Piece]
    buffers: list[Piece]


class Global(NamedTuple):
    key: Key
    origin: Key | None
    alone: Dump

    @property
    def is_from_top(self) -> bool:
        """The worker has it from the top of the script."""
        return type(self.alone.pickler) is Surveyor

    @property
    def can_share(self) -> bool:
        """Whether its pickle can hold an object of another global."""
        value = _value_of(self.key)
        if self.is_from_top and is_definition(value):
            return False
        return _has_state(value) or "<" in value.__qualname__ if type(value) is types.FunctionType else not is_atom(value)


Group = tuple[list[Global], Dump | None]
Dumper = Callable[[list[Any], list[Key], type[Pickler]], Dump]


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
    if len(dumps := {key: each.alone for key, each in found.items() if each.can_share}) < 2:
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


def _partners_of(found: Global, objects_now: Callable[[Key], Collection[int]]) -> list[Key]:
    """The globals that shared an object with this one when it was first sent. They travel with it, even if a call uses only one.

    `objects_now` confirms them by live objects, because a false partner could restart a worker, and so lose its state.
    """
    key = found.key
    if key not in _first_sent and found.can_share:
        memo = found.alone.pickler.memo.copy()
        objects = {each for each, (_, value) in memo.items() if type(value) is not str and _has_identity(value)}
        partners = [(key[0], name) for name, value in list(vars(sys.modules[key[0]]).items()) if id(value) in objects and name[0] != "_"]
        candidates = [other for other, (others, _) in list(_first_sent.items()) if not objects.isdisjoint(others)]
        partners += [other for other in candidates if not objects.isdisjoint(objects_now(other))]
        _first_sent[key] = objects, {other: (_id_of(key), _id_of(other)) for other in partners if other != key}
    known = _first_sent.get(key)
    return [other for other, ids in known[1].items() if ids == (_id_of(key), _id_of(other))] if known else []


def _held_by(found: Global, top: Top | None) -> list[Key]:
    """The globals of the top that one of its definitions has as a default or an attribute, and whose content may have changed."""
    if top is None or not found.is_from_top or not is_definition(_value_of(found.key)):
        return []
    memo = found.alone.pickler.memo.copy()
    return [("__main__", name) for name, each in top.ids.items() if each in memo and _has_identity(memo[each][1])]


def deleted_globals(top: Top | None) -> tuple[Key, ...]:
    known = sent_globals.union(("__main__", name) for name in (top.ids if top else ()))
    return tuple(sorted(key for key in known if _id_of(key) is None))


def unsent_globals(picklers: Iterable[Pickler], sent: Collection[Key], top: Top | None, is_call: bool) -> tuple[tuple[Key, str], ...]:
    """After the top of the script, those that the program has changed since. A library may call a function that reads one."""
    indirect = top.indirect if top and is_call else ()
    searched = {module for each in picklers for module in each.searched}
    unsent = []
    for module in sorted(searched | ({"__main__"} if top else set())):
        ids = top.ids if top and module == "__main__" else {}
        for name, value in list(vars(sys.modules[module]).items()):
            is_other = ids[name] not in (id(value), 0) if name in ids else module in searched and name[0] != "_"
            if (module, name) in sent or is_lazy(value):
                continue
            if is_other or (top and name in ids and name in indirect and top.has_changed(name, value)):
                kind = type(value)
                is_own = module in searched and is_user_class(kind)
                unsent.append(((module, name), kind.__name__ if kind.__module__ == "builtins" else OWN_OBJECT if is_own else ""))
    return tuple(unsent)


def _id_of(key: Key) -> int | None:
    namespace = getattr(sys.modules.get(key[0]), "__dict__", {})
    return id(namespace[key[1]]) if key[1] in namespace else None


class PlainFunction:
    """Tells whether the pickle of a function is still valid, if it uses nothing but such functions, modules and immutable values."""

    def __init__(self, function: Any, script: Script | None) -> None:
        values = [function, *(_value_of(each.key) for members, _ in (script.groups if script else ()) for each in members)]
        self._functions = [value for value in values if not is_atom(value)]
        self._is_plain = all(
            type(each) is types.FunctionType and not _has_state(each) and not may_look_up_globals(names_in(each.__code__))
            for each in self._functions
        )
        if not self._is_plain:
            self._functions = []
        self._modules, self._parts = len(sys.modules), self._current_parts()

    def _current_parts(self) -> list[object]:
        parts: list[object] = []
        for each in self._functions:
            parts += each.__code__, each.__defaults__, _has_state(each), *(each.__kwdefaults__ or {}).values()
            parts += map(each.__globals__.get, names_in(each.__code__))
        return parts

    def is_still(self, function: object) -> bool:
        if not self._is_plain or function is not self._functions[0] or self._modules != len(sys.modules):
            return False
        parts = self._current_parts()
        return len(parts) == len(self._parts) and all(map(operator.is_, parts, self._parts))


def _dump_alone(key: Key, dump: Dumper, top: Top | None) -> Dump:
    name, value = key[1], _value_of(key)
    if top is None or key[0] != "__main__":
        return dump([value], [key], Pickler)
    if not top.is_unchanged(name, value):
        try:
            return dump([value], [key], Pickler)
        except UnpicklableError:
            # Using a connection changes it, and the worker has its own.
            if not top.seems_unchanged(name, value) and not top.script.is_filled_lazily((name,)):
                raise
    survey: Any = dump([value], [key], Surveyor)
    return dump([value], [key], Pickler) if survey.pickler.has_shared_memory else survey


def _data_of_top(members: list[Global], dump: Dumper, top: Top | None) -> Dump | None:
    """None if the worker keeps its own values, as it does if they look secret or have paths of this machine."""
    names = [each.key[1] for each in members]
    if top is None or not all(each.origin is None and top.is_data(each.key[1], _value_of(each.key)) for each in members):
        return None
    with contextlib.suppress(UnpicklableError):
        dumped = dump([_value_of(each.key) for each in members], [each.key for each in members], Pickler)
        if not top.sendable.keys() >= {*names}:
            data = b"".join(dumped.stream)
            texts = [value for name, value in os.environ.items() if len(value) > 5 and is_secret_variable(name, value)]
            texts += [str(each) for each, sent in zip(sys.argv, arguments(), strict=False) if sent is None]
            texts += [
                each for each in (os.path.dirname(os.path.abspath(top.source.file)), os.getcwd(), os.path.expanduser("~")) if len(each) > 1
            ]
            is_local = any(os.fsencode(each) in data for each in texts)
            is_own = any(top.decides_device(name) or top.is_bound_to_client(name) for name in names)
            is_own = is_own or (b"cuda" in data and not all(top.script.baseline[name,].is_data for name in names))
            # All of a large table would take seconds.
            with contextlib.suppress(ValueError):
                is_own = is_own or any(holds_secret(name, data[: 2**18]) for name in names)
            top.sendable.update(dict.fromkeys(names, not (is_local or is_own)))
        return dumped if top.sendable[names[0]] else None
    return None


def _groups_of(members: list[Global], dump: Dumper, top: Top | None) -> list[Group]:
    own = [each for each in members if not each.is_from_top]
    if not own or len(members) == 1:
        return [(members, own[0].alone if own else _data_of_top(members, dump, top))]
    try:
        return [(members, dump([_value_of(each.key) for each in members], [each.key for each in members], Pickler))]
    except UnpicklableError:
        if len(own) == len(members):
            raise
    return [([each for each in members if each.is_from_top], None), *_groups_of(own, dump, top)]


def gather(needs: Sequence[Key], dump: Dumper, top: Top | None) -> list[Group]:
    """These globals and those that they need, in the order in which a worker loads them."""
    found: dict[Key, Global] = {}
    waiting = list(needs)
    alone = functools.cache(functools.partial(_dump_alone, dump=dump, top=top))

    @functools.cache
    def objects_now(key: Key) -> set[int]:
        with contextlib.suppress(UnpicklableError):
            return set(alone(key).pickler.memo.copy() if _id_of(key) else ())
        return set()

    for key in waiting:
        if key not in found and _id_of(key) is not None:
            value = _value_of(key)
            is_object = not is_atom(value) and not isinstance(value, type | types.FunctionType | CachedFunction)
            new = found[key] = Global(key, origin_of(value) if is_object else None, alone(key))
            waiting += (*new.alone.pickler.needs(), *_partners_of(new, objects_now), *_held_by(new, top))
    sent_globals.update(found)
    groups: dict[Key, list[Key]] = {key: [key] for key in found}

    def merge(keys: Sequence[Key]) -> None:
        members = sorted({member for key in keys for member in groups[key]})
        groups.update(dict.fromkeys(members, members))

    for pair in _sharing_pairs(found):
        merge(pair)
    optional = {(key, each) for key in found for each in found[key].alone.pickler.needs()}
    required = {(key, each) for key in found if not found[key].is_from_top for each in found[key].alone.pickler.references}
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
    return [group for first in order for group in _groups_of([found[key] for key in groups[first]], dump, top)]
