"""Compares the values that a worker's import of one of the user's modules gave with those of the client's import."""

from __future__ import annotations

import ast
import json
import pickle
import re
import sys
from collections.abc import Iterator, Mapping

from .._environment.own_code import main_sources
from .._worker.messages import ARGUMENTS_VARIABLE
from .._worker.module_values import namespace_of, portable_digest
from .fingerprint import Fingerprint
from .imports import Imported, record_of, records
from .secrets import holds_secret

_MAX_ARGUMENTS_CHARACTERS = 8192


def arguments_variable() -> dict[str, str]:
    """The environment variable with `sys.argv`, if the program may read that on a worker."""
    is_read = any("argv" in source for source in main_sources())
    is_read = is_read or any(not record.words.isdisjoint(("argv", "argparse")) for record in list(records.values()))
    text = json.dumps(sys.argv, default=str)
    parts = [part for each in json.loads(text) for part in str(each).lstrip("-").split("=", 1)]
    is_sent = is_read and len(text) <= _MAX_ARGUMENTS_CHARACTERS and not holds_secret("argv", pickle.dumps(parts))
    return {ARGUMENTS_VARIABLE: text} if is_sent else {}


def differing_values(module: str, digests: Mapping[str, bytes]) -> list[str]:
    """The names of those that a call can read. A value that the program has changed since is sent, so it cannot differ."""
    if (record := record_of(module)) is None:
        return []
    differing = [
        key
        for key, value in record.variables()
        if (digest := digests.get(".".join(key))) and digest != portable_digest(value) and not record.is_changed(key, Fingerprint(value))
    ]
    if not differing:
        return []
    # Environment variables have a warning of their own, and those of the job differ on purpose.
    configured = set(_assigned_from_environment(record))
    is_script = "__file__" in namespace_of(sys.modules.get("__main__"))
    read = {word for source in main_sources() for word in re.findall(r"""(?<=[."'])\w+""", source)}
    read.update(name for each in list(records.values()) for name in _names_in_functions(each))
    return [
        ".".join((module, *key)) for key in differing if key[-1] not in configured and (len(key) > 1 or key[0] in read or not is_script)
    ]


def _assigned_from_environment(record: Imported) -> Iterator[str]:
    for node in ast.walk(ast.parse(record.source)):
        if isinstance(node, ast.Assign | ast.AnnAssign) and re.search(r"\b(?:environ|getenv)\b", ast.unparse(node)):
            yield from (each.id for each in ast.walk(node) if isinstance(each, ast.Name) and isinstance(each.ctx, ast.Store))


def _names_in_functions(record: Imported) -> Iterator[str]:
    for node in ast.walk(ast.parse(record.source)):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda):
            yield from re.findall(r"\w+", ast.unparse(node))
