"""The globals of the client's script, which exist once in a worker, as they do in a forked one (decision 0072).

A variable is loaded when a call first needs it, and again when it is outdated:

- The client has changed it, or a variable that it needs, directly or through others. A function then loses its cache and its defaults.
- An outdated function can store something in it, which may depend on the old value. So can a helper to which it passes several arguments,
  as in `remember(key, compute)`.

What the initializer or a call has set stays, with a remark if it may be outdated.
"""

import contextlib
import functools
import gc
import hashlib
import importlib
import sys
import types
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import cloudpickle

from .messages import Key, Script, Stream, Uses, Variable
from .objects import is_own_module, tracked_id
from .paths import to_worker
from .remarks import is_generator, owned_by, remark
from .script import Unsent, define

_ABSENT = object()
_IMMUTABLE = (type(None), bool, int, float, complex, str, bytes, types.ModuleType)


@dataclass(slots=True)
class _Held:
    variable: Variable
    value: Any
    """As it was loaded. If the global is another object, the worker has assigned it."""
    load: object
    """Variables share their objects only if they come from the same load."""
    attributes: frozenset[str]
    """Those with which a class came."""


_namespaces: dict[str, dict[str, Any]] = {}
_imported: set[str] = set()
"""The modules whose namespaces are their real ones, and take no values from pickles."""
_held: dict[Key, _Held] = {}
_callables: set[Uses] = set()
"""Of the functions that are no globals, such as lambdas."""
_outdated: set[Key] = set()
_outdated_assignments: set[Key] = set()
"""The globals that outdated functions can assign."""
_unbound: set[Key] = set()
"""The variables whose origin the worker has not imported yet."""
_bound: dict[Key, bytes] = {}
"""The origins in the user's modules that the script uses, with the digests that the client's objects had then."""
_as_imported: dict[Key, bytes | None] = {}
"""The fingerprints of such modules' objects, before any call has changed them."""
_before_calls: dict[Key, int] = {}
"""The ids of such modules' values after the import and the initializer."""
_initialized_in_modules: set[Key] = set()
_initialized: dict[Key, bool] = {}
"""Whether the initializer has changed the client's object, instead of assigning another."""
_initialized_attributes: dict[type, set[str]] = {}
_current: list[Script] = []
"""Those that need no work."""


def _namespace(module: str) -> dict[str, Any]:
    return _namespaces.setdefault(module, {})


def make_function(code: types.CodeType, base: dict[str, Any], *rest: Any) -> Any:
    """As in cloudpickle, but the functions of one module share their globals."""
    namespace = _namespace(base["__name__"])
    for name in base.keys() - namespace.keys():
        namespace[name] = to_worker(base[name])
    return cloudpickle.cloudpickle._make_function(code, namespace, *rest)


def make_class(metaclass: type, name: str, bases: tuple[type, ...], *rest: Any) -> Any:
    """As in cloudpickle, but without the script's hooks for new classes. They have run on the client, and their effects come with it."""
    hooks = [(each, "__init_subclass__") for base in types.resolve_bases(bases) for each in base.__mro__]
    hooks += [(each, hook) for each in metaclass.__mro__ for hook in ("__new__", "__init__", "__prepare__")]
    removed = {(owner, hook): vars(owner)[hook] for owner, hook in hooks if hook in vars(owner) and tracked_id(owner) is not None}
    for owner, hook in removed:
        type.__delattr__(owner, hook)
    try:
        return cloudpickle.cloudpickle._make_skeleton_class(metaclass, name, bases, *rest)
    finally:
        for (owner, hook), method in removed.items():
            type.__setattr__(owner, hook, method)


def definition(module: str, qualified: str) -> Any:
    """Unpickles a function or a class of the script."""
    name, *path = qualified.split(".")
    return functools.reduce(getattr, path, _namespace(module)[name])


def _is_cached(value: object) -> bool:
    return type(value).__module__ == "functools" and hasattr(type(value), "cache_clear")


def _has_arguments_of(cache: object, classes: set[type]) -> bool:
    """Only the garbage collector shows the keys of a cache."""
    keys = [key for table in gc.get_referents(cache) if type(table) is dict for key in table if type(key) is tuple]
    return any(not classes.isdisjoint(type(each).__mro__) for key in keys for each in key)


def _takes_several(value: object) -> bool:
    return type(value) is types.FunctionType and value.__code__.co_argcount - len(value.__defaults__ or ()) > 1


