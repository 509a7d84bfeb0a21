"""What the client and the workers both do with the user's modules: list and assign their variables."""

from __future__ import annotations

import builtins
import contextlib
import enum
import functools
import os
import sys
import types
from collections.abc import Iterator
from typing import Any

Key = tuple[str, ...]
"""The name of a variable, followed by that of an attribute if it is a class or a function.

Other parts of a function have names of the forms `default 0`, `keyword NAME`, `cell NAME` and `registered TYPE`.
"""

ABSENT = object()
_MAX_READ_BYTES = 256 * 2**20
_DATA_PACKAGES = frozenset(
    {"collections", "datetime", "decimal", "fractions", "pathlib", "random", "uuid", "argparse", "configparser", "array", "textwrap"}
    | {"numpy", "pandas", "polars", "pyarrow", "scipy", "sklearn", "omegaconf", "ml_collections"}
)
_DATA_TYPES = ("SimpleNamespace", "complex", "range", "slice", "partial", "frozendict")
_LIBRARY = os.path.dirname(os.__file__) + os.sep
_CLIENT = os.path.dirname(os.path.dirname(__file__)) + os.sep
CachedFunction: Any = type(functools.cache(abs))
FrozenDict: Any = getattr(builtins, "frozendict", type("frozendict", (), {}))
"""Before Python 3.15, a class without instances."""
ATOMS = (type(None), bool, int, float, complex, str, bytes)
_DISPATCHER: Any = functools.singledispatch(abs)


def is_user_file(file: object) -> bool:
    is_source = type(file) is str and file.endswith(".py")
    return is_source and not (str(file).startswith((_LIBRARY, _CLIENT)) or "site-packages" in str(file) or "dist-packages" in str(file))


def namespace_of(module: object) -> dict[str, Any]:
    try:
        # Any ordinary access would load a lazy module.
        return object.__getattribute__(module, "__dict__")  # type: ignore[no-any-return]
    except AttributeError:
        return {}


def is_user_class(kind: type) -> bool:
    module = vars(kind).get("__module__")
    return module == "__main__" or (type(module) is str and is_user_file(namespace_of(sys.modules.get(module)).get("__file__")))


def is_data(value: Any) -> bool:
    """Whether it is compared by content. Pickling any other object may be slow or have effects."""
    kind = type(value)
    is_known = str(kind.__module__).partition(".")[0] in _DATA_PACKAGES or kind.__name__ in _DATA_TYPES
    return (is_known or issubclass(kind, dict | list) or is_user_class(kind)) and not issubclass(kind, type)


def large_mapping_of(value: Any) -> Any:
    """The read-only `numpy.memmap` of a large array. Its file stands for its content, because reading that could take hours."""
    numpy = sys.modules.get("numpy")
    if numpy is None or type(value).__module__ != "numpy" or not isinstance(value, numpy.ndarray) or value.nbytes <= _MAX_READ_BYTES:
        return None
    while isinstance(value.base, numpy.ndarray):
        value = value.base
    return value if isinstance(value, numpy.memmap) and value.mode == "r" and value.filename else None


def is_memmap(value: object) -> bool:
    """Unlike its `__array__()`, it is copied when it is pickled."""
    return type(value).__name__ == "memmap" and type(value).__module__ == "numpy"


def is_generator(value: object) -> bool:
    """Of random numbers."""
    return f"{type(value).__module__}.".startswith(("random.", "numpy.random."))


def is_dispatcher(value: object) -> bool:
    """Whether `functools.singledispatch` has made it."""
    return type(value) is types.FunctionType and value.__code__ is _DISPATCHER.__code__


def parts_of_function(function: Any) -> dict[str, object]:
    if is_dispatcher(function):
        return {f"registered {kind.__module__}.{kind.__qualname__}": (kind, each) for kind, each in function.registry.items()}
    cells = zip(function.__code__.co_freevars, function.__closure__ or (), strict=True)
    is_own = is_user_file(function.__code__.co_filename)
    return {
        **{name: value for name, value in vars(function).items() if name[:2] != "__"},
        **{f"default {index}": value for index, value in enumerate(function.__defaults__ or ())},
        **{f"keyword {name}": value for name, value in (function.__kwdefaults__ or {}).items()},
        **{f"cell {name}": cell.cell_contents for name, cell in cells if is_own and cell != types.CellType()},
    }


def part_of(owner: Any, name: str) -> object:
    """`ABSENT` if the module, class or function has none."""
    return (parts_of_function(owner) if " " in name and type(owner) is types.FunctionType else vars(owner)).get(name, ABSENT)


def assign_part(owner: Any, name: str, value: Any) -> None:
    kind, _, rest = name.rpartition(" ")
    if value is ABSENT:
        with contextlib.suppress(AttributeError):
            delattr(owner, name)
    elif kind == "registered":
        owner.register(*value)
    elif kind == "default":
        owner.__defaults__ = (*(owner.__defaults__ or ())[: int(rest)], value, *(owner.__defaults__ or ())[int(rest) + 1 :])
    elif kind == "keyword":
        owner.__kwdefaults__ = {**(owner.__kwdefaults__ or {}), rest: value}
    elif kind == "cell":
        owner.__closure__[owner.__code__.co_freevars.index(rest)].cell_contents = value
    else:
        setattr(owner, name, value)


def variables_of(module: object) -> Iterator[tuple[Key, Any]]:
    """Its globals, and the parts of its classes and functions."""
    namespace = namespace_of(module)
    in_globals = set(map(id, list(namespace.values())))
    for name, value in list(namespace.items()):
        kind = type(value)
        if name.startswith(("__", "@")):
            continue
        yield (name,), value
        functions: dict[Key, Any]
        if issubclass(kind, type) and not issubclass(kind, enum.EnumMeta) and vars(value).get("__module__") == namespace.get("__name__"):
            # Python creates the function that evaluates the annotations. Its closure has all attributes of the class.
            members = [(each, item) for each, item in list(vars(value).items()) if not each.startswith("__annotate")]
            yield from (((name, each), item) for each, item in members if each[:2] != "__" or type(item) is types.FunctionType)
            functions = {(name, each): item.dispatcher if type(item) is functools.singledispatchmethod else item for each, item in members}
        else:
            functions = {(name,): value}
        for key, function in functions.items():
            if type(function) is types.FunctionType and function.__module__ == namespace.get("__name__"):
                parts = parts_of_function(function).items()
                # A part that is also a global changes with that one.
                yield from (((*key, each), part) for each, part in parts if type(part) in ATOMS or id(part) not in in_globals)


def can_be_refilled(value: object) -> bool:
    kind = type(value)
    is_plain = kind.__base__ is object and kind.__new__ is object.__new__ and not hasattr(kind, "__slots__")
    return kind in (dict, list, set) or ((is_plain or kind.__name__ == "SimpleNamespace") and hasattr(value, "__dict__"))


def refill(target: Any, source: Any) -> None:
    """Keeps the object, to which default arguments and other modules may refer."""
    if type(source) is list:
        target[:] = source
    elif source is not None and source is not target:
        target, source = (target, source) if type(source) in (dict, set) else (vars(target), vars(source))
        target.clear()
        target.update(source)
