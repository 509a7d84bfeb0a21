"""Pickles one value. The script's functions and classes become references, and the globals that its code uses are only noted."""

import builtins
import concurrent.futures
import contextlib
import functools
import importlib
import io
import mmap
import operator
import pathlib
import pickle
import re
import sys
import threading
import types
import typing
from collections.abc import Callable, Sequence
from typing import Any

import cloudpickle

from ._errors import UnpicklableError
from ._worker.dask_tasks import store_chunk
from ._worker.language import dump_code, load_code
from ._worker.libraries import SHARED_OBJECTS
from ._worker.messages import Key
from ._worker.module_values import CachedFunction, is_dispatcher, is_generator, namespace_of
from ._worker.objects import is_own_module
from ._worker.paths import local_path, to_worker, translated
from ._worker.script_state import definition, make_class, make_function
from ._worker.unpickling import cached, dispatching, imported, read_only, result_of_future

if sys.version_info >= (3, 14):
    from . import _deferred

_LOCKS = {type(threading.Lock()): threading.Lock, type(threading.RLock()): threading.RLock}
_SHARING_MODULES = [f"multiprocessing.{name}" for name in ("sharedctypes", "shared_memory", "queues", "managers")]
_HOLD_PATHS = ("dask", "dask_expr", "fsspec", "xarray", "pyarrow", "zarr", "joblib")
"""The packages whose objects carry absolute paths to the worker, for their own tasks."""
_BY_NAME: dict[object, Callable[[Any], Any]] = {
    object: lambda _: NotImplemented,
    getattr(builtins, "sentinel", None): lambda value: (type(value), (value.__name__,)),
    typing.NewType: lambda value: (typing.NewType, (value.__name__, value.__supertype__), vars(value)),
}
"""How a worker creates these objects of the script. Their own pickles only name them, or lose their identity."""

if sys.version_info >= (3, 14):
    _BY_NAME[typing.TypeAliasType] = _deferred.reduce_alias

_SHARED_GENERATORS = {"random": "_inst", "numpy.random.mtrand": "_rand"}
source_files: set[str] = set()
"""The files of the functions that were pickled by value. The workers do not have them, so their tracebacks lack the lines."""

sent_globals: set[Key] = set()
"""Those that any call has needed. The program may have deleted them since."""

_owners: tuple[int, dict[int, str]] = (0, {})


def is_script(module: object) -> bool:
    """Whether the module's code travels in pickles."""
    if module == "__main__" or not cloudpickle.list_registry_pickle_by_value():
        return module == "__main__"
    return module in sys.modules and bool(cloudpickle.cloudpickle._is_registered_pickle_by_value(sys.modules[str(module)]))


def origin_of(value: object) -> Key | None:
    """Where an imported module has this very object. A module is listed when its import ends, so the one that made it comes first."""
    global _owners
    if _owners[0] != len(sys.modules):
        modules = [(name, module) for name, module in list(sys.modules.items()) if name not in ("builtins", "__mp_main__")]
        owners: dict[int, str] = {}
        for name, module in reversed(modules):
            if not is_script(name):
                owners.update(dict.fromkeys(map(id, list(namespace_of(module).values())), name))
        _owners = len(sys.modules), owners
    owner = _owners[1].get(id(value), "")
    return next(((owner, name) for name, each in list(namespace_of(sys.modules.get(owner)).items()) if each is value), None)


def is_definition(value: Any) -> bool:
    """Whether it is a function or a class that the script has under its own name. A forked worker would look it up there."""
    if not (type(value) in (types.FunctionType, CachedFunction) or issubclass(type(value), type)) or not is_script(value.__module__):
        return False
    name, *path = value.__qualname__.split(".")
    found = namespace_of(sys.modules.get(value.__module__)).get(name)
    return functools.reduce(lambda owner, part: getattr(owner, part, None), path, found) is value


@functools.lru_cache(4096)
def names_in(code: types.CodeType) -> frozenset[str]:
    return frozenset(code.co_names).union(*(names_in(each) for each in code.co_consts if type(each) is types.CodeType))


def may_look_up_globals(names: frozenset[str]) -> bool:
    """Whether code with these names may use globals that are not among them."""
    return not names.isdisjoint(("globals", "modules", "eval", "exec", "query", "__subclasses__", "__main__"))


