"""The errors of the grid and of this client. The codes are those of docs/errors.md and docs/programs/python.md."""

from __future__ import annotations

import pickle
from collections.abc import Mapping, Sequence
from concurrent.futures import BrokenExecutor
from typing import Any

RUN_MAIN_FIX = "Move that below the guard, or use Executor(run_main=False), which sends the functions by value."


class GridError(Exception):
    """An expected failure. `code` is stable, `path` names the field or setting, and `fix` says what to do."""

    failure: Mapping[str, Any] | None = None
    """If a worker has failed: its `cause` and `message`, and the `signal` or `limit` if there is one."""

    def __init__(self, code: str, message: str, *, path: str | None = None, fix: str | None = None) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message
        self.path = path
        self.fix = fix

    def __str__(self) -> str:
        return self.message if self.fix is None else f"{self.message}\nFix: {self.fix}"


class ConfigurationError(GridError):
    """The URL, the pin, the proxy or the stored login is invalid, or this client does not match the grid's version."""


class AuthenticationError(GridError):
    """The key is missing, wrong, expired or revoked."""


class ForbiddenError(GridError):
    """The key is valid, but its role or tenant does not allow the request."""


class NotFoundError(GridError):
    """The resource does not exist, or belongs to another tenant."""


class MissingFileError(NotFoundError, FileNotFoundError):
    """A file that an option names does not exist on the client."""


class ConflictError(GridError):
    """The state of the resource does not allow the request."""


class TooLargeError(GridError):
    """Something exceeds the size limit that the message names."""


class BusyError(GridError):
    """The grid is at a limit. A later request may succeed."""


class UnreachableError(GridError):
    """The grid did not answer, or cannot work at the moment. It may still have carried out the request."""


class NotReproducibleError(GridError):
    """The workers cannot get the client's environment, or a call has used a value or file that was not sent. The message says why."""

    modules: Sequence[str] = ()
    """Those of the client without which the call has gone on."""
    changed_files: Sequence[str] = ()
    """The sent files that the top of the script has changed on a worker that had no copy of them."""


class NotReproducibleWarning(UserWarning):
    """Never issued. Programs name it in their warning filters."""


class OutputError(GridError):
    """A call has run, but its files were not written."""

    files: Mapping[str, bytes] = {}
    """Their contents, by the names that the device gave them, which may be unsafe as paths."""


class ResultError(GridError):
    """A call has run, but its result is not data, or is malformed."""


class UnpicklableError(GridError, pickle.PicklingError):
    """The function, an argument or, with `pickle_results`, the result cannot be pickled."""


class WorkerError(GridError):
    """The call crashed its worker, or exceeded a limit. Other calls are not affected."""


class StartError(GridError, BrokenExecutor):
    """A worker could not start, or its initializer raised. All unfinished calls fail with it; a later call starts new workers."""


class RemoteTraceback(Exception):
    """The `__cause__` of an exception that a call has raised: its traceback on the worker, as text."""


def not_data(what: str) -> ResultError:
    """The error for a result that contains `what`, which only a pickle could carry."""
    message = f"The result contains {what}. Only data is accepted from a worker, because loading a pickle runs code that its author chose."
    pickled = "Executor(pickle_results=True), which runs the calls on trusted devices only"
    fix = f"Return plain data, arrays, data frames or objects of your own classes, or use {pickled}."
    return ResultError("RESULT_NOT_DATA", message, fix=fix)


_CLASSES: dict[str, type[GridError]] = {
    "BAD_CONFIGURATION": ConfigurationError,
    "BAD_URL": ConfigurationError,
    "CLIENT_OUTDATED": ConfigurationError,
    "INSECURE_KEY": ConfigurationError,
    "UNAUTHENTICATED": AuthenticationError,
    "FORBIDDEN": ForbiddenError,
    "NOT_FOUND": NotFoundError,
    "CONFLICT": ConflictError,
    "TOO_LARGE": TooLargeError,
    "BUSY": BusyError,
    "UNREACHABLE": UnreachableError,
    "DATABASE": UnreachableError,
}


def grid_error(code: str, message: str, *, path: str | None = None, fix: str | None = None) -> GridError:
    """An error of the class that belongs to `code`."""
    return _CLASSES.get(code, GridError)(code, message, path=path, fix=fix)


def error_of_problem(problem: Any, url: str) -> GridError | None:
    """The error for a problem document of the grid at `url`; None if it is not one."""
    fields = problem if isinstance(problem, dict) else {}
    code, message, path, fix = (text if isinstance(text := fields.get(name), str) else None for name in ("code", "message", "path", "fix"))
    if code is None or message is None:
        return None
    # A user with several grids needs to know which one refused the key.
    return grid_error(code, f"{message} (from the grid at {url})" if code == "UNAUTHENTICATED" else message, path=path, fix=fix)
