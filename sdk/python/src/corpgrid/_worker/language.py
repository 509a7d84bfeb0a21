"""What the client and the workers need for the parts of Python that cloudpickle refuses or loses."""

import marshal
import types
import typing
from typing import Any


def is_lazy(value: object) -> bool:
    """Whether it is what `lazy import` binds until the first use."""
    return type(value) is getattr(types, "LazyImportType", None)


def lazy_import(statement: str, name: str) -> object:
    exec(statement, namespace := dict[str, object](__name__=__name__))
    return namespace[name]


def dump_code(code: types.CodeType) -> bytes:
    """In version 2, the bytes do not depend on reference counts. It has no slices, so those become lists, which no constant is."""
    return marshal.dumps(_swap_slices(code), 2)


def load_code(data: bytes) -> Any:
    return _swap_slices(marshal.loads(data))


def _swap_slices(value: Any) -> Any:
    kind = type(value)
    if kind is types.CodeType:
        constants = _swap_slices(value.co_consts)
        return value if constants == value.co_consts else value.replace(co_consts=constants)
    if kind is tuple:
        return tuple(map(_swap_slices, value))
    return [value.start, value.stop, value.step] if kind is slice else slice(*value) if kind is list else value


def make_generic_alias(module: str, name: str, value: object, parameters: object) -> object:
    """An alias takes its module from the code that creates it."""
    namespace = {"__name__": module, "typing": typing, "name": name, "value": value, "parameters": parameters}
    return eval("typing.TypeAliasType(name, value, type_params=parameters)", namespace)


def make_alias(module: str, name: str) -> Any:
    """Only the statement creates an alias whose value can refer to it. `set_alias` completes it."""
    exec(f"type {name} = __value__", namespace := dict[str, Any](__name__=module))
    return namespace[name]


def set_alias(alias: Any, state: tuple[object]) -> None:
    alias.evaluate_value.__globals__["__value__"] = state[0]