def _state_of_function(value: Any) -> list[object]:
    if type(value) is not types.FunctionType:
        return []
    cells = map(cloudpickle.cloudpickle._get_cell_contents, value.__closure__ or ())
    parts = [*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values(), *vars(value).values(), *cells]
    return [each for each in parts if not callable(each)]


def outdate(changed: set[Key]) -> None:
    users: list[tuple[Key | Uses, Uses]] = [(key, held.variable.uses) for key, held in _held.items()]
    users += [(uses, uses) for uses in _callables]
    found: set[Key | Uses] = set(changed)
    while more := {user for user, uses in users if user not in found and not found.isdisjoint(uses.needs)}:
        found |= more
    _outdated.update(changed, (key for key in _held if key in found))
    if classes := {held.value for key, held in _held.items() if key in found and isinstance(held.value, type)}:
        for cache in [held.value for held in _held.values() if _is_cached(held.value) and _has_arguments_of(held.value, classes)]:
            cache.cache_clear()
    callers = [uses for user, uses in users if user in found]
    _outdated_assignments.update(key for uses in callers for key in uses.assigns if key not in changed and key[0] not in _imported)
    for uses in callers:
        # A generator that started again would repeat its numbers.
        _outdated.update(key for key in uses.changes if not is_generator(_namespace(key[0]).get(key[1])))
        for key in [key for key in uses.needs if key in _held and key not in found and _takes_several(_held[key].value)]:
            found.add(key)
            callers.append(_held[key].variable.uses)
            if any(not isinstance(each, _IMMUTABLE) and not is_generator(each) for each in _state_of_function(_held[key].value)):
                _outdated.add(key)
    _current.clear()


def receive(script: Script, load: Callable[[Stream], Any]) -> None:
    if script in _current:
        return
    for module in script.importable:
        if module not in _namespaces:
            with contextlib.suppress(Exception, SystemExit):
                _namespaces[module] = vars(importlib.import_module(module))
                _imported.add(module)
    groups = [(variables, stream) for variables, stream in script.groups if any(each.key[0] not in _imported for each in variables)]
    variables = [each for members, _ in groups for each in members]
    changed = {each.key for each in variables if each.key in _held and _held[each.key].variable.digest != each.digest}
    _callables.add(script.uses)
    if changed := changed | (_held.keys() & script.deleted):
        outdate(changed)
    for module, name in script.deleted:
        held = _held.pop((module, name), None)
        if held and _namespace(module).get(name, _ABSENT) is held.value:
            del _namespace(module)[name]
    for module, name in script.unsent:
        if module not in _imported:
            _namespace(module).setdefault(name, Unsent(name))
    assigned = {key for uses in (script.uses, *(each.uses for each in variables)) for key in uses.assigns}
    for key in (assigned & _outdated_assignments) - _initialized.keys():
        _outdated_assignments.remove(key)
        if _namespace(key[0]).get(key[1], _ABSENT) is not (_held[key].value if key in _held else _ABSENT):
            remark("kept", key[1])
    for members, stream in groups:
        keys = [each.key for each in members if each.key[0] not in _imported]
        is_outdated = not _outdated.isdisjoint(keys)
        if is_outdated or not all(key in _held and _held[key].load is _held[keys[0]].load for key in keys):
            _load_group(members, functools.partial(load, stream), is_outdated)
    _current[:] = [script, *_current[:7]]


def _load_group(variables: tuple[Variable, ...], load: Callable[[], list[Any]], is_outdated: bool) -> None:
    _current.clear()
    earlier = [_held[each.key] for each in variables if each.key in _held]
    classes = [held for held in earlier if isinstance(held.value, type)]
    kept = [(held.value, name, vars(held.value).get(name)) for held in classes for name in _initialized_attributes.get(held.value, ())]
    for held in classes:
        for name in vars(held.value).keys() - held.attributes:
            if not name.startswith("__"):
                delattr(held.value, name)
    with owned_by(variables[0].key):
        values = load()
    for kind, name, value in kept:
        setattr(kind, name, value)
    token = object()
    for variable, value in zip(variables, values, strict=True):
        if variable.key[0] not in _imported:
            _assign(variable, to_worker(value), token, is_outdated)


