"""Waits for the work that a call has left running, because only a result can carry what that writes."""

import concurrent.futures
import contextlib
import functools
import subprocess
import threading
from collections.abc import Iterator
from typing import Any

from .._errors import NotReproducibleError
from .withheld import is_own_caller, is_own_name

_SECONDS = 10
_tasks: set[concurrent.futures.Future[Any]] = set()
"""The unfinished ones that the program has given to its thread pools."""


def watch_thread_pools() -> None:
    submit: Any = concurrent.futures.ThreadPoolExecutor.submit

    @functools.wraps(submit)
    def watched(*args: Any, **kwargs: Any) -> Any:
        future: concurrent.futures.Future[Any] = submit(*args, **kwargs)
        if is_own_caller("concurrent"):
            _tasks.add(future)
            future.add_done_callback(_tasks.discard)
        return future

    concurrent.futures.ThreadPoolExecutor.submit = watched  # type: ignore[method-assign]


def _dropped_processes() -> list[Any]:
    """The running ones whose `Popen` nothing refers to any longer. One that the program keeps may serve later calls."""
    return [*(vars(subprocess)["_active"] or ())]


def _outlives(work: str, fix: str) -> NotReproducibleError:
    return NotReproducibleError("NOT_SENT", f"{work} still runs {_SECONDS} s after its call, so its work would be lost.", fix=fix)


@contextlib.contextmanager
def awaiting_background() -> Iterator[None]:
    threads, tasks, processes = threading.enumerate(), _tasks.copy(), _dropped_processes()
    yield
    for thread in set(threading.enumerate()).difference(threads):
        code = getattr(thread, "_target", None) or getattr(thread, "function", type(thread))
        if not thread.daemon and is_own_name(getattr(code, "__module__", None) or "builtins"):
            thread.join(_SECONDS)
            if thread.is_alive():
                raise _outlives(f"The thread {thread.name}", "Join it in the call, or start it with daemon=True.")
    if _tasks and concurrent.futures.wait(_tasks - tasks, _SECONDS).not_done:
        raise _outlives("A task of a thread pool", "Wait for its result in the call.")
    for process in set(_dropped_processes()).difference(processes):
        try:
            process.wait(_SECONDS)
        except subprocess.TimeoutExpired:
            raise _outlives(
                f"The process {process.args!r:.200}", "Wait for it in the call, or keep a server's Popen in a global."
            ) from None
