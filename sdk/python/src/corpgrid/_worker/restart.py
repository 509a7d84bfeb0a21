"""Gives the worker a new process in the middle of a shard.

The first process runs no code of the program. It forks the one that serves calls, and before the next fork, it imports the libraries that
this one has used.
"""

import contextlib
import gc
import importlib
import multiprocessing.process
import os
import pickle
import signal
import sys
import tempfile
import warnings
from typing import IO, Any, NoReturn

from .messages import RESTART_STATUS
from .module_values import namespace_of
from .objects import is_own_module
from .output import Output
from .seeds import reseed


class Processes:
    def __init__(self) -> None:
        self._file: IO[bytes] = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115
        self._inherited: set[str] = set()

    def fork(self, output: Output) -> Any:
        """Returns in each new process, with what the previous one has passed to `restart`, or None."""
        handover = None
        while sys.platform != "win32":
            self._inherited.update(sys.modules)
            gc.freeze()  # A collection would copy the pages of all inherited objects.
            with warnings.catch_warnings():
                warnings.simplefilter("ignore")  # The threads that libraries have started are idle.
                child = os.fork()
            if child == 0:
                output.start_process()
                reseed()
                break
            status = output.wait_for(child)
            self._file.seek(0)
            if status != RESTART_STATUS or not (data := self._file.read()):
                output.finish()
                _end_with(status)
            self._file.seek(0)
            self._file.truncate()
            handover, libraries, environment = pickle.loads(data)
            self._import(libraries, environment)
        return handover

    def restart(self, handover: object) -> NoReturn:
        for child in multiprocessing.active_children():
            child.kill()
            child.join()
        new = [name for name, module in list(sys.modules.items()) if name not in self._inherited and namespace_of(module).get("__file__")]
        libraries = [name for name in new if not is_own_module(name)]
        pickle.dump((handover, libraries, dict(os.environ) if libraries else {}), self._file, 5)
        os._exit(RESTART_STATUS)

    def _import(self, libraries: list[str], environment: dict[str, str]) -> None:
        """With the variables that they saw before. The system libraries of macOS do not survive a fork."""
        self._inherited.update(libraries)
        if not libraries or sys.platform == "darwin":
            return
        own_environment, loaded = dict(os.environ), set(sys.modules)
        os.environ.update(environment)
        # A module is listed when its import ends, so the last ones import the others in their usual order.
        for name in reversed(libraries):
            with contextlib.suppress(Exception, SystemExit), warnings.catch_warnings():
                warnings.simplefilter("ignore")
                importlib.import_module(name)
        os.environ.clear()
        os.environ.update(own_environment)
        for name in filter(is_own_module, sys.modules.keys() - loaded):
            del sys.modules[name]


def become_child() -> None:
    """Of a pool, as multiprocessing sees it. Programs make file names and seeds of the number, so no other worker may have it."""
    process: Any = multiprocessing.process
    current, number = process.current_process(), int.from_bytes(os.urandom(4), "big") // 2 + 1
    process._parent_process = process._ParentProcess("MainProcess", os.getppid(), os.pipe()[0])
    current._identity, current.name = (number,), f"GridProcess-{number}"


def _end_with(status: int) -> NoReturn:
    """As the process of the calls has ended, which the agent and the client take for the cause."""
    if status < 0:
        with contextlib.suppress(OSError):
            signal.signal(-status, signal.SIG_DFL)
        os.kill(os.getpid(), -status)
    os._exit(status)
