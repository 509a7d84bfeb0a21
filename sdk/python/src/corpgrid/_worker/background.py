"""Ends a call only when all work that a pool would finish has ended.

No result can carry what a worker writes after its last call, and the agent kills an idle worker without notice. Nothing shows whether an
idle thread or process will write later, so none may stay, except the idle workers of pools, and the daemon threads of libraries.
"""

import atexit
import concurrent.futures
import functools
import multiprocessing.util
import subprocess
import sys
import threading
import time
import weakref
from collections.abc import Callable, Collection, Iterator
from typing import Any

from .._errors import NotReproducibleError
from .processes import has_children, left_processes, open_files
from .withheld import is_own_caller

WAIT_SECONDS = 10.0
STARTS = ("os.system", "subprocess.Popen", "os.fork", "os.forkpty", "os.posix_spawn")
has_started = False
"""An audit event of `STARTS` has occurred since the last call's end."""
_POOLS = ("concurrent", "multiprocessing", "joblib", "loky")
_TRACKERS = [f"{package}.resource_tracker" for package in ("multiprocessing", "joblib.externals.loky.backend", "loky.backend")]
_FIX = "If no file of it is needed after the last call, use Executor(background=True)."
_helpers: weakref.WeakSet[object] = weakref.WeakSet()
"""The threads and processes that may stay."""
_subprocesses: weakref.WeakSet[Any] = weakref.WeakSet()
_tasks: set[concurrent.futures.Future[Any]] = set()
"""Of executors, until their callbacks have run."""
_exit_handlers: list[object] = []
_is_allowed = False
_overdue: str | None = None
"""What the previous call has waited for in vain."""


def _after(owner: Any, name: str, note: Callable[..., object]) -> None:
    original = getattr(owner, name)

    @functools.wraps(original)
    def watched(first: Any, /, *args: Any, **kwargs: Any) -> Any:
        result = original(first, *args, **kwargs)
        note(first)
        return result

    setattr(owner, name, watched)


def _calling_package() -> str:
    """Of a watched function."""
    return str(sys._getframe(3).f_globals.get("__name__")).partition(".")[0]


def _note_start(started: Any) -> None:
    if _calling_package() in _POOLS or (started.daemon and not is_own_caller("corpgrid")):
        _helpers.add(started)


def _note_future(future: concurrent.futures.Future[Any]) -> None:
    if sys._getframe(2).f_code.co_name == "submit" and _calling_package() in _POOLS:
        _tasks.add(future)
        if type(future) is not concurrent.futures.Future:  # That of loky runs its callbacks in its own way.
            future.add_done_callback(_tasks.discard)


def _note_exit_handler(handler: object) -> None:
    if noting_exit_handlers.is_active and is_own_caller("corpgrid"):
        _exit_handlers.append(handler)


def _forget_exit_handler(handler: object) -> None:
    _exit_handlers[:] = [each for each in _exit_handlers if each != handler]


def watch(is_allowed: bool) -> None:
    global _is_allowed
    _is_allowed = is_allowed
    _after(threading.Thread, "start", _note_start)
    _after(multiprocessing.process.BaseProcess, "start", _note_start)
    _after(subprocess.Popen, "__init__", _subprocesses.add)
    _after(concurrent.futures.Future, "__init__", _note_future)
    _after(concurrent.futures.Future, "_invoke_callbacks", _tasks.discard)
    _after(multiprocessing.util.Finalize, "__init__", _note_exit_handler)
    _after(atexit, "register", _note_exit_handler)
    _after(atexit, "unregister", _forget_exit_handler)


class NotingExitHandlers:
    """Those of the top and of imports do not count, because a forked worker leaves them to the client."""

    is_active = False

    def __enter__(self) -> None:
        self.is_active = True

    def __exit__(self, *_: object) -> None:
        self.is_active = False


noting_exit_handlers = NotingExitHandlers()


def _helper_processes() -> set[int | None]:
    trackers = [vars(sys.modules[name])["_resource_tracker"]._pid for name in _TRACKERS if name in sys.modules]
    server = getattr(sys.modules.get("multiprocessing.forkserver"), "_forkserver", None)
    return {*trackers, server and server._forkserver_pid, *(each.pid for each in multiprocessing.active_children() if each in _helpers)}


def _running() -> Iterator[str]:
    if _tasks:
        yield "A task of an executor"
    for thread in threading.enumerate():
        # The last argument of this thread of a `multiprocessing.Pool` has the unfinished tasks.
        if thread.name.endswith("(_handle_results)") and vars(thread).get("_args", [None])[-1]:
            yield "A task of a pool"
        # Compiled code has started a dummy thread, and Python never learns of its end.
        if thread is not threading.main_thread() and thread not in _helpers and type(thread) is not threading._DummyThread:
            yield f"The thread {thread.name}"
    yield from (f"The process {each.name}" for each in multiprocessing.active_children() if each not in _helpers)
    if sys.platform != "linux":
        # The module keeps those that nothing else refers to.
        started = [*_subprocesses, *(vars(subprocess)["_active"] or ())]
        yield from (f"The process {each.args!r:.200}" for each in started if each.poll() is None)
    elif has_started or _overdue or has_children():
        helpers = _helper_processes()
        yield from (f"The process {command!r:.200}" for pid, command in left_processes().items() if pid not in helpers)


def is_awaited() -> bool:
    """Whether work runs that the next call will wait for."""
    return not _is_allowed and any(_running())


def _runs_at_exit(handler: Any) -> bool:
    """A finalizer loses its key when it has run, and needs a priority."""
    return type(handler) is not multiprocessing.util.Finalize or (vars(handler)["_key"] or [None])[0] is not None


def finish() -> None:
    """After a call. It also waits for what the top, an import or the initializer has started, because calls may give that work."""
    global _overdue
    may_run = sys.platform != "linux" or has_started or _tasks or _overdue or threading.active_count() > 1 or has_children()
    if _is_allowed or not (may_run or _exit_handlers):
        return
    end, pause = time.monotonic() + WAIT_SECONDS, 0.0005
    while work := next(_running(), None):
        if work == _overdue or time.monotonic() > end:
            _overdue = work
            message = f"{work} still runs {WAIT_SECONDS:g} s after a call, so what it writes later would be lost."
            raise NotReproducibleError("NOT_SENT", message, path="background", fix=f"Let it end in the call. {_FIX}")
        time.sleep(pause := min(2 * pause, 0.05))
    _overdue = None
    if any(map(_runs_at_exit, _exit_handlers)):
        message = "The program has registered a function for the exit of its worker, but a worker runs none."
        raise NotReproducibleError("NOT_SENT", message, path="background", fix=f"Do its work in the call. {_FIX}")


def held_open(files: Collection[str]) -> set[str]:
    """Those that another process has open."""
    return {each for pid in (left_processes() if files and _is_allowed else ()) for each in open_files(pid) if each in files}
