"""What the worker does differently on Windows."""

import contextlib
import ctypes
import math
import os
import signal
import sys
import time
from collections.abc import Iterator
from typing import IO

TIMEOUT_STATUS = 0x102
"""Windows' STATUS_TIMEOUT, with which a worker ends there when a call exceeds its time limit."""


def count_waits() -> float:
    """It grows when this process waits, as for a subprocess, or for the sandbox, which examines each use of a path."""
    if sys.platform != "linux":
        return time.perf_counter()
    import resource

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


def remove_unless_open(files: set[str]) -> set[str]:
    """Returns those that it has removed. Windows refuses to remove an open file."""
    opened = set()
    for name in os.listdir("/dev/fd") if files and sys.platform != "win32" else ():
        with contextlib.suppress(OSError):
            opened.add(os.fstat(int(name))[1:3])
    removed = set()
    for file in files:
        with contextlib.suppress(PermissionError):
            if os.lstat(file)[1:3] not in opened:
                os.remove(file)
                removed.add(file)
    return removed
