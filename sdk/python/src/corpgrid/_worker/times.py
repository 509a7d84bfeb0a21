"""Gives files the modification times that they have on the client, and private ones their modes."""

import os
from collections.abc import Iterable


def set_times(times: Iterable[tuple[str, int, int]]) -> None:
    """Takes nanoseconds. It skips the files whose times the agent has set, because changing a file in an overlay copies it."""
    for path, time, mode in times:
        if mode:
            os.chmod(path, mode)
        if abs(os.stat(path).st_mtime_ns - time) > 2000:
            os.utime(path, ns=(time, time))
