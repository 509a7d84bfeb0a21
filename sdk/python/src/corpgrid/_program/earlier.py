"""Corrects the record of a module that has changed in a way that the import hook could not see."""

import ast
import contextlib
import inspect
import os
import re
import sys
import types
import warnings
from collections import Counter
from collections.abc import Iterator
from typing import Any

from .._environment.own_code import main_sources
from .._worker.module_values import Key, namespace_of
from .fingerprint import Fingerprint
from .imports import Imported, is_plainly_loaded


def autoreloader() -> Any:
    """IPython's, if `%autoreload` is loaded."""
    if "IPython.extensions.autoreload" not in sys.modules or (shell := sys.modules["IPython"].get_ipython()) is None:
        return None
    return getattr(shell.magics_manager.registry.get("AutoreloadMagics"), "_reloader", None)


def catch_up(record: Imported) -> bool:
    """Returns False if the source of the loaded code is lost."""
    reloader = autoreloader()
    reloaded = reloader.modules_mtimes.get(record.name, 0) if reloader else 0
    if reloaded > record.modified and reloader.failed.get(namespace_of(record.module)["__file__"]) != reloaded:
        # If only functions were edited, IPython patches them without an import.
        if os.stat(record.file).st_mtime != reloaded:
            return False
        record.read_source()
        record.baseline.update(
            (key, Fingerprint(value))
            for key, value in record.variables()
            if _is_function(namespace_of(record.module)[key[0]]) or _is_function(value)
        )
        return True
    if record.is_checked:
        return True
    with contextlib.suppress(SyntaxError, ValueError), warnings.catch_warnings():
        warnings.simplefilter("ignore")
        tree = ast.parse(record.source)
        for key in [] if record.is_exact else list(_changed_variables(record, tree)):
            record.baseline.pop(key, None)
        is_patched = reloaded > 0 and not record.is_exact
        record.is_checked = is_patched or not is_plainly_loaded(record) or not any(_edited_functions(record, tree))
    return record.is_checked


def _is_function(value: object) -> bool:
    return type(value) in (types.FunctionType, staticmethod, classmethod, property)


def _edited_functions(record: Imported, tree: ast.Module) -> Iterator[Key]:
    codes = [compile(tree, record.file, "exec", dont_inherit=True)]
    for code in codes:
        codes += [each for each in code.co_consts if type(each) is types.CodeType]
    names = {code.co_name for code in codes}
    for key, value in record.variables():
        loaded = getattr(inspect.unwrap(value), "__code__", None) if _is_function(value) else None
        if loaded and loaded.co_filename == namespace_of(record.module)["__file__"] and loaded.co_name in names and loaded not in codes:
            yield key


def _changed_variables(record: Imported, tree: ast.Module) -> Iterator[Key]:
    """Those that differ from the literal in the source, and those that the script assigns."""
    literals = dict(_literals(tree.body, ()))
    main = namespace_of(sys.modules.get("__main__"))
    aliases = "|".join(map(re.escape, [record.name, *(name for name, value in list(main.items()) if value is record.module)]))
    change = r"(?:\[.*\]|\.\w+)*(?:\s*[-+*/|]?=(?!=)|\.(?:update|append|extend|add)\()"
    assigned = {name for source in main_sources() for name in re.findall(rf"\b(?:{aliases})\.(\w+(?:\.\w+)?){change}", source)}
    for key, value in record.variables():
        if key in literals:
            if type(value) is not type(literals[key]) or repr(value) != repr(literals[key]):
                yield key
        elif ".".join(key) in assigned or (not isinstance(value, type) and any(name.startswith(f"{key[-1]}.") for name in assigned)):
            yield key


def _literals(body: list[ast.stmt], owner: Key) -> Iterator[tuple[Key, object]]:
    """Without those that the import goes on to change, perhaps in another way on another machine."""
    statements = [node for node in body if not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef)]
    names = [node for statement in statements for node in ast.walk(statement) if isinstance(node, ast.Name | ast.alias)]
    uses = Counter(node.id for node in names if isinstance(node, ast.Name))
    stores = Counter(node.asname or node.name if isinstance(node, ast.alias) else node.id for node in names if not _is_read(node))
    for node in body:
        if isinstance(node, ast.ClassDef) and not owner:
            yield from _literals(node.body, (node.name,))
        elif isinstance(node, ast.Assign | ast.AnnAssign) and node.value is not None:
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            with contextlib.suppress(ValueError, TypeError):
                value = ast.literal_eval(node.value)
                if isinstance(target, ast.Name) and (uses if isinstance(value, dict | list | set) else stores)[target.id] == 1:
                    yield (*owner, target.id), value


def _is_read(node: ast.AST) -> bool:
    return isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load)
