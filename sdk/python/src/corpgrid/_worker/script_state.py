"""The globals of the client's script, which exist once in a worker, as they do in a forked one (decision 0072).

A variable is loaded when a call first needs it, and never again. A call that brings another value gets a new process.
"""

import contextlib
import functools
import importlib
import io
import pickle
import types
from collections.abc import Callable
from typing import Any

import cloudpickle

from . import script
from .messages import Key, Script, Stream, Variable
from .module_values import ABSENT, can_be_refilled, is_data, refill
from .objects import is_own_module, tracked_id
from .paths import to_worker
from .withheld import Withheld

_namespaces: dict[str, dict[str, Any]] = {"__main__": script.namespace}
_imported: set[str] = set()
"""The modules whose namespaces are their real ones, and take no values from pickles."""
_held: dict[Key, tuple[bytes, object]] = {}
"""The digest of each loaded variable, and a token of its load. Variables share their objects only if they come from the same load."""
_current: list[Script] = []
"""Those that need no work."""
_differing: set[str] = set()
"""The globals to which the top has given other data here than on the client."""
_uncertain: set[str] = set()
"""The objects of the top that calls have used and the worker has kept, and that are not known to equal the client's."""
_PLUMBING = ("logging", "threading", "_thread", "concurrent", "multiprocessing")
is_new = True
"""The process was started for the current call, so another one would be no better."""


class Outdated(BaseException):
    """The call needs a new process."""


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


def receive(sent: Script, load: Callable[[Stream], Any]) -> None:
    if sent in _current:
        return
    for module in sent.importable:
        if module not in _namespaces:
            with contextlib.suppress(Exception, SystemExit):
                _namespaces[module] = vars(importlib.import_module(module))
                _imported.add(module)
    is_outdated = any(key in _held for key in sent.deleted)
    missing = []
    for variables, stream in sent.groups:
        own = [each for each in variables if each.key[0] not in _imported]
        held = [_held[each.key] for each in own if each.key in _held]
        is_outdated |= any(each.key in _held and _held[each.key][0] != each.digest for each in own)
        is_outdated |= stream is not None and bool(held) and (len(held) < len(own) or len({token for _, token in held}) > 1)
        if len(held) < len(own):
            missing.append((variables, stream))
    if is_outdated and not is_new:
        raise Outdated
    for module, name in filter(_is_untouched, sent.deleted):
        _namespace(module).pop(name, None)
    for (module, name), kind in sent.unsent:
        if module not in _imported and _is_untouched((module, name)):
            message = f"The global {name} was not sent to the worker, because no function of the call names it."
            _namespace(module)[name] = Withheld(message, "Name it in the function, or pass it as an argument.", kind)
    for variables, stream in missing:
        token = object()
        values = () if stream is None else load(stream)
        is_unchanged = not any(each.digest for each in variables)
        is_own = stream is None or (is_unchanged and _equal_top(variables, values))
        if is_unchanged and (kept := [each.key[1] for each in variables if each.is_kept and not _is_imported(each)]):
            _uncertain.update(kept if stream is None or not is_own else ())
            is_own = True
        for module, name in (each.key for each in variables if is_own):
            if type(_namespace(module).get(name)) is Withheld and name in script.from_top:  # The program has undone its change.
                _namespace(module)[name] = script.from_top[name]
        for variable, value in zip(variables, () if is_own else values, strict=False):
            if not variable.digest and not _is_like(script.from_top.get(variable.key[1]), value):
                _differing.add(variable.key[1])
            # What the initializer or a call has assigned stays, as in a forked worker.
            if variable.key[0] not in _imported and _is_untouched(variable.key):
                _assign(variable, to_worker(value), is_alone=len(variables) == 1)
        _held.update({each.key: (each.digest, token) for each in variables if each.key not in _held})
    if _differing:
        _withhold_mismatched([each.key[1] for variables, stream in sent.groups if stream is None for each in variables])
    if not is_outdated:
        _current[:] = [sent, *_current[:7]]


def _equal_top(variables: tuple[Variable, ...], values: Any) -> bool:
    """The worker then keeps its own objects, to which libraries may refer."""
    digests = [script.digest_at_start(each.key[1]) for each in variables]
    if all(digests) and digests == [*map(script.digest_of, values)]:
        return True
    pairs = [(script.from_top.get(each.key[1]), value) for each, value in zip(variables, values, strict=True)]
    return all(
        type(own) is type(value) and type(own).__module__ != "builtins" and not is_data(own) and _is_like(own, value)
        for own, value in pairs
    )


def _is_like(own: object, sent: object) -> bool:
    """Equal sets, or an array and its copy, may have different pickles."""
    with contextlib.suppress(Exception):
        if (own == sent) is True:
            return True
    with contextlib.suppress(Exception):
        return script.digest_of(pickle.loads(pickle.dumps(own, 5))) == script.digest_of(sent)
    return True


def _is_imported(variable: Variable) -> bool:
    return variable.origin is not None and not script.sources_of_global(variable.key[1], _holds_data)


def _holds_data(name: str) -> bool:
    kind = type(script.from_top.get(name))
    is_code = issubclass(kind, type | types.FunctionType | types.ModuleType) or name in script.empty_caches
    is_file = issubclass(kind, io.IOBase) and kind not in (io.BytesIO, io.StringIO)
    return name in script.from_top and not (is_code or is_file) and str(kind.__module__).partition(".")[0] not in _PLUMBING


def _withhold_mismatched(unsent: list[str]) -> None:
    """While the client's data equals the worker's, calls give a spawned pool's result. After that, they must give a forked one's.

    Of the `unsent` plain values, such as paths and devices, only those count that the top computes from the differing data.
    """
    for name in {*unsent, *_uncertain}:
        if _holds_data(name) and script.namespace.get(name) is script.from_top[name]:
            sources = _differing if name in _uncertain else _differing & script.sources_of_global(name, _holds_data)
            if source := min(sources, default=None):
                message = f"The top of the script gives {source} another value here than on the client, and {name} may not match it."
                fix = f"Assign {source} below the __main__ guard, or create {name} in an initializer."
                script.namespace[name] = Withheld(message, fix)


def _is_untouched(key: Key) -> bool:
    module, name = key
    present = _namespace(module).get(name, ABSENT)
    is_initial = present is ABSENT or type(present) is Withheld or present is script.from_top.get(name, ABSENT) or name.startswith("__")
    return is_initial and key not in _held


def _assign(variable: Variable, value: Any, is_alone: bool) -> None:
    module, name = variable.key
    original = script.from_top.get(name)
    if variable.origin is not None:
        value = _original_of(value, *variable.origin)
    elif variable.is_in_place and type(original) is type(value) and can_be_refilled(value):
        refill(original, value)
        value = original if is_alone else value
    _namespace(module)[name] = value
    if callable(value) and getattr(value, "__qualname__", None) == name:
        script.define(value)


def _original_of(copy: object, module: str, name: str) -> object:
    """After `from module import name`, the script and that module must have one object, unless it lacks a change of the client."""
    with contextlib.suppress(Exception, SystemExit):
        original = getattr(importlib.import_module(module), name)
        has_changes = is_own_module(module) and is_data(copy)
        if type(original) is type(copy) and (has_changes or cloudpickle.dumps(original) == cloudpickle.dumps(copy)):
            return original
    return copy
