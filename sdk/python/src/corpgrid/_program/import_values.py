"""Compares the values that a worker's import of one of the user's modules gave with those of the client's import."""

import ast
import os
import re
import sys
import types
import warnings
from collections.abc import Collection, Iterator, Mapping

from .._environment.own_code import main_sources
from .._pickler import names_in
from .._worker.module_values import is_singleton, namespace_of
from .._worker.portable_digest import PortableDigests
from .fingerprint import Fingerprint
from .imports import record_of, records


def differing_values(module: str, theirs: Mapping[str, bytes], variables: Collection[str]) -> list[str]:
    """The names of those that a call can read. `variables` are the environment variables that the workers get."""
    if (record := record_of(module)) is None:
        return []
    digests = PortableDigests(record.file)
    differing = [(key, value) for key, value in record.variables() if theirs.get(".".join(key)) not in (None, digests.of((value,)))]
    # A value that the program has changed is sent.
    keys = {key[0]: None for key, value in differing if not record.is_changed(key, Fingerprint(value))}
    if not keys:
        return []
    values = namespace_of(record.module)
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        # The job's variables differ on purpose, and the client's have a warning of their own.
        configured = set(_assigned_from(ast.parse(record.source), {*variables, *os.environ}))
        read = _read_names()
    return [f"{module}.{name}" for name in keys if name not in configured and (read is None or name in read or callable(values[name]))]


def has_cached_other(function: str, digest: bytes) -> bool:
    module, _, name = function.rpartition(".")
    own = namespace_of(sys.modules.get(module)).get(name)
    if own is None or not is_singleton(own) or not own.cache_info().currsize:
        return False
    return PortableDigests(own.__wrapped__.__code__.co_filename).of((own(),)) != digest


def _assigned_from(tree: ast.Module, variables: set[str]) -> Iterator[str]:
    for node in ast.walk(tree):
        parts = list(ast.walk(node)) if isinstance(node, ast.Assign | ast.AnnAssign) else []
        if any(isinstance(each, ast.Constant) and each.value in variables for each in parts):
            yield from (each.id for each in parts if isinstance(each, ast.Name) and isinstance(each.ctx, ast.Store))


def _read_names() -> set[str] | None:
    """The names that the script or a function may read of a module. None in a notebook, whose later cells may read any."""
    if "__file__" not in namespace_of(sys.modules.get("__main__")):
        return None
    read: set[str] = set()
    for source in main_sources():
        tree = ast.parse(source)
        # What the script imports at its top is pickled with it.
        imported = [
            each.name for top in tree.body if not isinstance(top, ast.ImportFrom) for each in ast.walk(top) if isinstance(each, ast.alias)
        ]
        read.update(imported, re.findall(r"""(?<=[."'])\w+""", source))
    for record in list(records.values()):
        code = compile(record.source, record.file, "exec", dont_inherit=True)
        read.update(*(names_in(each)[0] for each in code.co_consts if type(each) is types.CodeType))
    return read
