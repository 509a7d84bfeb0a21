"""Which objects travel as their attributes (decision 0070). The worker applies the rules too, but the client enforces them."""

import dataclasses
import functools
import os
import re
import sys
import types
from collections.abc import Callable
from os import scandir  # Before the worker wraps it.
from pathlib import Path
from typing import Any

from .scan import unrecorded
from .scientific import UnsupportedError, qualified_name, type_name

CONTAINERS = (dict, list, tuple, set, frozenset, str, int, float)
CONSTANTS = {
    "no_result": ("dask.bag.core", "no_result"),
    "Ellipsis": ("builtins", "Ellipsis"),
    **{name: ("builtins", name) for name in ("bool", "int", "float", "complex", "str", "bytes")},
}
"""Values that travel by their names: the module and the attribute of each."""
ARRAY_MODULES = ("numpy", "scipy._lib.array_api_compat.numpy", "scipy._external.array_api_compat.numpy")
"""What SciPy's results hold as `_xp`. A module is no value anywhere else, because its functions would pass for methods."""

_RESULT_CLASS = re.compile(
    r"scipy\.(optimize|stats|integrate|_lib)\.[\w.]+:(\w*Result(s|Base)?|ConfidenceInterval)|sklearn\.utils\._bunch:Bunch|types:SimpleNamespace"
    r"|dask\.[\w.]+:(ShuffleGroupResult|SimpleSizeof|CombinedOutput)|argparse:(Namespace|_AttributeHolder)"
)
_NEUTRAL_BASE = re.compile(r"abc:ABC|typing:(Generic|Protocol)|collections\.abc:\w+|pydantic\.(main:BaseModel|root_model:RootModel)")
_PYDANTIC_SLOTS = ("__pydantic_fields_set__", "__pydantic_extra__", "__pydantic_private__")


def tracked_id(kind: type) -> str | None:
    """The id that a class has in both processes if it was pickled by value."""
    return getattr(sys.modules.get("cloudpickle.cloudpickle"), "_DYNAMIC_CLASS_TRACKER_BY_CLASS", {}).get(kind)


def is_own(kind: type) -> bool:
    """Whether the user's program defines the class, as opposed to Python or an installed package."""
    if kind.__module__ not in sys.modules or (kind.__module__ == "types" and "__dataclass_fields__" in vars(kind)):
        # A worker may lack its module, and before Python 3.12, `make_dataclass` records none. The class counts if the program has sent it.
        return tracked_id(kind) is not None
    return is_own_module(str(kind.__module__))


def is_own_module(name: str) -> bool:
    top = name.partition(".")[0]
    file = getattr(sys.modules.get(name), "__file__", None)
    return top in ("__main__", "__mp_main__") or (top != "corpgrid" and isinstance(file, str) and not _is_installed(file))


@functools.cache
def _is_installed(file: str) -> bool:
    folders = Path(file).absolute().parents
    # The first use of sysconfig imports a module, and may do so inside an audit hook that then calls this function again.
    if Path(os.__file__).parent in folders or any(folder.name in ("site-packages", "dist-packages") for folder in folders):
        return True
    roots = {Path(entry).absolute() for entry in sys.path}
    root = next((folder for folder in folders if folder in roots), None)
    # A file in an archive, or in a folder that `pip install --target` has filled.
    if root is None or not os.path.isfile(file):
        return not os.path.isfile(file)
    with unrecorded(str(root)) as opened:
        return any(entry.name.endswith(".dist-info") for entry in list(scandir(opened)))