def _has_namespace(names: frozenset[str]) -> bool:
    return "globals" in names or "__main__" in names or {"modules", "__name__"} <= names


def _found_at_run_time(function: types.FunctionType, names: frozenset[str]) -> dict[str, object]:
    """The globals that the function can reach without naming them in its code."""

    def texts_in(code: types.CodeType) -> set[str]:
        texts = {each for each in code.co_consts if type(each) is str}
        return texts.union(*(texts_in(each) for each in code.co_consts if type(each) is types.CodeType))

    has_namespace = _has_namespace(names)
    if not may_look_up_globals(names):
        return {}
    # pandas marks a variable in a query with @.
    pattern = r"\w+" if has_namespace or not names.isdisjoint(("eval", "exec")) else r"(?<=@)\w+"
    words = {word for text in texts_in(function.__code__) - {function.__doc__} for word in re.findall(pattern, text or "")}
    prefixes = tuple(word for word in words if has_namespace and word.strip("_") and word.endswith("_"))
    found: dict[str, object] = {}
    for name, value in list(function.__globals__.items()):
        is_constant = has_namespace and is_atom(value) and type(value) is not types.ModuleType and not name.startswith("_")
        is_class = issubclass(type(value), type) and is_definition(value)
        is_found = is_class and (has_namespace or ("__subclasses__" in names and value.__bases__ != (object,)))
        if name in words or name.startswith(prefixes) or is_constant or is_found:
            found[name] = value
    return found


def is_atom(value: object) -> bool:
    return type(value) in (type(None), bool, int, float, complex, str, bytes) or issubclass(type(value), types.ModuleType)


def _is_mapped(array: Any) -> bool:
    """Whether a write to the array would reach a file or another process."""
    base = array
    while hasattr(base, "base") or type(base) is memoryview:
        if getattr(base, "mode", None) == "c":
            return False
        base = base.obj if type(base) is memoryview else base.base
    is_shared = isinstance(base, mmap.mmap) or type(getattr(base, "_wrapper", None)).__module__ == "multiprocessing.heap"
    return is_shared and array.flags.writeable and not array.dtype.hasobject


class _Path:
    def __init__(self, text: str) -> None:
        self._text = text

    def __reduce__(self) -> tuple[Any, ...]:
        return to_worker, (self._text,)


class Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    """`defined` are the globals that it pickles. `roots` are the client's folders that have other paths on a worker."""

    def __init__(
        self,
        file: object,
        is_in_band: Callable[[pickle.PickleBuffer], bool] | None,
        defined: Sequence[Key],
        roots: tuple[str, ...],
        translates_texts: bool = True,
    ) -> None:
        super().__init__(file, 5, is_in_band)
        self._defined, self._roots = defined, roots
        self._translates_texts = translates_texts
        self._opened: set[str] = set()
        self._texts: set[str] = set()
        self.references: dict[Key, None] = {}
        """The definitions that must exist before the pickle is loaded."""
        self.reads: dict[Key, None] = {}
        """The globals that its functions read."""
        self.modules: set[str] = set()
        """Those of its functions."""
        self.searched: set[str] = set()
        """The modules whose globals its functions can look up by computed names."""
        self.futures: list[concurrent.futures.Future[Any]] | None = None
        """Set it to a list to allow futures."""

    def needs(self) -> tuple[Key, ...]:
        return tuple({**self.references, **self.reads})

    def has_paths_as_data(self) -> bool:
        """Whether a task has the name of a file beside the opened file, as for Dask's `include_path_column`. It must stay the client's."""
        return not self._opened.isdisjoint(self._texts)

    def write(self, value: object, what: str) -> None:
        try:
            self.dump(value)
        except UnpicklableError:
            raise
        except Exception as error:
            fix = "Pass plain values, and create locks, connections and open files inside the function or in an initializer."
            name = f"{what}, because of the global {self._defined[0][1]}" if self._defined else what
            raise UnpicklableError("UNPICKLABLE", f"Cannot pickle {name}: {error}", fix=fix) from error

    def reducer_override(self, value: Any) -> Any:
        kind = type(value)
        if kind is types.CodeType:
            # cloudpickle drops the name of the file, which tracebacks need.
            return load_code, (dump_code(value),)
        if kind is types.FunctionType or kind is CachedFunction or issubclass(kind, type):
            return self._reduce_code(value)
        if kind in (pathlib.PosixPath, pathlib.WindowsPath):
            return local_path, (str(value) if value.is_absolute() else value.as_posix(),)
        # A global that refers to a shared generator must follow the seeds that calls set.
        if self._defined and (name := _SHARED_GENERATORS.get(kind.__module__)) and value is vars(sys.modules[kind.__module__])[name]:
            return getattr, (sys.modules[kind.__module__], name)
        if kind is object or (kind in _BY_NAME and is_script(value.__module__)):
            return self._reduce_singleton(value) or _BY_NAME[kind](value)
        if sys.version_info >= (3, 14) and (reduced := _deferred.reduce(value)):
            return reduced
        if kind is not types.ModuleType and issubclass(kind, types.ModuleType) and sys.modules.get(value.__name__) is value:
            return importlib.import_module, (vars(value)["__name__"],)
        if kind is io.TextIOWrapper and "+" in getattr(value, "mode", ""):
            # cloudpickle would copy it into a `StringIO`, which loses the writes of calls.
            raise pickle.PicklingError("Cannot pickle a file that is open for writing")
        if kind in _LOCKS and self.futures is None:
            return _LOCKS[kind], ()  # A forked worker has its own copy. As with a pool, an argument cannot be a lock.
        if kind in (typing.ParamSpec, getattr(typing, "TypeVarTuple", None)) and value.__module__ in ("typing", "__main__"):
            return kind, (value.__name__,)
        if kind in (types.MethodType, types.BuiltinFunctionType):
            return self._reduce_method(value)
        if issubclass(kind, concurrent.futures.Future):
            return self._reduce_future(value)
        package = str(kind.__module__).partition(".")[0]
        if package == "multiprocessing" and hasattr(value, "_callmethod"):
            raise pickle.PicklingError("A worker cannot reach a multiprocessing.Manager. Return the values from the call instead")
        if package == "numpy" and kind.__name__ in ("ndarray", "memmap"):
            return self._reduce_mapped(value) if value.base is not None and _is_mapped(value) else NotImplemented
        if package in ("random", "numpy", "mpmath"):
            for module, name in SHARED_OBJECTS:
                if getattr(sys.modules.get(module), name, None) is value:
                    return imported, (module, name)
        if self._roots and package in _HOLD_PATHS and kind not in self.dispatch_table:
            return self._with_paths(value)
        return NotImplemented

    def _reduce_mapped(self, array: Any) -> Any:
        view = array.view(sys.modules["numpy"].ndarray)
        view.flags.writeable = False
        return read_only, (view,)

    def _reduce_code(self, value: Any) -> Any:
        if is_definition(value) and (key := (value.__module__, value.__qualname__.partition(".")[0])) not in self._defined:
            self.references[key] = None
            return definition, (value.__module__, value.__qualname__)
        if type(value) is CachedFunction and (is_script(value.__module__) or "<locals>" in value.__qualname__):
            # It would be pickled by a name that the workers do not have.
            return cached, (value.__wrapped__, value.cache_parameters())
        if is_dispatcher(value) and is_script(value.__module__):
            return dispatching, (dict(value.registry),)
        if value.__module__ == "dask.array.core" and value.__qualname__ == "load_store_chunk":
            return imported, (store_chunk.__module__, store_chunk.__name__)
        reduced = super().reducer_override(value)
        if reduced is NotImplemented:
            return reduced
        if sys.version_info >= (3, 14) and isinstance(value, type) and len(reduced) > 2:
            _deferred.add_annotations(value, reduced[2][0])
        if reduced[0] is cloudpickle.cloudpickle._make_skeleton_class:
            # cloudpickle creates a class without its slots, so the worker's instances would keep their fields where the client's cannot.
            if "__slots__" in vars(value) and not issubclass(value, tuple):
                reduced[1][3]["__slots__"] = vars(value)["__slots__"]
            reduced[2][0].pop("__slotnames__", None)  # It appears when the first instance is pickled.
            return make_class, *reduced[1:]
        return self._without_globals(value, reduced) if type(value) is types.FunctionType else reduced

    def _dynamic_function_reduce(self, function: types.FunctionType) -> Any:
        """cloudpickle calls it for a function that travels by value."""
        if sys.version_info < (3, 14):
            return super()._dynamic_function_reduce(function)
        read = _deferred.resolved_globals(function, names_in(function.__code__))
        reduced = super()._dynamic_function_reduce(_deferred.Annotated(function))
        reduced[2][1]["__globals__"].update(read)
        return reduced

    def _without_globals(self, function: types.FunctionType, reduced: Any) -> Any:
        names = names_in(function.__code__)
        source_files.add(function.__code__.co_filename)
        module: Any = function.__globals__.get("__name__")
        if getattr(sys.modules.get(module), "__dict__", None) is not function.__globals__:
            return reduced
        used, reduced[2][1]["__globals__"] = reduced[2][1]["__globals__"], {}
        self.reads.update({(module, name): None for name in (*used, *_found_at_run_time(function, names))})
        self.modules.add(module)
        self.searched.update([module] if _has_namespace(names) else ())
        return make_function, *reduced[1:]

    def _reduce_method(self, method: Any) -> Any:
        owner = method.__self__
        if owner is None or isinstance(owner, types.ModuleType):
            return NotImplemented
        if is_definition(owner if isinstance(owner, type) else type(owner)):
            is_own = getattr(owner, getattr(method, "__name__", ""), None) == method
            # While a class is being loaded, it has no methods yet.
            return (getattr, (owner, method.__name__)) if is_own and not self._defined else NotImplemented
        origin = None if isinstance(owner, type) or is_generator(owner) else origin_of(method)
        return NotImplemented if origin is None or is_own_module(origin[0]) else (imported, origin)

    def _reduce_singleton(self, value: object) -> Any:
        """None unless it is a global of the script that another pickle defines."""
        name = next((name for name, each in list(namespace_of(sys.modules.get("__main__")).items()) if each is value), None)
        if name is None or ("__main__", name) in self._defined:
            return None
        self.references["__main__", name] = None
        return definition, ("__main__", name)

    def _reduce_future(self, future: concurrent.futures.Future[Any]) -> Any:
        if self.futures is None:
            where = f"The global {self._defined[0][1]} has" if self._defined else "An initializer, a setting or a result has"
            raise UnpicklableError(
                "UNPICKLABLE", f"{where} a future.", fix="Pass the future as an argument of the call, or use its result()."
            )
        has_copy = hasattr(future, "add_dependent") and future.add_dependent()
        if future.done() and not has_copy and not future.cancelled() and future.exception() is None:
            # Like any other argument, the result is pickled before the program can change it.
            return operator.getitem, ([future.result()], 0)
        self.futures.append(future)
        return result_of_future, (len(self.futures) - 1,)

    def _with_paths(self, value: Any) -> Any:
        is_file = type(value).__module__.startswith("fsspec")

        def as_path(text: str) -> object:
            if not text.startswith(self._roots) or not (is_file or self._translates_texts):
                return text
            (self._opened if is_file else self._texts).add(text)
            return _Path(text)

        reduced = value.__reduce_ex__(5)
        return reduced if type(reduced) is str else (reduced[0], *translated(reduced[1:3], as_path, 8), *reduced[3:])


class Surveyor(Pickler):
    """Finds the globals that a value uses which the worker has from the top of the script. It skips what cannot be pickled."""

    has_shared_memory = False
    """A write to the worker's own copy would be lost."""

    def write(self, value: object, what: str) -> None:
        with contextlib.suppress(Exception):
            self.dump(value)

    def _reduce_mapped(self, array: Any) -> Any:
        self.has_shared_memory = True
        return int, ()

    def reducer_override(self, value: Any) -> Any:
        kind = type(value)
        with contextlib.suppress(Exception):
            if kind.__module__ in _SHARING_MODULES or (hasattr(kind, "_b_base_") and hasattr(value, "_wrapper")):
                self.has_shared_memory = True
            elif (
                (reduced := super().reducer_override(value)) is not NotImplemented
                or issubclass(kind, type | types.FunctionType)
                or type(reduced := self.dispatch_table[kind](value) if kind in self.dispatch_table else value.__reduce_ex__(5)) is tuple
            ):
                return reduced
        return int, ()
