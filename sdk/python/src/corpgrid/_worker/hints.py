"""Adds a note to an exception that the same call would not raise on the client."""

import errno
import os
import socket
import traceback

_ALLOW = 'Executor(job={"network": {"allow": ["HOST"]}})'
_NO_NETWORK = f"A worker has no network, and its localhost is not the client. Allow a host with {_ALLOW}."
_PROXY = f"A worker reaches only the hosts of {_ALLOW}, and only through the proxy in its variable https_proxy."
_NO_PROGRAM = 'The programs of the client are not sent to the workers. Name the package that has this one: Executor(conda=["NAME"]).'
_MAPPED = "A worker has a read-only copy of a memmap or of shared memory. Return the values, and assign them in your program."
_READ_ONLY = "A worker can write only below the working directory, and to temporary folders."


def _hint(error: BaseException) -> str | None:
    if type(error) is ValueError and "read-only" in str(error):
        return _MAPPED
    if not isinstance(error, OSError):
        return None
    is_refused = isinstance(error, socket.gaierror | ConnectionRefusedError) or error.errno in (errno.ENETUNREACH, errno.EHOSTUNREACH)
    if is_refused or "Tunnel connection failed: 403" in str(error.args[:1]):
        return _PROXY if "https_proxy" in os.environ else _NO_NETWORK
    if isinstance(error, FileNotFoundError) and any(
        frame.f_code.co_name == "_execute_child" for frame, _ in traceback.walk_tb(error.__traceback__)
    ):
        return _NO_PROGRAM
    return _READ_ONLY if error.errno == errno.EROFS else None


def add_hint(error: BaseException) -> None:
    """Libraries wrap such errors in their own, so the causes count too."""
    cause: BaseException | None = error
    for _ in range(10):
        if cause is None:
            return
        if hint := _hint(cause):
            notes = vars(error).setdefault("__notes__", [])
            if isinstance(notes, list) and hint not in notes:
                notes.append(hint)
            return
        cause = cause.__cause__ or (None if cause.__suppress_context__ else cause.__context__)
