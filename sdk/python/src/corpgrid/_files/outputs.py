"""Writes the files that calls have sent back. The device chose their names and contents, so each is checked here."""

import contextlib
import fnmatch
import hashlib
import json
import os
import re
import shutil
import sys
import threading
import uuid
from collections.abc import Mapping
from pathlib import Path, PurePosixPath
from typing import Any

from .._connection import Connection
from .._console import printable
from .._decode import decode, malformed
from .._errors import FileWarning, OutputError, warn
from .._options import Options
from .._worker.files import MAX_SEARCHES, digest_of
from .._worker.patterns import literal_start, matches
from .._worker.rename import replace
from .._worker.searches import count_matches
from .local_disk import LocalDisk
from .names import StoredNames

_BAD_NAME = re.compile(r"\.{0,2}|.*[\x00-\x1f\x7f-\x9f\\\u200c-\u200f\u202a-\u202e\u2066-\u206f\ufeff\ud800-\udfff].*", re.S)
"""macOS ignores some of these characters, so a name with them could be that of a hidden or importable file."""
_SHORT_NAME = re.compile(r".*~\d.*")
"""On Windows, such a name can be the alias of another file."""
_LOADED = re.compile(
    r"\..*|__pycache__|pyvenv\.cfg|matplotlibrc"
    r"|.*\.(py[cdowiz]?|ipy|pth|so(\.\d+)*|dylib|dll|egg(-\w+)?|dist-info|exe|com|bat|cmd|vb[se]|ws[fh]|lnk|scf)",
    re.I,
)
"""Hidden names, and what Python would import or Windows would start from the working directory."""
_MAX_WARNINGS = 10
PRIVATE_FIX = 'Such a file may hold secrets. If the call needs one, use Executor(job={"secrets": [...]}).'


