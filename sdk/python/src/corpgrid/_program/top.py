"""The script above its `__main__` guard, which workers run too, and the program's state when it reaches that guard (decision 0072)."""

import ast
import contextlib
import copy
import importlib.util
import os
import re
import sys
import threading
import time
import types
import warnings
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from .._worker.language import is_lazy
from .._worker.libraries import read_libraries
from .._worker.messages import TopSource
from .._worker.module_values import ATOMS, is_generator, is_user_class, is_user_file, namespace_of
from .._worker.sources import sources_of, statements_in
from .fingerprint import Fingerprint
from .imports import Imported, records
from .secrets import is_secret_source

INHERITED = dict(os.environ)
"""At `import corpgrid`. A variable that the program sets later does not describe this machine, whatever its name is."""
STARTED_AT = time.time_ns() - 2 * 10**9
"""Likewise. The clock of file times is coarser."""
STREAMS_AT_IMPORT = {"stdout": sys.stdout, "stderr": sys.stderr}
_top: "Top | None" = None
_take_late: Callable[[], None] | None = None
"""For a guard that could not be observed."""
_is_excluded = False
_MAX_COPY = 16 * 2**20
_DEVICE = re.compile(r"(cpu|cuda|gpu|mps|xpu)(:\d+)?")


class Top:
    def __init__(self, script: Imported, source: TopSource, code: types.CodeType, later: set[str] | None, folder: Path) -> None:
        """`later` are the names that the script assigns below the guard, if the program has passed it before it imported the client."""
        self.source = source
        self.folder = folder
        """In which the script has started."""
        self._unshared = _unshared_in(vars(script.module))
        self.script = script.take_baseline()
        self.libraries = read_libraries() if later is None else {}
        self._is_exact = later is None
        self.streams = {name: getattr(sys, name) for name in STREAMS_AT_IMPORT if self._has_replaced(name)}
        """Those of `sys` that the top has replaced, as by a tee. Workers have their own."""
        self._modules = {record: copy.copy(record).take_baseline() for record in list(records.values()) if later is None}
        for record in (script, *self._modules.values()):
            record.is_exact = True
        values = {name: value for name, value in vars(script.module).items() if not name.startswith("__")}
        if later is not None:
            own = compile(source.text, source.file, "exec", dont_inherit=True).co_names
            values = {name: value for name, value in values.items() if name in own and name not in later}
            script.baseline = {key: each for key, each in script.baseline.items() if key[0] in values}
        self.ids = {name: 0 if is_lazy(value) else id(value) for name, value in values.items()}
        """Zero for a lazy import, whose first use assigns the name."""
        self._numbers = [value for value in values.values() if type(value) in ATOMS and sys.getsizeof(value) < 2**10]
        """While they exist, no later value has one of their ids."""
        # Pickling a library's object can be slow, so only those count that a function names.
        named = {name for each in _functions_in(code) for name in each.co_names} if later is None else ()
        self._deep = {name: Fingerprint(values[name], is_deep=True) for name in values.keys() & named}
        data = {name for name, value in values.items() if not issubclass(type(value), types.ModuleType | types.FunctionType | type)}
        self.indirect = sorted(data & _named_by_callbacks(source))
        """The variables that code may read although no call names it, because a library or an object has that code."""
        self.sendable: dict[str, bool] = {}
        """For `is_data`, what the pickles have shown."""

    def _has_replaced(self, name: str) -> bool:
        """An IDE may have done so before the script started."""
        stream = getattr(sys, name)
        is_seen = self._is_exact and (stream is not STREAMS_AT_IMPORT[name] or is_user_class(type(stream)))
        is_assigned = any(name in _attributes_assigned_by(each) for each in statements_in(self.source.text))
        return stream is not getattr(sys, f"__{name}__") and (is_seen or is_assigned)

    def is_data(self, name: str, value: object) -> bool:
        """Whether workers take the client's value of an unchanged global, because their run of the top may give another, as a clock does.

        They keep their own devices and generators, what they import from the user's modules, and large objects of libraries.
        """
        known = self.script.baseline.get((name,))
        is_code = isinstance(value, type | types.ModuleType) or (callable(value) and hasattr(value, "__qualname__"))
        if not known or is_code or name.startswith("__") or not ((known.is_data and not callable(value)) or self._is_copyable(name)):
            return False
        is_imported = any(vars(record.module).get(name, self) is value for record in self._modules)
        return self.sendable.get(name, True) and not (is_imported or _is_device(value))

    def is_kept(self, name: str) -> bool:
        """Whether it holds an object of a library, and is either not sent, or is also referred to from elsewhere."""
        known, value = self.script.baseline.get((name,)), vars(self.script.module).get(name)
        is_object = known is not None and not known.is_data and not _is_device(value) and not is_generator(value)
        return is_object and not (self.sendable.get(name) and name in self._unshared)

    def _is_copyable(self, name: str) -> bool:
        """Whether it is a small object for the CPU."""
        if name not in self.sendable:
            namespace = vars(self.script.module)
            sources = sources_of(name, self.source.text, lambda each: not issubclass(type(namespace.get(each)), types.ModuleType))
            has_device = any(_is_device(each[1:] if each[0] == "'" else namespace.get(each)) for each in sources)
            if has_device or is_generator(namespace[name]):
                return False
            return (self._deep.get(name) or Fingerprint(namespace[name], is_deep=True)).size < _MAX_COPY
        return self.sendable[name]

    def decides_device(self, name: str) -> bool:
        """As `USE_CUDA` does, which must then be the worker's too."""
        devices = [each for each, value in list(vars(self.script.module).items()) if _is_device(value)]
        return any(name in sources_of(each, self.source.text, lambda _: False) for each in devices)

    def is_bound_to_client(self, name: str) -> bool:
        """Whether the top computes it from a secret, which may no longer look like one, or from the addresses of objects."""
        namespace = vars(self.script.module)
        sources = sources_of(name, self.source.text, lambda each: not issubclass(type(namespace.get(each)), types.ModuleType))
        return any(map(is_secret_source, sources)) or ("id" in sources and "id" not in namespace)

    def at_guard(self, record: Imported) -> Imported:
        """The record of a module, with the changes that the top has made."""
        return self._modules.get(record, record)

    def is_unchanged(self, name: str, value: object) -> bool:
        if name.startswith("__") or (issubclass(type(value), types.ModuleType) and self.ids.get(name) == id(value)):
            return True
        return (self._is_exact or callable(value)) and not self.has_changed(name, value)

    def has_changed(self, name: str, value: object) -> bool:
        """As far as the state at the guard is known."""
        if name in self._deep:
            return not self._deep[name].matches(Fingerprint(value, is_deep=True))
        return not self.seems_unchanged(name, value)

    def seems_unchanged(self, name: str, value: object) -> bool:
        """Apart from the inside of libraries' objects."""
        return not self.script.is_changed((name,), Fingerprint(value))


