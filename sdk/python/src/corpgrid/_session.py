"""What an executor prepares before its first call: the connection, the workers' environment and the job spec."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from ._connection import Connection
from ._environment import describe
from ._file_set import upload_file_set
from ._options import Options
from ._pickling import Packer
from ._worker.messages import INITIALIZER_FILE


class Session:
    def __init__(self, connect: Callable[[], Connection], options: Options) -> None:
        self.connection = connection = connect()
        self._options = options
        self.packer = Packer(lambda name, data: upload_file_set(connection, {name: data}))
        self.spec: dict[str, Any] = {}
        try:
            self.count_workers()
            self.describe()
        except BaseException:
            connection.close()
            raise

    def count_workers(self) -> None:
        devices = self.connection.request("GET", "/api/devices")
        self.workers = self._options.max_workers or self._options.workers_on(devices)

    def describe(self) -> None:
        options = self._options
        self._modules = set(sys.modules)
        self.environment = describe(self.connection, pip=options.pip, conda=options.conda, gpu=options.gpus > 0)
        self.own_modules = OwnModules(self.environment.own_files)
        files = (
            [] if options.initializer is None else [{"object": upload_file_set(self.connection, {INITIALIZER_FILE: options.initializer})}]
        )
        self.spec = options.spec(self.environment.spec, files)

    def has_imported_since(self, module: str) -> bool:
        """Whether the client has imported the module after the workers' environment was described, as happens in a notebook."""
        return module in sys.modules and module not in self._modules


class OwnModules:
    """The own modules that the workers got. An edit counts only when the client loads it, so that it does not change a running program."""

    def __init__(self, files: Mapping[str, Path]) -> None:
        names = {path: path.removesuffix(".py").removesuffix("/__init__").replace("/", ".") for path in files}
        self._sent = {names[path]: (file, _version_of(file)) for path, file in files.items()}
        self._count = len(sys.modules)
        self._specs = {name: _spec_of(name) for name in self._sent if name in sys.modules}

    def has_loaded_edits(self) -> bool:
        """Since the last call. An import or a reload gives a module a new spec, so most calls read no file."""
        before, count = self._specs, len(sys.modules)
        specs = {name: _spec_of(name) for name in (before if count == self._count else self._sent) if name in sys.modules}
        self._specs, self._count = specs, count
        loaded = [self._sent[name] for name, spec in specs.items() if spec is not before.get(name)]
        return any(_version_of(file) != version for file, version in loaded)


def _spec_of(module: str) -> object:
    try:
        # Any ordinary access would load a lazy module.
        return object.__getattribute__(sys.modules[module], "__spec__")
    except (KeyError, AttributeError):
        return None


def _version_of(file: Path) -> tuple[int, int] | None:
    try:
        status = file.stat()
    except OSError:
        return None
    return status.st_mtime_ns, status.st_size
