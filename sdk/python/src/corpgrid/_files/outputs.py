"""Writes the files that calls have sent back. The device chose their names and contents, so each is checked here."""

import hashlib
import json
import os
import re
import shutil
import sys
import threading
import time
import uuid
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from .._connection import Connection
from .._console import notice, printable
from .._decode import decode, malformed
from .._errors import GridError, OutputError
from .._options import Options
from .._worker.files import digest_of
from .._worker.patterns import literal_start, matches
from .._worker.rename import replace
from .names import StoredNames
from .returned import ReturnedFiles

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


class Outputs:
    def __init__(self, connection: Connection, options: Options) -> None:
        self._connection = connection
        self._cwd = options.cwd
        self._patterns = options.outputs
        self._lock = threading.Lock()
        self.written: dict[Path, float] = {}
        """When each file of a call was delivered."""
        self.returned = ReturnedFiles(options.cwd)
        self._stored = StoredNames().path_of

    def deliver(self, payload: bytes, result: Mapping[str, Any], raised: BaseException | None, since: float = 0) -> BaseException | None:
        """Takes the payload of an `Outcome.FILES` in a shard's result, and returns the call's exception, which is its own if it raised.

        `since` is when the call was submitted. It may replace the files that were delivered before.
        """
        try:
            self._receive(payload, result, since)
        except Exception as error:
            if raised is None:
                return error.with_traceback(None)
            notice(error.message if isinstance(error, GridError) else str(error))
        return raised

    def _is_trusted(self, device: str | None) -> bool:
        devices = self._connection.retrying(lambda: self._connection.request("GET", "/api/devices"))
        return any(each["id"] == device and each["trusted"] for each in devices)

    def _receive(self, payload: bytes, result: Mapping[str, Any], since: float) -> None:
        """If one file is refused, none is written."""
        parts = decode(payload)
        if type(parts) is tuple and len(parts) == 6:  # A stored result of 0.5.0.
            parts = parts[0], *parts[3:5], []
        if type(parts) is not tuple or [type(part) for part in parts] != [dict, dict, list, list]:
            raise malformed("its list of files is invalid")
        files, bases, updated, programs = parts
        if {*map(type, [*files, *updated, *programs])} - {str} or {*map(type, files.values())} - {bytes}:
            raise malformed("its list of files is invalid")
        updated, programs = set(updated), set(programs)
        with self._lock:
            for name, data in files.items():
                try:
                    problem = self._problem(name if data else name.removesuffix("/"), result.get("device"))
                    if problem is None and not name.endswith("/"):
                        problem = self._loss(name, data, bases.get(name), name in updated, since)
                except OSError as error:
                    problem = f"cannot be written: {error}", None
                if problem is not None:
                    raise _error(
                        f"The file {name[:300]!r} of a call on {result.get('deviceName') or 'a device'} {problem[0]}.", problem[1], files
                    )
            try:
                for name, data in files.items():
                    if name.endswith("/"):
                        (self._cwd / self._stored(name[:-1])).mkdir(parents=True, exist_ok=True)
                    else:
                        self._write(name, data, name in programs)
            except OSError as error:
                raise _error(f"A file of a call cannot be written: {error}", None, files) from None
        if renamed := [f"{name} as {self._stored(name)}" for name in files if name[-1] != "/" and self._stored(name) != name]:
            notice(printable(f"this system cannot store the names of some outputs. It has {', '.join(renamed[:5])}."))

    def _problem(self, name: str, device: str | None) -> tuple[str, str | None] | None:
        parts = name.split("/")
        is_bad = any(_BAD_NAME.fullmatch(part) or (os.name == "nt" and _SHORT_NAME.fullmatch(part)) for part in parts)
        if is_bad or len(name) > 2048 or len(parts) > 64:
            return "has a name that cannot be used here", None
        starts = [self._cwd / self._stored(literal_start(pattern)) for pattern in self._patterns or () if matches(pattern, name)]
        starts = [self._cwd] if self._patterns is None else starts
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

    def _loss(self, name: str, data: bytes, base: object, is_update: bool, since: float) -> tuple[str, str] | None:
        """`base` is the hash of the worker's file before the call. `is_update` says that the call appended to it, or read it first."""
        path, quoted = self._cwd / self._stored(name), json.dumps(name)
        present = digest_of(path) if path.exists() else None
        if not is_update and present in (None, hashlib.sha256(data).digest()):
            return None
        if present and path in self.written and (self.written[path] >= since or (is_update and present != base)):
            how = "and this call did not overwrite it" if is_update else "with other content"
            return f"was also written by another call, {how}", "Give each call a file of its own."
        if present and (not is_update or present == base) and self.returned.has(path):
            return None
        if present and name not in (self._patterns or ()):
            return "would replace a file of yours", f"Remove that file, or name it exactly: outputs=[{quoted}]."
        if present != base:
            fix = f"Remove that file, or send it with files=[{quoted}] and leave it unchanged while the call runs."
            return "was written without the present content of your file", fix
        return None

    def _write(self, name: str, data: bytes, is_program: bool) -> None:
        path, digest = self._cwd / self._stored(name), hashlib.sha256(data).digest()
        # A file of the user stays theirs, although a call has written the same content.
        is_returned = not path.exists() or self.returned.has(path)
        target = path.resolve()
        target.parent.mkdir(parents=True, exist_ok=True)
        temporary = target.with_name(f".corpgrid-{uuid.uuid4().hex}")
        try:
            temporary.write_bytes(data)
            if target.exists():
                shutil.copymode(target, temporary)
            if is_program:
                temporary.chmod((mode := temporary.stat().st_mode) | (mode & 0o444) >> 2)
            replace(temporary, target)
        finally:
            temporary.unlink(missing_ok=True)
        self.written[path] = time.time()
        if is_returned:
            self.returned.add(path, digest)


def _error(message: str, fix: str | None, files: dict[str, bytes]) -> OutputError:
    error = OutputError("OUTPUT_REFUSED", printable(message), fix=fix)
    error.files = files
    return error
