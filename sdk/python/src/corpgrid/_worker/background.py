"""Waits for the work that a call has left running, because only a result can carry what that writes."""

import concurrent.futures
import contextlib
import functools
import multiprocessing
import os
import subprocess
import sys
import threading
import time
from collections.abc import Collection, Iterator
from typing import Any

from .._errors import NotReproducibleError, OutputError
from .processes import Process, is_fed, is_server, is_working, left_processes, open_files
from .withheld import is_own_caller, is_own_name

_SECONDS = 10
_POOL_THREAD = "(_handle_results)"
"""Its last argument has the unfinished tasks."""
_tasks: set[concurrent.futures.Future[Any]] = set()
"""The unfinished ones that the program has given to its executors."""
STARTS = ("os.system", "subprocess.Popen", "os.fork", "os.forkpty", "os.posix_spawn")
has_started = False
"""An audit event of `STARTS` has occurred since the last call's end."""
_servers: dict[int, Process] = {}
"""The processes that earlier calls, the initializer or the top have left."""


def watch_executors() -> None:
    initialize: Any = concurrent.futures.Future.__init__

    @functools.wraps(initialize)
    def watched(future: concurrent.futures.Future[Any]) -> None:
        initialize(future)
        if sys._getframe(1).f_code.co_name == "submit" and is_own_caller("concurrent"):
            _tasks.add(future)
            future.add_done_callback(_tasks.discard)

    concurrent.futures.Future.__init__ = watched  # type: ignore[method-assign, assignment]


def _is_own(thread: threading.Thread) -> bool:
    code = getattr(thread, "_target", None) or getattr(thread, "function", type(thread))
    return is_own_name(getattr(code, "__module__", None) or "builtins")


def _is_idle(thread: threading.Thread) -> bool:
    """Whether it waits for a queue, an event or a condition, or serves a pool of multiprocessing that has no tasks."""
    if thread.name.endswith(_POOL_THREAD):
        return not vars(thread).get("_args", [None])[-1]
    frame = sys._current_frames().get(thread.ident or 0)
    is_waiting = frame is not None and frame.f_code is threading.Condition.wait.__code__
    return frame is None or (is_waiting and frame.f_locals.get("waiter") in frame.f_locals["self"]._waiters)


def _await_threads(threads: Collection[threading.Thread]) -> None:
    end, pause = time.monotonic() + _SECONDS, 0.0005
    while busy := next((each for each in threads if each.is_alive() and not _is_idle(each)), None):
        if time.monotonic() > end:
            raise _outlives(f"The thread {busy.name}", "Wait for its work in the call.")
        time.sleep(pause := min(2 * pause, 0.05))


def _dropped_processes() -> list[Any]:
    """The running ones whose `Popen` nothing refers to any longer. Unlike `left_processes`, every system shows these."""
    return [*(vars(subprocess)["_active"] or ())] if sys.platform != "linux" else []


def _await_processes() -> None:
    """Until each new one has ended, or waits for requests. A shell that only waits for a server counts as one."""
    end, pause = time.monotonic() + _SECONDS, 0.001
    daemons = {each.pid for each in multiprocessing.active_children() if each.daemon}
    while True:
        now = left_processes()
        new = [pid for pid in now if pid not in _servers and pid not in daemons]
        waiting = {each.parent for each in now.values()}
        busy = [pid for pid in new if is_working(pid, now[pid]) or not (pid in waiting or is_server(pid, now))]
        if not busy or time.monotonic() > end:
            break
        time.sleep(pause := min(2 * pause, 0.05))
    _servers.clear()
    _servers.update(now)
    if busy:
        raise _outlives(f"The process {now[busy[0]].command!r:.200}", "Wait for it in the call, or start a server in the initializer.")


def written_by_servers(files: Collection[str]) -> set[str]:
    """Those that must stay, because a process still has them open. Raises if it may complete one only at the end of its input."""
    found: set[str] = set()
    for pid, process in _servers.items() if files else ():
        written = {number: target for number, target, mode in open_files(pid) if mode != os.O_RDONLY and target in files}
        if {*written.values()} - {written.get(2)} and is_fed(pid):
            message = f"The process {process.command!r:.200} keeps a file open until its input ends, so that file would be incomplete."
            raise OutputError("OUTPUT_REFUSED", message, fix="Close its input and wait for it in each call.")
        found.update(written.values())
    return found


def _outlives(work: str, fix: str) -> NotReproducibleError:
    return NotReproducibleError("NOT_SENT", f"{work} still runs {_SECONDS} s after its call, so its work would be lost.", fix=fix)


@contextlib.contextmanager
def awaiting_background() -> Iterator[None]:
    threads, tasks, processes = threading.enumerate(), _tasks.copy(), _dropped_processes()
    if has_started:
        _servers.update(left_processes())
    # A thread that waits before the call may get work from it. One that never waits, as for a heartbeat, is left alone.
    idle = [each for each in threads[1:] if _is_own(each) and _is_idle(each)]
    yield
    if (now := threading.enumerate())[1:]:
        _await_threads([*idle, *(each for each in now if each.name.endswith(_POOL_THREAD))])
    for thread in set(now).difference(threads):
        if not thread.daemon and _is_own(thread):
            thread.join(_SECONDS)
            if thread.is_alive():
                raise _outlives(f"The thread {thread.name}", "Join it in the call, or start it with daemon=True.")
    if _tasks and concurrent.futures.wait(_tasks - tasks, _SECONDS).not_done:
        raise _outlives("A task of an executor", "Wait for its result in the call.")
    for process in set(_dropped_processes()).difference(processes):
        try:
            process.wait(_SECONDS)
        except subprocess.TimeoutExpired:
            raise _outlives(
                f"The process {process.args!r:.200}", "Wait for it in the call, or keep a server's Popen in a global."
            ) from None
    if has_started or any(each.pid not in _servers for each in multiprocessing.active_children()):
        _await_processes()
