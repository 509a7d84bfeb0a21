"""Pickles what Python 3.14 and later evaluate only on its first use: annotations, type aliases and lazy imports."""

import contextlib
import dis
import functools
import gc
import importlib
import sys
import types
from typing import Any

import annotationlib

from ._worker.language import is_lazy, lazy_import, make_alias, make_generic_alias, set_alias


def annotations_of(owner: Any) -> dict[str, Any]:
    """A name that the program lacks, such as one imported under `TYPE_CHECKING`, stays a forward reference."""
    try:
        return annotationlib.get_annotations(owner, format=annotationlib.Format.FORWARDREF)
    except Exception:
        return {}  # An invalid one, such as `"Row" | None`, does not keep Python from running the code.


class Annotated:
    """Stands for a function, of which cloudpickle reads `__annotations__`."""

    def __init__(self, function: types.FunctionType) -> None:
        self.function = function

    def __getattribute__(self, name: str) -> Any:
        function = super().__getattribute__("function")
        return annotations_of(function) if name == "__annotations__" else getattr(function, name)


def add_annotations(kind: type, attributes: dict[str, Any]) -> None:
    """cloudpickle sends those of a class only once the program has read them."""
    attributes.pop("__annotations_cache__", None)
    if annotations := annotations_of(kind):
        attributes["__annotations__"] = annotations


def reduce(value: object) -> Any:
    """None unless it is a forward reference or a lazy import."""
    if type(value) is annotationlib.ForwardRef:
        return _reduce_reference(value)
    return _reduce_lazy(value) if is_lazy(value) else None


def _reduce_reference(reference: Any) -> Any:
    """Its own pickle would hold all globals of the script."""
    create = functools.partial(annotationlib.ForwardRef, module=reference.__forward_module__, is_class=reference.__forward_is_class__)
    return create, (reference.__resolved_str__,)


def reduce_alias(alias: Any) -> Any:
    value = annotationlib.call_evaluate_function(alias.evaluate_value, annotationlib.Format.FORWARDREF)
    if alias.__type_params__:
        return make_generic_alias, (alias.__module__, alias.__name__, value, alias.__type_params__)
    return make_alias, (alias.__module__, alias.__name__), (value,), None, None, set_alias


def _reduce_lazy(value: object) -> Any:
    """For an import that fails on the client. Only the text of the object and the garbage collector show its statement."""
    name = repr(value).split("'")[1]
    if any(map(is_lazy, gc.get_referents(value))):
        module, _, last = name.rpartition(".")
        return lazy_import, (f"lazy from {module} import {last}", last)
    return lazy_import, (f"lazy import {name}", name.partition(".")[0])


@functools.lru_cache(4096)
def _globals_read_by(code: types.CodeType) -> tuple[str, ...]:
    """cloudpickle misses those in the annotations of a class that the code defines."""
    inner = [name for each in code.co_consts if type(each) is types.CodeType for name in _globals_read_by(each)]
    own = [each.argval for each in dis.get_instructions(code) if each.opname in ("LOAD_GLOBAL", "LOAD_FROM_DICT_OR_GLOBALS")]
    return tuple(dict.fromkeys([*own, *inner]))


def resolved_globals(function: types.FunctionType, names: frozenset[str]) -> dict[str, object]:
    """Those that it reads. Lazy imports happen now, so that its pickle stays the same when the program uses them later."""
    namespace = function.__globals__
    read = [name for name in _globals_read_by(function.__code__) if name in namespace]
    for name in read:
        if is_lazy(namespace[name]):
            with contextlib.suppress(Exception):
                namespace[name] = namespace[name].resolve()
        if type(package := namespace[name]) is types.ModuleType and "__path__" in vars(package):
            # After `lazy import a.b` and `lazy import a.c`, the global stands only for the second.
            for module in [each for each in list(getattr(sys, "lazy_modules", ())) if each.startswith(f"{package.__name__}.")]:
                if names.issuperset(module.split(".")[1:]):
                    with contextlib.suppress(Exception):
                        importlib.import_module(module)
    return {name: namespace[name] for name in read}
