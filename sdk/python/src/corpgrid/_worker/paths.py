"""Translates absolute paths between the client's folders and their copies on the worker. Without `files` or `outputs`, nothing changes."""

import os
import pathlib
from collections.abc import Callable
from typing import Any

from .module_values import FrozenDict

roots: list[tuple[str, str]] = []
"""Folders or files of the client, each with its place here."""
_is_used = False
_may_differ = False


def _to_worker(text: str) -> str:
    global _is_used
    for client, worker in roots:
        separator = "/" if client.startswith("/") else "\\"
        if text.startswith(client) and text[len(client) : len(client) + 1] in ("", "/", separator):
            _is_used = True
            return worker + text[len(client) :].replace(separator, os.sep)
    return text


def _to_client(text: str) -> str:
    for client, worker in roots:
        if text.startswith(worker) and text[len(worker) : len(worker) + 1] in ("", "/", os.sep):
            return client + text[len(worker) :].replace(os.sep, "/").replace("/", "/" if client.startswith("/") else "\\")
    return text


def local_path(text: str) -> pathlib.Path:
    """Unpickles a `Path` of the client."""
    return pathlib.Path(_to_worker(text))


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


def _text_to_worker(text: str) -> str:
    """A string may be data and not a path. One that already looks like a path of the worker would change on its way back."""
    global _may_differ
    moved = _to_worker(text)
    _may_differ = _may_differ or moved != text or _to_client(text) != text
    return moved


def _result_to_worker(text: str) -> str:
    return _to_worker(text)


def check_result(payload: bytes | bytearray) -> None:
    """Notes a path of the worker that `to_client` has not reached, as in an object or in the middle of a text."""
    global _may_differ
    for client, worker in roots:
        if (count := payload.count(os.fsencode(worker))) and count > client.count(worker) * payload.count(os.fsencode(client)):
            _may_differ = True


def take_may_differ() -> bool:
    """Whether the translation may have changed a result since the last time."""
    global _may_differ
    answer, _may_differ = _may_differ, False
    return answer


def to_worker(value: Any) -> Any:
    """For `__file__` and the variables of modules, which are expected to name the project's files."""
    return translated(value, _to_worker) if roots else value


def arguments_to_worker(value: Any) -> Any:
    return translated(value, _text_to_worker) if roots else value


def result_to_worker(value: Any) -> Any:
    """For a decoded result, whose `Path` objects are still those of the client."""
    return translated(value, _result_to_worker) if roots else value


def to_client(value: Any) -> Any:
    return translated(value, _to_client) if _is_used else value