class Outputs:
    def __init__(self, connection: Connection, options: Options) -> None:
        self._connection = connection
        self._cwd = options.cwd
        self._patterns = options.outputs
        self._lock = threading.Lock()
        self.written: dict[Path, bytes] = {}
        """The hash of each file that a call has delivered."""
        self._warned: set[str] = set()
        self.searched: set[Path] = set()
        """The folders in which the Python code of calls has searched."""
        self._reported: set[Path] = set()
        self._reported_patterns: set[str] = set()
        self._disk = LocalDisk(options.cwd)
        self._stored = StoredNames().path_of

    def deliver(self, payload: bytes, result: Mapping[str, Any], raised: BaseException | None) -> BaseException | None:
        """Takes the payload of an `Outcome.FILES` in a shard's result, and returns the call's exception, which is its own if it raised."""
        try:
            self._receive(payload, result)
        except Exception as error:  # Also a warning that the program has made an error.
            if raised is None:
                return error.with_traceback(None)
            with contextlib.suppress(Warning):
                warn(str(error), FileWarning)
        return raised

    def is_first_report(self, path: Path) -> bool:
        """Notes a missed path, and returns whether no earlier message covers it."""
        is_new = self._reported.isdisjoint((path, *path.parents)) and not any(map(path.match, self._reported_patterns))
        self._reported.add(path)
        return is_new

    def _is_trusted(self, device: str | None) -> bool:
        devices = self._connection.retrying(lambda: self._connection.request("GET", "/api/devices"))
        return any(each["id"] == device and each["trusted"] for each in devices)

    def _receive(self, payload: bytes, result: Mapping[str, Any]) -> None:
        """If one file is refused, none is written."""
        parts = decode(payload)
        if type(parts) is not tuple or [type(part) for part in parts] != [dict, list, list, dict, list, bool]:
            raise malformed("its list of files is invalid")
        files, uncollected, searches, bases, updated, has_moved_paths = parts
        if {*map(type, [*files, *uncollected, *searches, *updated])} - {str} or {*map(type, files.values())} - {bytes}:
            raise malformed("its list of files is invalid")
        updated = set(updated)
        with self._lock:
            for name, data in files.items():
                try:
                    problem = self._problem(name, result.get("device")) or self._loss(name, data, bases.get(name), name in updated)
                except OSError as error:
                    problem = f"cannot be written: {error}", None
                if problem is not None:
                    raise _error(
                        f"The file {name[:300]!r} of a call on {result.get('deviceName') or 'a device'} {problem[0]}.", problem[1], files
                    )
            try:
                for name, data in files.items():
                    self._write(self._cwd / self._stored(name), data)
            except OSError as error:
                raise _error(f"A file of a call cannot be written: {error}", None, files) from None
        if renamed := [f"{name} as {self._stored(name)}" for name in files if self._stored(name) != name]:
            self._warn(renamed, f"this system cannot store the names of some outputs. It has {', '.join(renamed[:5])}.")
        self._warn_uncollected([printable(name[:300]) for name in uncollected[:20]])
        if len(searches) > MAX_SEARCHES:
            self._warn(
                ["/*"], f"over {MAX_SEARCHES} searches for files found nothing on a worker. Check that files= names all that calls need."
            )
        for pattern in searches[:MAX_SEARCHES]:
            with contextlib.suppress(OSError, ValueError):
                self._warn_search(*pattern[:1000].split("\0", 1))
        if has_moved_paths:
            text = (
                "your project has another absolute path on the workers, so a result that holds or uses the text of such a path may differ"
            )
            self._warn([""], f"{text}. Pass and return relative paths.")

    def _problem(self, name: str, device: str | None) -> tuple[str, str | None] | None:
        parts = name.split("/")
        is_bad = any(_BAD_NAME.fullmatch(part) or (os.name == "nt" and _SHORT_NAME.fullmatch(part)) for part in parts)
        if is_bad or len(name) > 2048 or len(parts) > 64:
            return "has a name that cannot be used here", None
        starts = [self._cwd / self._stored(literal_start(pattern)) for pattern in self._patterns if matches(pattern, name)]
        if not starts:
            return "matches no pattern of outputs=", "Give this executor the outputs= with which the calls were submitted."
        real = (self._cwd / self._stored(name)).resolve()
        below = [real.relative_to(start.resolve()).parts for start in starts if real.is_relative_to(start.resolve())]
        if not below:
            return "is behind a symbolic link", "Name the link itself in outputs=."
        is_loaded = any(map(_LOADED.fullmatch, [*parts, *below[0]])) or any(
            real == Path(each).resolve() for each in sys.path if str(each).endswith(".zip")
        )
        # With this file, git takes the folder for a repository, and runs the commands in its `config`.
        is_loaded = is_loaded or real.name.upper() == "HEAD"
        is_installed = Path(sys.prefix).resolve() in real.parents and not self._cwd.is_relative_to(sys.prefix)
        if (is_loaded or is_installed) and not self._is_trusted(device):
            fix = 'Write it under another name, or use Executor(job={"constraints": {"trusted": True}}).'
            return "is hidden or can be loaded as code, and that device is not trusted", fix
        return None

    def _loss(self, name: str, data: bytes, base: object, is_update: bool) -> tuple[str, str] | None:
        """`base` is the hash of the worker's file before the call. `is_update` says that the call appended to it, or read it first."""
        path, quoted = self._cwd / self._stored(name), json.dumps(name)
        present = digest_of(path) if path.exists() else None
        if not is_update and present in (None, hashlib.sha256(data).digest()):
            return None
        if present and path in self.written:
            how = "and this call did not overwrite it" if is_update else "with other content"
            return f"was also written by another call, {how}", "Give each call a file of its own."
        if present and name not in self._patterns:
            return "would replace a file of yours", f"Remove that file, or name it exactly: outputs=[{quoted}]."
        if present != base:
            fix = f"Remove that file, or send it with files=[{quoted}] and leave it unchanged while the call runs."
            return "was written without the present content of your file", fix
        return None

    def _write(self, path: Path, data: bytes) -> None:
        target = path.resolve()
        target.parent.mkdir(parents=True, exist_ok=True)
        temporary = target.with_name(f".corpgrid-{uuid.uuid4().hex}")
        try:
            temporary.write_bytes(data)
            if target.exists():
                shutil.copymode(target, temporary)
            replace(temporary, target)
        finally:
            temporary.unlink(missing_ok=True)
        self.written[path] = hashlib.sha256(data).digest()

    def _warn_uncollected(self, names: list[str]) -> None:
        names = [name.removeprefix(f"{self._cwd.as_posix()}/") for name in names]
        patterns = {name: self._pattern_for(name) for name in names}
        if new := sorted(set(patterns.values()) - self._warned):
            shown = ", ".join([name for name in names if patterns[name] in new][:5])
            usable = [pattern for pattern in new if not pattern.startswith(("..", "/"))]
            fix = f"add Executor(outputs={json.dumps(usable)})" if usable else "write below the working directory, and use outputs="
            self._warn(new, f"a call wrote {shown}, which stayed on its worker. To get such files, {fix}.")

    def _pattern_for(self, name: str) -> str:
        path = PurePosixPath(name)
        if path.is_absolute():
            return str(path.parent)
        # On Windows, even the look-up of a path with a host would send the user's credentials there.
        if re.search(r"[\\:]", name) or any(part.startswith(".") for part in path.parts) or os.path.isfile(self._cwd / name):
            return name
        return path.parts[0] if len(path.parts) > 1 else f"*{path.suffix}" if path.suffix else name

    def _warn_search(self, pattern: str, count: str = "") -> None:
        """Looks only at one folder of the project, because the device chose the pattern."""
        path = Path(os.path.normpath(self._cwd / pattern))
        folder = Path(literal_start(path.as_posix()))
        main = getattr(sys.modules.get("__main__"), "__file__", None)
        projects = [self._cwd.parent, *([Path(os.path.abspath(main)).parent] if main else [])]
        if not any(folder.is_relative_to(project) for project in projects):
            return
        rest = path.relative_to(folder).parts
        if rest:
            self.searched.add(folder)
        found = int(count or 0)
        if count:
            is_short = found < count_matches(path)
        elif rest:
            is_short = any(len(rest) > 1 or fnmatch.fnmatch(name, rest[0]) for name in os.listdir(folder) if not name.startswith("."))
        else:
            is_short = folder.exists()
        wanted = path if folder == self._cwd else folder
        if is_short and wanted not in self._reported:
            given = printable(json.dumps(Path(os.path.relpath(wanted, self._cwd)).as_posix()))
            what = f"{'only some of' if found else 'no'} {printable(pattern)}"
            fix = PRIVATE_FIX if self._disk.is_private(wanted) else f"To send your files, add Executor(files=[{given}])."
            self._warn([given], f"a call found {what} on its worker. {fix}")
            self._reported.add(wanted)
            if wanted != folder:
                self._reported_patterns.add(str(wanted))

    def _warn(self, topics: list[str], text: str) -> None:
        if len(self._warned) < _MAX_WARNINGS and not self._warned.issuperset(topics):
            is_last = len(self._warned.union(topics)) >= _MAX_WARNINGS
            warn(f"{text} Further warnings about files are not shown." if is_last else text, FileWarning)
            self._warned.update(topics)


def _error(message: str, fix: str | None, files: dict[str, bytes]) -> OutputError:
    error = OutputError("OUTPUT_REFUSED", printable(message), fix=fix)
    error.files = files
    return error
