"""What the worker does differently on Windows."""

import contextlib
import ctypes
import math
import os
import signal
import stat
import sys
import time
from collections.abc import Collection, Iterator
from typing import IO

if sys.platform == "linux":
    import resource

STAND_IN_MODE = stat.S_IFREG | stat.S_IWUSR
TIMEOUT_STATUS = 0x102
"""Windows' STATUS_TIMEOUT, with which a worker ends there when a call exceeds its time limit."""


def count_waits() -> float:
    """It grows when this process waits, as for a subprocess, or for the sandbox, which examines each use of a path."""
    if sys.platform != "linux":
        return time.perf_counter()
    return resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw


def c_library() -> ctypes.CDLL:
    return ctypes.CDLL("ucrtbase" if sys.platform == "win32" else None)


@contextlib.contextmanager
def locked(file: IO[bytes]) -> Iterator[None]:
    """Excludes the other processes that have inherited the file. Windows has none."""
    if sys.platform == "win32":
        yield
    else:
        import fcntl

        fcntl.lockf(file, fcntl.LOCK_EX)
        try:
            yield
        finally:
            fcntl.lockf(file, fcntl.LOCK_UN)


@contextlib.contextmanager
def deadline(seconds: float) -> Iterator[None]:
    """Ends the process without running Python code, which also stops compiled code that never returns."""
    if sys.platform == "win32":
        kernel, timer = ctypes.WinDLL("kernel32", use_last_error=True), ctypes.c_void_p()
        status, due = ctypes.c_void_p(TIMEOUT_STATUS), math.ceil(seconds * 1000)
        if not kernel.CreateTimerQueueTimer(ctypes.byref(timer), None, kernel.ExitProcess, status, due, 0, 0):
            raise ctypes.WinError(ctypes.get_last_error())
        try:
            yield
        finally:
            kernel.DeleteTimerQueueTimer(None, timer, None)
    else:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.setitimer(signal.ITIMER_REAL, seconds)
        try:
            yield
        finally:
            signal.setitimer(signal.ITIMER_REAL, 0)


def descriptors_of(files: Collection[str], only_writing: bool = False) -> dict[str, int]:
    """Of those that this process has open. `only_writing` leaves out a descriptor that can read. Windows does not list them."""
    opened, found = {}, {}
    if files and sys.platform != "win32":
        import fcntl

        for descriptor in map(int, os.listdir("/dev/fd")):
            with contextlib.suppress(OSError):
                if not only_writing or fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE == os.O_WRONLY:
                    opened[os.fstat(descriptor)[1:3]] = descriptor
    for file in files:
        with contextlib.suppress(OSError, KeyError):
            found[file] = opened[os.lstat(file)[1:3]]
    return found


def writers_of(file: str) -> list[int] | None:
    """The descriptors with which this process writes to the file. None if one also reads, as that of a database does."""
    found = []
    if sys.platform == "win32":
        return None
    import fcntl

    for descriptor in map(int, os.listdir("/dev/fd")):
        with contextlib.suppress(OSError):
            if os.path.samestat(os.fstat(descriptor), os.lstat(file)):
                access = fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE
                if access == os.O_RDWR:
                    return None
                found += [descriptor] * (access == os.O_WRONLY)
    return found


def make_stand_in(path: str, size: int, modified: int) -> None:
    """A file that cannot be read. The sandbox records an attempt by this mode (agent/sandbox/calls/record.pl)."""
    with open(path, "xb") as file:
        file.truncate(size)
    os.utime(path, ns=(modified, modified))
    os.chmod(path, stat.S_IMODE(STAND_IN_MODE))
    if sys.platform == "win32":
        import _winapi

        # Modes have no effect there, but nobody can open a file that this handle does not share.
        _winapi.CreateFile(path, _winapi.GENERIC_READ, 0, _winapi.NULL, _winapi.OPEN_EXISTING, 0, _winapi.NULL)


def remove_unless_open(files: set[str]) -> set[str]:
    """Returns those that it has removed. Windows refuses to remove an open file."""
    removed = set()
    for file in files - descriptors_of(files).keys():
        with contextlib.suppress(PermissionError):
            os.remove(file)
            removed.add(file)
    return removed
