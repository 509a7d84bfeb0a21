"""Translates absolute paths between the client's folders and their copies on the worker, unless the sandbox mounts these there."""

import operator
import os
import pathlib
import sys
from collections.abc import Callable
from typing import Any

from .._errors import ResultError
from .module_values import ATOMS, FrozenDict, is_user_class
from .scan import scan

roots: list[tuple[str, str]] = []
"""Folders or files of the client, each with its place here."""
mounts: dict[str, str] = {}
"""The places that the sandbox shows at the client's paths, with these."""
translates = False
"""Until the worker has files of the client, a path in an argument may be only data, and stays as it is."""
temporary: str | None = None
"""The sandbox's folder for `tempfile`, which is a hidden one of its home."""
_SCRATCH_FIX = 'Return the content, or write it below the working directory, as with tempfile\'s dir=".".'


def visible(path: str) -> str:
    """The path by which the program knows a place."""
    return next((target + path[len(place) :] for place, target in mounts.items() if f"{path}/".startswith(f"{place}/")), path)


def in_mirror(text: str) -> str:
    for client, worker in roots:
        separator = "/" if client.startswith("/") else "\\"
        if text.startswith(client) and text[len(client) : len(client) + 1] in ("", "/", separator):
            placed = visible(worker + text[len(client) :].replace(separator, os.sep))
            return text if placed == text else placed
    return text


def client_path(text: str) -> str:
    for client, worker in roots:
        if text.startswith(worker) and text[len(worker) : len(worker) + 1] in ("", "/", os.sep):
            return client + text[len(worker) :].replace(os.sep, "/").replace("/", "/" if client.startswith("/") else "\\")
    return text


def client_text(data: bytes) -> bytes:
    """With the client's paths in place of the worker's. No other text looks like these, because they have the name of the mirror."""
    for client, worker in roots:
        data = data.replace(os.fsencode(worker), os.fsencode(client))
    return data


def _to_client(text: str) -> str:
    text = client_path(text)
    for client, worker in roots:
        text = text.replace(worker, client)
    return text


def local_path(text: str) -> pathlib.Path:
    """Unpickles a `Path` of the client."""
    return pathlib.Path(to_worker(text))


def _is_plain(kind: Any) -> bool:
    """Whether its instances consist of their `__dict__`."""
    if kind.__name__ in ("Namespace", "SimpleNamespace"):
        return kind.__module__ in ("argparse", "types")
    return kind.__new__ is object.__new__ and is_user_class(kind) and not hasattr(kind, "__slots__")


def translated(value: Any, translate: Callable[[str], Any], depth: int = 5) -> Any:
    """The same object if it holds no such path."""
    kind: Any = type(value)
    if kind is str:
        return translate(value)
    if kind in (pathlib.PosixPath, pathlib.WindowsPath) and translate in (_to_client, _result_to_worker):
        return pathlib.Path(translate(str(value)))
    if depth and kind not in ATOMS and _is_plain(kind):
        if (attributes := translated(vars(value), translate, depth)) is not vars(value):
            value = kind.__new__(kind)
            vars(value).update(attributes)
        return value
    if depth == 0 or kind not in (list, tuple, dict, FrozenDict, set, frozenset) or not value:
        return value
    is_mapping = kind in (dict, FrozenDict)
    items = [each for pair in value.items() for each in pair] if is_mapping else value
    new = [translated(item, translate, depth - 1) for item in items]
    if all(map(operator.is_, items, new)):
        return value
    return kind(zip(new[::2], new[1::2], strict=True) if is_mapping else new)


def _result_to_worker(text: str) -> str:
    return in_mirror(text)


def has_worker_path(payload: bytes | bytearray) -> bool:
    if b"/" not in payload and b"\\" not in payload:
        return False
    starts = [worker for _, worker in roots] + ([f"{os.path.dirname(temporary)}/."] if temporary else [])
    return any(os.fsencode(start) in payload for start in starts)


def _scratch() -> list[str]:
    """The entries of the temporary folder, and the other hidden ones of the home, such as `.cache`. They end with the worker."""
    if not temporary:
        return []
    home, others = os.path.dirname(temporary), (temporary, sys.prefix, *(each for root in roots for each in root))
    hidden = (f"{home}/{name}" for name in os.listdir(home) if name[0] == ".")
    own = [path for path in hidden if not any(f"{each}/".startswith(f"{path}/") for each in others)]
    return [*own, *(f"{temporary}/{name}" for name in os.listdir(temporary))]


def check_result(payload: bytes | bytearray) -> None:
    """Raises for a path of the worker that `to_client` has not reached, as in a library's object, and for that of a temporary file."""
    for path in _scratch():
        if os.fsencode(path) in payload:
            message = f"The result names {path}, which is a temporary file, folder or cache of the worker, and does not arrive."
            raise ResultError("RESULT_NOT_DATA", message, fix=_SCRATCH_FIX)
    if found := worker_path_in(payload):
        message = f"The result contains the worker's path {found} inside an object, where it cannot be translated."
        raise ResultError("RESULT_NOT_DATA", message, fix="Pass and return relative paths.")


def worker_path_in(payload: bytes | bytearray) -> str | None:
    """That of an existing file. Pickles and tracebacks name source files without needing them."""
    for client, worker in roots:
        for path, _ in scan(worker) if worker not in client and os.fsencode(worker + os.sep) in payload else ():
            if not path.endswith((".py", os.sep)) and os.fsencode(path) in payload:
                return path
    return None


def to_worker(value: Any) -> Any:
    return translated(value, in_mirror) if translates else value


def result_to_worker(value: Any) -> Any:
    """For a decoded result, whose `Path` objects are still those of the client."""
    return translated(value, _result_to_worker) if translates else value


def to_client(value: Any) -> Any:
    return translated(value, _to_client)
