"""What the client and the workers both do with the user's modules: observe the end of an import, and list and compare the values."""

from __future__ import annotations

import enum
import functools
import hashlib
import os
import pathlib
import pickle
import sys
import types
from collections.abc import Callable, Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from typing import Any

from .paths import client_path
from .remarks import is_generator

Key = tuple[str, ...]
"""The name of a variable, or those of a class or a function and its part."""

Importer = Callable[[types.ModuleType, Callable[[], None]], None]
"""Gets a module, and the function that runs its code."""

CELL = "<{}>"
"""The key of a variable in a closure."""
MAX_COMPARED_BYTES = 256 * 2**20
"""A larger value may be a mapped file."""
_DATA_PACKAGES = frozenset(
    {"collections", "datetime", "decimal", "fractions", "pathlib", "random", "uuid", "argparse", "configparser", "array"}
    | {"numpy", "pandas", "polars", "pyarrow", "scipy", "sklearn", "omegaconf", "ml_collections"}
)
_DATA_TYPES = ("SimpleNamespace", "complex", "range", "slice", "partial")
_LIBRARY = os.path.dirname(os.__file__) + os.sep
_CLIENT = os.path.dirname(os.path.dirname(__file__)) + os.sep
_ATOMS = (type(None), bool, int, float, complex, str, bytes)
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
    if kind.__name__ in ("ndarray", "memmap") and is_known and value.nbytes > MAX_COMPARED_BYTES:
        raise OverflowError
    return (is_known or issubclass(kind, dict | list) or is_user_class(kind)) and not issubclass(kind, type)


def is_dispatcher(value: object) -> bool:
    """Whether `functools.singledispatch` has made it."""
    return type(value) is types.FunctionType and value.__code__ is _DISPATCHER.__code__


def _parts_of_function(function: Any) -> Iterator[tuple[str, object]]:
    if is_dispatcher(function):
        yield "registry", dict(function.registry)
        return
    yield from ((name, value) for name, value in list(vars(function).items()) if name[:2] != "__")
    yield from ((name, value) for name in ("__defaults__", "__kwdefaults__") if (value := getattr(function, name)))
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        if cell != types.CellType() and is_user_file(function.__code__.co_filename):
            yield CELL.format(name), cell.cell_contents


def variables_of(module: object) -> Iterator[tuple[Key, Any]]:
    """Its globals, and the parts of its classes and functions."""
    namespace = namespace_of(module)
    for name, value in list(namespace.items()):
        kind = type(value)
        if name.startswith(("__", "@")):
            continue
        yield (name,), value
        if issubclass(kind, type) and not issubclass(kind, enum.EnumMeta) and vars(value).get("__module__") == namespace.get("__name__"):
            members = list(vars(value).items())
            yield from (((name, each), item) for each, item in members if each[:2] != "__" or type(item) is types.FunctionType)
        elif kind is types.FunctionType and value.__module__ == namespace.get("__name__"):
            yield from (((name, each), item) for each, item in _parts_of_function(value))


class _Digest(pickle.Pickler):
    def __init__(self) -> None:
        self.hash = hashlib.sha256()
        super().__init__(types.SimpleNamespace(write=self.hash.update), 5)
        self.fast = True  # Otherwise the bytes would tell which equal objects are the same.

    def persistent_id(self, value: Any) -> object:
        kind = type(value)
        if kind is str or issubclass(kind, pathlib.PurePath):
            return client_path(str(value)).encode(errors="replace")
        if kind in (set, frozenset):
            return sorted(map(portable_digest, value))
        if kind in _ATOMS or kind in (tuple, bytearray, pickle.PickleBuffer) or (is_data(value) and not is_generator(value)):
            return None
        return 0


def portable_digest(value: object) -> bytes:
    """Equal data has the same digest in every process. Other objects, such as functions, locks and generators, do not count."""
    digest = _Digest()
    try:
        digest.dump(value)
    except Exception:
        return bytes(8)
    return digest.hash.digest()[:8]


class ImportingLoader(SourceFileLoader):
    importer: Importer

    def exec_module(self, module: types.ModuleType) -> None:
        self.importer(module, functools.partial(super().exec_module, module))


class _Finder:
    def __init__(self, importer: Importer) -> None:
        self._importer = importer

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: types.ModuleType | None = None) -> ModuleSpec | None:
        for finder in sys.meta_path[sys.meta_path.index(self) + 1 :]:
            if hasattr(finder, "find_spec") and (spec := finder.find_spec(name, path, target)) is not None:
                if type(spec.loader) is SourceFileLoader and is_user_file(spec.origin):
                    spec.loader = loader = ImportingLoader(spec.loader.name, spec.loader.path)
                    loader.importer = self._importer
                return spec
        return None


def import_with(importer: Importer) -> None:
    """For the user's modules."""
    finders: list[Any] = sys.meta_path
    finders.insert(finders.index(PathFinder) if PathFinder in finders else len(finders), _Finder(importer))
