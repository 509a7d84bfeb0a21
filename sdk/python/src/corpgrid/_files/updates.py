"""Keeps the files of a single worker equal to the client's, so that a changed file does not cost that worker its state."""

import os
import stat
from collections.abc import Set
from pathlib import Path

from .._connection import Connection
from .._file_set import upload_file_set
from .._pickling import Reference
from .._program.secrets import has_secret_content
from .._worker.messages import Update
from .inputs import MAX_STAND_IN_BYTES, Inputs
from .links import Links, is_dangling


def _may_send(inputs: Inputs, file: Path, size: int) -> bool:
    """A file that the program has not named may hold a secret by now."""
    return file not in inputs.origin.stand_ins and inputs.charge(file, size) and not has_secret_content(file)


def upload_updates(
    connection: Connection, inputs: Inputs, changed: Set[Path], edited: Set[Path], named: Set[Path], removed: Set[Path], undone: Set[Path]
) -> tuple[list[Update], list[Reference]]:
    """A file that is not `named` may become a stand-in. The worker first loses the `removed` paths."""
    updates = [Update(Path(os.path.relpath(path, inputs.origin.project)).as_posix(), is_undo=path in undone) for path in sorted(removed)]
    contents: dict[str, Path] = {}
    project, links, targets = inputs.origin.project, Links(inputs.origin.project), {target for _, target in inputs.sent.links.values()}
    inputs.sent.forget_links(changed)
    dangling = {path for path in changed if is_dangling(path) or (path in inputs.dangling and path.is_symlink())}
    for link in dangling:
        links.add_unfollowed(link)
    # The worker has no place for a new target outside the project, so such a link becomes a copy.
    real = {path: links.follow(path) if path.exists() else path for path in changed - dangling}
    real = {path: each if project in each.parents or targets & {each, *each.parents} else path for path, each in real.items()}
    named, edited, undone = ({*paths, *(real[path] for path in paths & real.keys())} for paths in (named, edited, undone))
    for path in sorted({*real.values()}):
        name = Path(os.path.relpath(path, project)).as_posix()
        if not path.exists():
            updates.append(Update(name, is_undo=path in undone))
            continue
        status = path.stat()
        is_sent = path.is_file() and (path in named or _may_send(inputs, path, status.st_size))
        content = f"update-{len(contents)}" if is_sent else None
        size = min(status.st_size, MAX_STAND_IN_BYTES)
        updates.append(Update(name, status.st_mode, size, status.st_mtime_ns, content, path in edited, path in undone))
        if content:
            contents[content] = path
        if content or path.is_dir():
            inputs.sent.update(path.parents, [path])
        else:
            inputs.sent.discard(path)
    for link, (text, target) in links.found.items():
        if link not in real.values() and inputs.sent.links.get(link) != (text, target):
            inputs.sent.forget_links([link])
            inputs.sent.links[link] = text, target
            inputs.sent.add(link)
            updates.append(Update(link.relative_to(project).as_posix(), stat.S_IFLNK, link=(text, os.path.relpath(target, project))))
    # A call misses these unless it finds their targets.
    inputs.sent.difference_update([link for link in dangling if link.exists() and links.follow(link) not in inputs.sent])
    return updates, [upload_file_set(connection, contents)] if contents else []