def _assign(variable: Variable, value: Any, load: object, is_outdated: bool) -> None:
    key = module, name = variable.key
    namespace, held = _namespace(module), _held.get(key)
    present = namespace.get(name, _ABSENT)
    is_assigned = (
        present is not (held.value if held else _ABSENT) and type(present) is not Unsent and not (held is None and name.startswith("__"))
    )
    if key in _initialized:
        if _initialized[key] and held and held.variable.digest != variable.digest:
            remark("initialized", name)
    elif not is_assigned:
        if held and not is_outdated and _fingerprint(present) != _fingerprint(value):
            remark("reloaded", name)
        namespace[name] = value
    elif held and held.variable.digest != variable.digest:
        remark("assigned", name)
    _held[key] = _Held(variable, value, load, frozenset(vars(value) if isinstance(value, type) else ()))
    _outdated.discard(key)
    if variable.origin is not None:
        _unbound.add(key)
    if callable(value) and getattr(value, "__qualname__", None) == name:
        define(value)


def note_import(module: types.ModuleType) -> None:
    """For one of the user's modules."""
    for name, value in list(vars(module).items()):
        _before_calls[module.__name__, name] = id(value)
        is_container = isinstance(value, list | dict | set | deque)
        if not name.startswith("__") and (is_container or is_generator(value) or type(value).__module__ == module.__name__):
            _as_imported[module.__name__, name] = _fingerprint(value)


def _state_of_modules() -> dict[Key, tuple[int, bytes | None]]:
    values = {key: getattr(sys.modules.get(key[0]), "__dict__", {}).get(key[1]) for key in _before_calls}
    return {key: (id(value), _fingerprint(value) if key in _as_imported else None) for key, value in values.items()}


def note_change_of(key: Key) -> None:
    """The client's change of a module's variable is about to replace the worker's value."""
    if key in _initialized_in_modules:
        remark("overwritten", ".".join(key))


def note_outdated_assignment(key: Key, value: object) -> None:
    """An outdated function of a module can assign this variable."""
    if _before_calls.get(key) != id(value):
        remark("kept", ".".join(key))


def bind_to_origins() -> None:
    """After `from module import name`, the script and that module must have one object. Call it after the imports of a call."""
    for key in list(_unbound):
        held, namespace = _held[key], _namespace(key[0])
        if (origin := held.variable.origin) is None or origin[0] not in sys.modules:
            continue
        _unbound.remove(key)
        original = getattr(sys.modules[origin[0]], origin[1], _ABSENT)
        if original is _ABSENT or namespace.get(key[1]) is not held.value:
            continue
        if _bound.get(origin) == held.variable.digest or _fingerprint(held.value) in (
            b"" if origin in _bound else _as_imported.get(origin, b""),
            _fingerprint(original) or b"",
        ):
            namespace[key[1]] = held.value = original
            if is_own_module(origin[0]):
                _bound[origin] = held.variable.digest
        elif is_own_module(origin[0]) and (isinstance(original, list | dict | set | deque) or origin in _as_imported):
            remark("copied", ".".join(origin))


def _fingerprint(value: object) -> bytes | None:
    try:
        return hashlib.sha256(cloudpickle.dumps(value)).digest()
    except Exception:
        return None


def _places() -> Iterator[tuple[tuple[Any, str], object, bytes | None]]:
    for module, namespace in _namespaces.items():
        for name, value in list(namespace.items()) if module not in _imported else ():
            owners: list[tuple[Any, str, Any]] = [] if type(value) is Unsent else [(module, name, value)]
            if (module, name) in _held and isinstance(value, type):
                owners += [(value, attribute, each) for attribute, each in vars(value).items() if not attribute.startswith("__")]
            for owner, each_name, each in owners:
                is_code = isinstance(each, (type, classmethod, staticmethod, property, *_IMMUTABLE))
                state = _state_of_function(each) if type(each) is types.FunctionType else each
                yield (owner, each_name), each, None if is_code or _is_cached(each) or each_name == "__builtins__" else _fingerprint(state)


@contextlib.contextmanager
def initializing() -> Iterator[None]:
    """Notes the globals and class attributes that the initializer assigns, or changes in place."""
    before = {place: (value, fingerprint) for place, value, fingerprint in _places()}
    modules = _state_of_modules()
    yield
    for key, state in _state_of_modules().items():
        if state != modules[key]:
            _initialized_in_modules.add(key)
            _before_calls[key] = state[0]
    for (owner, name), value, fingerprint in _places():
        earlier = before.get((owner, name))
        if earlier is None or earlier[0] is not value or earlier[1] != fingerprint:
            if isinstance(owner, type):
                _initialized_attributes.setdefault(owner, set()).add(name)
            else:
                _initialized[owner, name] = earlier is not None and earlier[0] is value
