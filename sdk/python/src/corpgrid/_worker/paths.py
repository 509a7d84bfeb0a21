"""Translates absolute paths between the client's folders and their copies on the worker."""

import os
import pathlib
from collections.abc import Callable
from typing import Any

from .._errors import ResultError
from .module_values import FrozenDict
from .scan import scan

roots: list[tuple[str, str]] = []
"""Folders or files of the client, each with its place here."""
translates = False
"""Until the worker has files of the client, a path in an argument may be only data, and stays as it is."""
_is_used = False


def _to_worker(text: str) -> str:
    global _is_used
    for client, worker in roots:
        separator = "/" if client.startswith("/") else "\\"
        if text.startswith(client) and text[len(client) : len(client) + 1] in ("", "/", separator):
            _is_used = True
            return worker + text[len(client) :].replace(separator, os.sep)
    return text


def client_path(text: str) -> str:
    for client, worker in roots:
        if text.startswith(worker) and text[len(worker) : len(worker) + 1] in ("", "/", os.sep):
            return client + text[len(worker) :].replace(os.sep, "/").replace("/", "/" if client.startswith("/") else "\\")
    return text


def _to_client(text: str) -> str:
    """A text that the client has sent may also look like a path of the worker."""
    moved = client_path(text)
    return moved if moved is text or _is_used or os.path.lexists(text) else text


def local_path(text: str) -> pathlib.Path:
    """Unpickles a `Path` of the client."""
    return pathlib.Path(to_worker(text))


def translated(value: Any, translate: Callable[[str], Any], depth: int = 5) -> Any:
    """The same object if it holds no such path."""
    kind = type(value)
    if kind is str:
        return translate(value)
    if kind in (pathlib.PosixPath, pathlib.WindowsPath) and translate in (_to_client, _result_to_worker):
        return pathlib.Path(translate(str(value)))
    if depth == 0 or kind not in (list, tuple, dict, FrozenDict, set, frozenset):
        return value
    is_mapping = kind in (dict, FrozenDict)
    items = [each for pair in value.items() for each in pair] if is_mapping else value
    new = [translated(item, translate, depth - 1) for item in items]
    if all(one is other for one, other in zip(items, new, strict=True)):
        return value
    return kind(zip(new[::2], new[1::2], strict=True) if is_mapping else new)


def _result_to_worker(text: str) -> str:
    return _to_worker(text)


def has_worker_path(payload: bytes | bytearray) -> bool:
    return any(os.fsencode(worker) in payload for _, worker in roots)


def check_result(payload: bytes | bytearray) -> None:
    """Raises for a path of the worker that `to_client` has not reached, as in an object or in the middle of a text."""
    for client, worker in roots:
        for path, _ in scan(worker) if worker not in client and os.fsencode(worker + os.sep) in payload else ():
            if not path.endswith((".py", os.sep)) and os.fsencode(path) in payload:
                message = f"The result contains the worker's path {path} inside an object or a text, where it cannot be translated."
                raise ResultError("RESULT_NOT_DATA", message, fix="Pass and return relative paths.")


def to_worker(value: Any) -> Any:
    return translated(value, _to_worker) if translates else value


def result_to_worker(value: Any) -> Any:
    """For a decoded result, whose `Path` objects are still those of the client."""
    return translated(value, _result_to_worker) if translates else value


def to_client(value: Any) -> Any:
    return translated(value, _to_client)
