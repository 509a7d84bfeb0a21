"""Runs Python functions on a CorpGrid cluster."""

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
    TooLargeError,
    UnreachableError,
)

__all__ = [
    "AuthenticationError",
    "BusyError",
    "ConfigurationError",
    "ConflictError",
    "ForbiddenError",
    "GridError",
    "NotFoundError",
    "NotReproducibleError",
    "NotReproducibleWarning",
    "TooLargeError",
    "UnreachableError",
]