def _unshared_in(namespace: dict[str, Any]) -> set[str]:
    """The globals whose objects have no other reference, apart from those in their own attributes, as the views of a graph have."""
    probe = {"": object()}
    found = set()
    for name in [each for each in namespace if type(namespace[each]) not in ATOMS]:
        others = sys.getrefcount(namespace[name]) - sys.getrefcount(probe[""])
        if others and not issubclass(type(namespace[name]), type | types.FunctionType | types.ModuleType):
            parts = [namespace_of(each) for each in list(namespace_of(namespace[name]).values())]
            others -= sum(each is namespace[name] for part in parts for each in list(part.values()))
        found.update([name] * (others == 0))
    return found


def _is_device(value: object) -> bool:
    return bool(_DEVICE.fullmatch(value)) if type(value) is str else type(value).__name__.lower() == "device"


def _functions_in(code: types.CodeType) -> Iterator[types.CodeType]:
    for each in code.co_consts:
        if type(each) is types.CodeType:
            yield each
            yield from _functions_in(each)


def _named_by_callbacks(source: TopSource) -> set[str]:
    """The names in classes, lambdas, and functions that the top decorates or mentions, and in the functions that these name."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        body = ast.parse(source.text).body
        codes = [each for each in compile(source.text, source.file, "exec", dont_inherit=True).co_consts if type(each) is types.CodeType]
    plain = {node: node.name for node in body if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and not node.decorator_list}
    mentioned = {node.id for each in body if each not in plain for node in ast.walk(each) if isinstance(node, ast.Name)}
    private, names = set(plain.values()) - mentioned, set[str]()
    while reached := [each for each in codes if each.co_name not in private or each.co_name in names]:
        codes = [each for each in codes if each not in reached]
        names.update(name for code in reached for each in (code, *_functions_in(code)) for name in each.co_names)
    return names


def _is_guard(statement: ast.stmt) -> bool:
    tests = [] if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef) else ast.walk(statement)
    return any(isinstance(node, ast.Compare) and "__name__" in ast.unparse(node) and "'__main__'" in ast.unparse(node) for node in tests)


def _text_of_top(text: str, rest: list[ast.stmt]) -> str:
    """`rest` starts with the first guard. Both pools run the code between guards, unless it needs what one of them has assigned."""
    lines, guarded, end = text.split("\n"), set[str](), rest[0].lineno - 1
    flags = {name for each in rest if isinstance(each, ast.Assign) and _is_guard(each) for name in _assigned_by(each)}
    guards = [each for each in rest if _is_guard(each) or (isinstance(each, ast.If) and ast.unparse(each.test) in flags)]
    for statement in rest[: rest.index(guards[-1])]:
        first, last = statement.lineno - 1, statement.end_lineno or 0
        if statement in guards:
            guarded.update(_assigned_by(statement))
            lines[first:last] = [""] * (last - first)
        elif guarded.isdisjoint(node.id for node in ast.walk(statement) if isinstance(node, ast.Name)):
            end = last
        else:
            break
    return "".join(f"{each}\n" for each in lines[:end])


def _when_reached(frame: types.FrameType, line: int, action: Callable[[], None]) -> bool:
    """Calls `action` before the frame runs this line or a later one. Returns False if a debugger prevents that."""
    if sys.version_info >= (3, 12):
        monitoring = sys.monitoring
        if (tool := next((each for each in (4, 3) if monitoring.get_tool(each) is None), None)) is None:
            return False

        def on_line(code: types.CodeType, number: int) -> object:
            if number >= line:
                monitoring.set_local_events(tool, code, 0)
                monitoring.free_tool_id(tool)
                action()
            return monitoring.DISABLE

        monitoring.use_tool_id(tool, "corpgrid")
        monitoring.register_callback(tool, monitoring.events.LINE, on_line)
        monitoring.set_local_events(tool, frame.f_code, monitoring.events.LINE)
        return True

    def untraced(*_: object) -> None:
        return None

    def trace(*_: object) -> Any:
        if frame.f_lineno < line:
            return trace
        frame.f_trace = None
        if sys.gettrace() is untraced:
            sys.settrace(None)
        return action()

    if sys.gettrace() is not None:
        return False
    frame.f_trace = trace
    sys.settrace(untraced)
    return True


def watch() -> None:
    """Finds the first guard of the running script."""
    global _take_late
    main = sys.modules.get("__main__")
    frame = _frame_of(main)
    if frame is None or not is_user_file(getattr(main, "__file__", None)):
        return
    with contextlib.suppress(OSError, SyntaxError, ValueError), warnings.catch_warnings():
        warnings.simplefilter("ignore")
        script, code = Imported("__main__", main, is_exact=True), frame.f_code
        if b"__main__" not in script.source:
            return
        text = importlib.util.decode_source(script.source)
        body = ast.parse(text).body
        if (guard := next(filter(_is_guard, body), None)) is None or guard.col_offset:
            return
        line = guard.lineno
        source = TopSource(_text_of_top(text, body[body.index(guard) :]), code.co_filename, frame.f_globals["__package__"])
        # Python has made the script's path absolute, so it still has the first working directory.
        first = code.co_filename.removesuffix(os.sep + sys.argv[0])
        folder = Path(first if first != code.co_filename and "chdir" in text and os.path.isdir(first) else os.getcwd())
        later = {name for statement in body[body.index(guard) :] for name in _assigned_by(statement)}

        def take(assigned: set[str] | None) -> None:
            global _top
            with contextlib.suppress(Exception):  # It runs inside the program, which must not fail because of it.
                _top = Top(script, source, code, assigned, folder)

        def take_late() -> None:
            if (running := _frame_of(main)) is None or running.f_lineno >= line:
                take(later)

        if frame.f_lineno >= line or not _when_reached(frame, line, lambda: take(None)):
            take_late()
        _take_late = take_late


def _assigned_by(node: ast.AST) -> Iterator[str]:
    for each in ast.walk(node):
        if isinstance(each, ast.Name) and not isinstance(each.ctx, ast.Load):
            yield each.id
        elif isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef | ast.alias):
            yield getattr(each, "asname", None) or each.name.partition(".")[0]


def _attributes_assigned_by(statement: ast.stmt) -> set[str]:
    nodes = [] if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef) else ast.walk(statement)
    return {each.attr for each in nodes if isinstance(each, ast.Attribute) and isinstance(each.ctx, ast.Store)}


def _frame_of(module: object) -> types.FrameType | None:
    frame = sys._current_frames().get(threading.main_thread().ident or 0)
    while frame is not None and not (frame.f_code.co_name == "<module>" and frame.f_globals is getattr(module, "__dict__", None)):
        frame = frame.f_back
    return frame


def current_top(run_main: bool, for_calls: bool = True) -> Top | None:
    """None if the script has no guard, or has submitted calls above it, which a worker could not repeat."""
    global _is_excluded
    if not run_main:
        return None
    if _top is None and _take_late is not None:
        _take_late()
    _is_excluded |= for_calls and _top is None
    return None if _is_excluded else _top
