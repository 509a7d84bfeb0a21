"""Runs Python functions on a CorpGrid cluster.

with corpgrid.Executor() as grid:
    results = list(grid.map(simulate, parameters))
"""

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
    RemoteTraceback,
    ResultError,
    StartError,
    TooLargeError,
    UnpicklableError,
    UnreachableError,
    WorkerError,
)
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
    "RemoteTraceback",
    "ResultError",
    "StartError",
    "TooLargeError",
    "UnpicklableError",
    "UnreachableError",
    "WorkerError",
]
