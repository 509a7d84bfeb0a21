"""Replaces the worker's process by a new one in the middle of a shard, which frees all that earlier calls have left in memory."""

import contextlib
import os
import pickle
import sys
import tempfile
from typing import Any, NoReturn

from .messages import RESTART_STATUS

_VARIABLE = "CORPGRID_WORKER_HANDOVER"
_start = os.getcwd(), dict(os.environ)


def restart(handover: object) -> NoReturn:
    if children := sys.modules.get("multiprocessing"):
        for child in children.active_children():
            child.kill()
            child.join()
    if sys.platform == "win32":  # It cannot replace a process.
        os._exit(RESTART_STATUS)
    folder, environment = _start
    with tempfile.TemporaryFile() as file:
        pickle.dump(handover, file, 5)
        file.seek(0)
        for descriptor in (3, 4, file.fileno()):
            os.set_inheritable(descriptor, True)
        os.chdir(folder)
        os.execve(sys.executable, sys.orig_argv, {**environment, _VARIABLE: str(file.fileno())})


def take_handover() -> Any:
    """What the previous process has passed to `restart`, or None."""
    with contextlib.suppress(KeyError), open(int(os.environ.pop(_VARIABLE)), "rb") as file:
        return pickle.load(file)
    return None
