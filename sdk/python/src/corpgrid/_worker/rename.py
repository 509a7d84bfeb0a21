"""`os.replace`, with retries on Windows. There it fails while a virus scanner has one of the files open."""

import contextlib
import os
import time

_DELAYS = [0.01 * 2**n for n in range(8)] if os.name == "nt" else []


def replace(source: str | os.PathLike[str], target: str | os.PathLike[str]) -> None:
    for seconds in _DELAYS:
        with contextlib.suppress(PermissionError):
            return os.replace(source, target)
        time.sleep(seconds)
    return os.replace(source, target)
