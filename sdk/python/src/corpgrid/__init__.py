"""Runs Python functions on a CorpGrid cluster.

with corpgrid.Executor() as grid:
    results = list(grid.map(simulate, parameters))
"""

import os
from typing import TYPE_CHECKING

from ._errors import (
    AuthenticationError,
    BusyError,
    ConfigurationError,
    ConflictError,
    ForbiddenError,
    GridError,
    NotFoundError,
    NotReproducibleError,
    NotReproducibleWarning,
    OutputError,
    RemoteTraceback,
    ResultError,
    StartError,
    TooLargeError,
    UnpicklableError,
    UnreachableError,
    WorkerError,
)

if TYPE_CHECKING:
    from ._executor import Executor

__all__ = [
    "AuthenticationError",
    "BusyError",
    "ConfigurationError",
    "ConflictError",
    "Executor",
    "ForbiddenError",
    "GridError",
    "NotFoundError",
    "NotReproducibleError",
    "NotReproducibleWarning",
    "OutputError",
    "RemoteTraceback",
    "ResultError",
    "StartError",
    "TooLargeError",
    "UnpicklableError",
    "UnreachableError",
    "WorkerError",
]

if "CORPGRID_WORKER" not in os.environ:
    from ._program.imports import watch as _watch_imports
    from ._program.top import watch as _watch_top

    _watch_imports()
    _watch_top()

if not TYPE_CHECKING:

    def __getattr__(name):
        """Every worker imports this package when it starts, and does not need the client."""
        if name != "Executor":
            raise AttributeError(f"module 'corpgrid' has no attribute {name!r}")
        from ._executor import Executor

        return Executor

    def __dir__():
        return __all__
