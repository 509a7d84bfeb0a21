"""Keeps the files of a single worker equal to the client's, so that a changed file does not cost that worker its state."""

import contextlib
import functools
import os
import sys
import weakref
from collections.abc import Collection
from pathlib import Path
from typing import Any

from .._connection import Connection
from .._file_set import upload_file_set
from .._pickling import Reference
from .._program.secrets import has_secret_content
from .._worker.messages import Update
from .inputs import MAX_STAND_IN_BYTES, Inputs
from .project import is_of_tool


@functools.cache
def _watchers() -> list[weakref.ref[set[Path]]]:
    """One hook serves all executors, because none can be removed."""
    watchers: list[weakref.ref[set[Path]]] = []

    def note(event: str, args: tuple[Any, ...]) -> None:
        if event in ("os.remove", "shutil.rmtree") and args[1:] in ((), (None,), (-1,)):
            with contextlib.suppress(OSError, TypeError):
                path = Path(os.path.abspath(os.fsdecode(args[0])))
                for watcher in [] if is_of_tool(path.name) or (event == "os.remove" and path.is_dir()) else [*watchers]:
                    if (removed := watcher()) is not None:
                        removed.add(path)

    sys.addaudithook(note)
    return watchers


def watch_removals() -> set[Path]:
    """The set gets each path that this process tries to remove from now on."""
    removed: set[Path] = set()
    _watchers().append(weakref.ref(removed, _watchers().remove))
    return removed


def upload_updates(
    connection: Connection,
    inputs: Inputs,
    removed: Collection[Path],
    changed: Collection[Path],
    edited: Collection[Path],
    named: Collection[Path],
) -> tuple[list[Update], list[Reference]]:
    """A file that is not `named` is a stand-in, or may hold a secret by now. The `removed` paths go first, and may exist again."""
    updates = [Update(path.relative_to(inputs.origin.project).as_posix()) for path in sorted(removed)]
    contents: dict[str, Path] = {}
    for path in sorted(changed):
        name = Path(os.path.relpath(path, inputs.origin.project)).as_posix()
        if not path.exists():
            updates.append(Update(name))
            continue
        status = path.stat()
        is_sent = path.is_file() and (path in named or not (path in inputs.origin.stand_ins or has_secret_content(path)))
        content = f"update-{len(contents)}" if is_sent else None
        updates.append(Update(name, status.st_mode, min(status.st_size, MAX_STAND_IN_BYTES), status.st_mtime_ns, content, path in edited))
        if content:
            contents[content] = path
        if content or path.is_dir():
            inputs.sent.update(path.parents, [path])
        else:
            inputs.sent.discard(path)
    return updates, [upload_file_set(connection, contents)] if contents else []