def container_of(kind: type, own: Callable[[type], bool] = is_own) -> Any:
    """The built-in class that creates the instances of `kind`. Raises UnsupportedError if they cannot travel."""
    container: type = object
    name = f"an object of type {qualified_name(kind)}"
    for base in kind.__mro__[:-1] or [kind]:
        label = f"{base.__module__}:{base.__name__}"
        if base is not kind and (base in CONTAINERS or base is types.SimpleNamespace):
            container = base
        elif own(base):
            for method in {"__del__", "__reduce__", "__reduce_ex__"} & vars(base).keys():
                raise UnsupportedError(f"{name}, whose class defines {method}")
        elif not _RESULT_CLASS.fullmatch(label) and (base is kind or not _NEUTRAL_BASE.fullmatch(label)):
            raise UnsupportedError(name if base is kind else f"{name}, which extends {qualified_name(base)}")
    return kind if kind is types.SimpleNamespace else container


def slots_of(kind: type, *, reserved: bool = False) -> dict[str, Any]:
    """The descriptors of the slots that classes written in Python declare: those that can travel, or those with reserved names."""
    return {
        name: slot
        for base in reversed(kind.__mro__)
        for name, slot in (vars(base).items() if "__slots__" in vars(base) else ())
        if type(slot) is types.MemberDescriptorType and reserved == (name.startswith("__") and name not in _PYDANTIC_SLOTS)
    }


def slot_values(value: object, *, reserved: bool = False) -> dict[str, Any]:
    values = {}
    for name, slot in slots_of(type(value), reserved=reserved).items():
        try:
            values[name] = slot.__get__(value)
        except AttributeError:
            continue
    return values


def may_set(kind: type, name: str) -> bool:
    """An attribute must not hide a method. Python and libraries obey names such as `__array_interface__`, which holds a memory address."""
    owner = next((base for base in kind.__mro__ if name in vars(base)), object)
    found = vars(owner).get(name)
    is_method = isinstance(found, classmethod | functools.partialmethod | functools.singledispatchmethod) or callable(found)
    return not name.startswith("__") and (not is_method or _declares_field(owner, name))


def _declares_field(kind: Any, name: str) -> bool:
    """The default of a dataclass's field is a class attribute, and may be callable."""
    fields = dataclasses.fields(kind) if "__dataclass_fields__" in vars(kind) else ()
    return any(field.name == name and field.default is vars(kind)[name] for field in fields)


def is_shared(kind: type) -> bool:
    """Whether two references to one instance stay so. A hash that depends on the attributes could take exponential time for shared ones."""
    return next(vars(base)["__hash__"] for base in kind.__mro__ if "__hash__" in vars(base)) in (None, object.__hash__)


def describes_memory(items: dict[Any, Any]) -> bool:
    """NumPy reads the memory that such a dict describes, if a `__getattr__`, as that of a Series, returns it as `__array_interface__`."""
    return "typestr" in items and "data" in items


def object_parts(value: Any, own: Callable[[type], bool]) -> tuple[Any, dict[str, Any], dict[str, Any]]:
    """The content of its built-in base, its attributes, and its slots."""
    kind = type(value)
    container = container_of(kind, own)
    attributes = object.__getattribute__(value, "__dict__") if kind.__dictoffset__ else {}
    if attributes is value:
        raise UnsupportedError(f"an object of type {type_name(value)}, which is its own __dict__")
    # `Box[int](1)` records its alias there, for type checkers.
    attributes = {name: item for name, item in attributes.items() if name != "__orig_class__"}
    if str(kind.__module__).startswith("scipy.") and getattr(attributes.get("_xp"), "__name__", None) in ARRAY_MODULES:
        attributes["_xp"] = attributes["_xp"].__name__
    for name in attributes:
        if type(name) is not str or not may_set(kind, name):
            raise UnsupportedError(f"an object of type {type_name(value)}, whose attribute {name!r} hides a method or has a reserved name")
    for name in slot_values(value, reserved=True).keys() - {"__orig_class__"}:
        raise UnsupportedError(f"an object of type {type_name(value)}, whose slot {name!r} has a reserved name")
    if container in (str, int, float):
        content = container.__getnewargs__(value)[0]
    else:
        content = container((dict.items if container is dict else container.__iter__)(value)) if container in CONTAINERS else None
    return content, attributes, slot_values(value)
