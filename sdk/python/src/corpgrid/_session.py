"""What an executor prepares before its first call: the connection, the workers' environment and the job spec."""

from __future__ import annotations

import sys
from collections.abc import Callable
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
        files = (
            [] if options.initializer is None else [{"object": upload_file_set(self.connection, {INITIALIZER_FILE: options.initializer})}]
        )
        self.spec = options.spec(self.environment.spec, files)

    def has_imported_since(self, module: str) -> bool:
        """Whether the client has imported the module after the workers' environment was described, as happens in a notebook."""
        return module in sys.modules and module not in self._modules
