"""The grid as a `concurrent.futures.Executor`."""

from __future__ import annotations

import atexit
import concurrent.futures
import copy
import functools
import itertools
import math
import os
import sys
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Generator, Hashable, Iterable, Iterator, Mapping
from os import getpid
from types import CodeType, TracebackType
from typing import Any, Literal, ParamSpec, TypeVar

from . import _detached
from ._batches import Call, Receiver
from ._connection import Connection
from ._dask import compute_graph, is_dask_batch, submit_batch
from ._dependencies import add_results, futures_of
from ._dispatcher import Dispatcher
from ._errors import AuthenticationError, TooLargeError, UnpicklableError
from ._futures import Future, Slot
from ._options import (
    INITIALIZER,
    MAX_RESULT_MIB,
    Options,
    Paths,
    check_control,
    mebibytes,
    output_patterns,
    paths_of,
    reservations,
    systems_of,
    uses_of,
)
from ._pickler import sent_globals
from ._pickling import Packed, pickle_whole
from ._program.top import current_top
from ._script_globals import PlainFunction
from ._worker.messages import Control

P = ParamSpec("P")
T = TypeVar("T")

_dispatchers: weakref.WeakSet[Dispatcher] = weakref.WeakSet()


class Executor(concurrent.futures.Executor):
    """Runs calls on the grid, in sandboxed Python processes that each serve many calls (docs/programs/python.md).

    The first call connects, and gives the workers this program's Python version, packages and own modules. A call may run more than once if
    a machine is lost, but its result is delivered once.

    Args:
        max_workers: the most calls that run at the same time. By default, as many as the grid allows.
        pip, conda: further packages for the workers, or other versions.
        cpus, memory, gpus: what each worker reserves; by default 1, "2G" and 0. `memory` is also its limit: text such as "8G", or MiB.
            Without it, the reservation follows the measured use, and calls that run out are repeated with more.
        gpu_memory, gpu_type: only GPUs of at least this size, or with this text in their vendor or name. Each implies one GPU.
        uses: the counted resources that each worker holds, such as "matlab" or {"matlab": 2}. An idle worker then ends.
        files: files, folders and patterns to send at once. Without them, a call that misses a file runs again with the project's files.
        outputs: only these files, folders and patterns arrive before a call's result. By default all that it writes, except caches.
        env: further environment variables of the workers. They get those of this process, unless they look secret.
        run_main: False does not run the script above its `__main__` guard on the workers, and sends its functions by value.
        background: True lets threads and processes, such as a server, outlive their call. Their files arrive only with later calls.
        retries: how often a call that raises an Exception is tried again, at once and in the same worker.
        durable: store each result, with a receipt, before it is delivered. False makes a single call about three times as fast.
        os: the systems that may run calls: "linux" (the default), "windows", "macos", several of them, or "any".
        power: "any" also uses machines that run on battery. By default "mains".
        copies: False gives a suspended or overdue call no spare copy on another machine.
        watch: False does not record which files the calls' libraries and subprocesses missed.
        pool: run only in this device pool, or in these.
        initializer, initargs: called once in each worker. The globals that it sets keep their values there.
        max_tasks_per_child: the calls after which a worker's process is replaced by a new one.
        pickle_results: accept results of any class. Loading a pickle runs code, so the calls then run on trusted devices only.
        result_limit: the size of one result.
        time_limit: the seconds after which a call is ended. By default a day.
        name: the job's name; by default that of the script.
        job: further fields of the job spec, such as `priority`, `network` or `secrets`.
        progress: explain on stderr why calls wait.
        url, key, pin: by default those of the command line: CORPGRID_URL, CORPGRID_KEY and CORPGRID_PIN, or the stored login.
    """

    def __init__(
        self,
        max_workers: int | None = None,
        *,
        pip: str | Iterable[str] | None = None,
        conda: str | Iterable[str] | None = None,
        cpus: float | None = None,
        memory: str | int | None = None,
        gpus: int = 0,
        gpu_memory: str | int | None = None,
        gpu_type: str | None = None,
        uses: str | Mapping[str, int] | None = None,
        pool: str | Iterable[str] | None = None,
        initializer: Callable[..., object] | None = None,
        initargs: Iterable[Any] = (),
        pickle_results: bool = False,
        result_limit: str | int = "256M",
        time_limit: float | None = None,
        name: str | None = None,
        job: Mapping[str, Any] | None = None,
        progress: bool = True,
        url: str | None = None,
        key: str | None = None,
        pin: str | None = None,
        files: Paths = None,
        outputs: Paths = None,
        env: Mapping[str, str] | None = None,
        retries: int = 0,
        durable: bool = True,
        os: str | Iterable[str] | None = None,
        power: str | None = None,
        copies: bool = True,
        watch: bool = True,
        max_tasks_per_child: int | None = None,
        run_main: bool = True,
        background: bool = False,
    ) -> None:
        if initializer is not None and not callable(initializer):
            raise TypeError("initializer must be a callable")
        start = None if initializer is None else (initializer, tuple(initargs))
        self._options = Options(
            max_workers=max_workers,
            pip=_reusable(pip),
            conda=_reusable(conda),
            **reservations(cpus, memory, job or {}),
            gpus=gpus or int(gpu_memory is not None or gpu_type is not None),
            gpu_mib=None if gpu_memory is None else mebibytes(gpu_memory, "gpu_memory", 2**24),
            gpu_type=gpu_type,
            uses=uses_of(uses),
            systems=systems_of((job or {}).get("constraints", {}).get("os") if os is None else os),
            power=power,
            copies=copies,
            watch=watch,
            pools=(pool,) if isinstance(pool, str) else tuple(pool or ()),
            initializer=start and pickle_whole(start, INITIALIZER, current_top(run_main, for_calls=False)),
            start=start,
            run_main=run_main,
            background=background,
            pickle_results=pickle_results,
            result_mib=mebibytes(result_limit, "result_limit", MAX_RESULT_MIB),
            time_limit=time_limit,
            name=name or _program_name(),
            job=copy.deepcopy(dict(job or {})),
            progress=progress,
            files=paths_of(files, "files"),
            outputs=None if outputs is None else output_patterns(outputs),
            env=dict(env or {}),
            retries=retries,
            durable=durable,
            max_tasks_per_child=max_tasks_per_child,
        )
        self._connect = functools.partial(_connect, url, key, pin)
        self._dispatcher = Dispatcher(self._connect, self._options)
        self._control = Control(retries)
        self._parent: Executor | None = None
        self._last_function: tuple[Packed | None, PlainFunction | None] = None, None
        self._process = getpid()
        _dispatchers.add(self._dispatcher)
        weakref.finalize(self, self._dispatcher.close, False).atexit = False

    @property
    def _max_workers(self) -> int:
        """Dask keeps this many tasks in progress."""
        return self._options.max_workers or self._dispatcher.session().workers

    def submit(self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> concurrent.futures.Future[T]:
        """Schedules `fn(*args, **kwargs)`. The function and the arguments are pickled at once, so later changes do not reach the call.

        A future among them, at any depth, is replaced by its result. The call waits for it without a worker, and inherits its exception.

        Raises a GridError if the grid cannot be used. The future has all other errors.
        """
        if is_dask_batch(fn):
            return submit_batch(self.submit, current_top(self._options.run_main), args[0])
        future: Future[T] = Future(self._dispatcher.abort)
        try:
            self._add(self._pack_function(fn), _kind_of(fn), args, kwargs, future)
        except (UnpicklableError, TooLargeError) as error:
            future.set_exception(error)
        return future

    def __call__(self, graph: Any, keys: Any, **options: Any) -> Any:
        """Computes a graph for Dask, as in `array.compute(scheduler=grid)`. Only the requested values are downloaded."""
        top = current_top(self._options.run_main)
        return compute_graph(self.with_options(keep=self._options.durable).submit, top, self._max_workers, graph, keys, **options)

    def with_options(self, *, retries: int | None = None, time_limit: float | None = None, keep: bool | None = None) -> Executor:
        """This executor with other options for some calls, as in `grid.with_options(retries=2).submit(fetch, url)`.

        It shares the workers, and its `shutdown` is that of this executor. `time_limit` is in seconds for each try, and can only be
        shorter than the executor's. A call that exceeds it ends its worker, and raises WorkerError.

        With `keep`, a large result stays on the grid until `result()` asks for it. Calls that take its future read it there.
        """
        given: dict[str, Any] = {"retries": retries, "time_limit": time_limit, "keeps": keep}
        control = self._control._replace(**{name: value for name, value in given.items() if value is not None})
        check_control(control.retries, control.time_limit)
        if not isinstance(control.keeps, bool):
            raise TypeError("keep must be True or False")
        if control.keeps and not self._options.durable:
            raise ValueError("keep needs stored results, so it cannot be combined with durable=False")
        if time_limit is not None and time_limit > (most := self._options.time_limit or 86_400):
            raise ValueError(f"time_limit exceeds the executor's limit of {most} s; raise that with Executor(time_limit=...)")
        view = copy.copy(self)
        view._control, view._parent = control, self  # An executor without a reference shuts down.
        return view

    def cancel(self, future: concurrent.futures.Future[Any]) -> bool:
        """Cancels a call of this executor, and unlike `Future.cancel` also stops a running one. Returns False if it has already finished.

        `future.result()` then raises CancelledError. Stopping a call ends its worker, and the calls that were batched with it run again.
        """
        if not isinstance(future, Future) or not future.is_of(self._dispatcher):
            raise ValueError("the future is not from this executor")
        if future.cancel():
            return True
        try:
            future.set_exception(concurrent.futures.CancelledError("the call was cancelled"))
        except concurrent.futures.InvalidStateError:
            return False
        self._dispatcher.stop(future)
        return True

    def map(
        self,
        fn: Callable[..., T],
        *iterables: Iterable[Any],
        timeout: float | None = None,
        chunksize: int = 1,
        buffersize: int | None = None,
        detach: str | None = None,
    ) -> Iterator[T]:
        """Like the built-in `map`, with the calls running in parallel. Closing the iterator cancels the calls that have not started.

        `chunksize` has no effect, because calls are batched by their measured time. The iterables are read at once, unless `buffersize`
        limits the number of calls whose results have not been yielded.

        With `detach`, all calls are on the grid when `map` returns, and keep running without this process. `collect` gets their results
        by that name. So does a `map` with the same name and the same calls, which are not run again; other calls raise ConflictError.
        """
        if chunksize < 1:
            raise ValueError("chunksize must be >= 1.")
        if buffersize is not None and not isinstance(buffersize, int):
            raise TypeError("buffersize must be an integer or None")
        if buffersize is not None and buffersize < 1:
            raise ValueError("buffersize must be None or > 0")
        if detach is not None:
            if buffersize is not None:
                raise ValueError("buffersize cannot be combined with detach, which sends all calls at once")
            if not self._options.durable:
                raise ValueError("detach needs stored results, so it cannot be combined with durable=False")
            _check_name(detach)
            function, kind, slot = self._pack_function(fn, True, is_detached=True), _kind_of(fn), Slot(threading.Condition())
            calls = [self._call(function, kind, args, {}, slot) for args in zip(*iterables, strict=False)]
            for call in calls:
                call.control = call.control._replace(keeps=False)
                if futures_of(call):
                    add_results(call, self._dispatcher.session().packer, None)
            spec = self._dispatcher.current_spec()
            _detached.start(self._dispatcher.session().connection, spec, detach, calls, self._options.is_single, self._dispatcher.origin)
            return self._collect(detach, timeout, return_exceptions=False, is_late=False)
        deadline = None if timeout is None else time.monotonic() + timeout
        pending = self._slots(fn, zip(*iterables, strict=False))
        slots: deque[Slot] = deque()
        try:
            slots.extend(itertools.islice(pending, buffersize))
        except KeyboardInterrupt:
            self._dispatcher.abort()
            raise
        return _results(slots, pending, deadline, self._dispatcher)

    def collect(self, name: str, *, timeout: float | None = None, return_exceptions: bool = False) -> Iterator[Any]:
        """The results of `map(..., detach=name)`, in order and each once. It waits for them; leaving it cancels nothing.

        As in `map`, the exception of a call ends the iteration, unless `return_exceptions` yields it instead. The executor needs the
        `outputs` and `pickle_results` of the map. The grid keeps the results until the job is deleted. Raises NotFoundError.
        """
        _check_name(name)
        return self._collect(name, timeout, return_exceptions, is_late=True)

    def _collect(self, name: str, timeout: float | None, return_exceptions: bool, is_late: bool) -> Iterator[Any]:
        deadline = math.inf if timeout is None else time.monotonic() + timeout

        def check_time() -> None:
            if time.monotonic() > deadline:
                raise concurrent.futures.TimeoutError

        def results() -> Iterator[Any]:
            with connection:
                for value, error in collection.endings(check_time):
                    if error is not None and not return_exceptions:
                        raise error
                    yield value if error is None else error

        connection = self._connect()  # Its own, so that the results can be read after a shutdown.
        iterator = results()
        weakref.finalize(iterator, connection.close)
        collection = _detached.Collection(connection, self._options.in_working_directory(), name, self._dispatcher.origin, is_late)
        return iterator

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Takes no more calls, and closes the job when the remaining ones have finished."""
        if self._process != getpid():
            return
        try:
            self._dispatcher.close(wait, cancel_futures)
        except KeyboardInterrupt:
            self._dispatcher.abort()
            raise

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> Literal[False]:
        if isinstance(error, KeyboardInterrupt):
            self._dispatcher.abort()
        self.shutdown(wait=not isinstance(error, KeyboardInterrupt))
        return False

    def _pack_function(self, fn: Callable[..., object], is_thorough: bool = False, is_detached: bool = False) -> tuple[Packed, Packed]:
        """The function, and the settings of the program at this moment."""
        if self._process != getpid():
            raise RuntimeError("an executor cannot be used after a fork; create one in this process")
        session = self._dispatcher.session()
        if not is_detached:
            session.add_project()
        last, plain = self._last_function
        indirect = [("__main__", name) for name in session.packer.top.indirect] if session.packer.top else []
        if last is not None and plain is not None and not indirect and plain.is_still(fn):
            return last, self._dispatcher.settings(is_thorough)
        try:
            # A worker may have these from an earlier call.
            also = *session.initial_globals, *filter(sent_globals.__contains__, indirect)
            packed = session.packer.pack(fn, "the function", takes_futures=True, also=also)
        except UnpicklableError:
            # A global that only the initializer's code reads, such as a connection, stays as the worker has it.
            packed = session.packer.pack(fn, "the function", takes_futures=True, also=())
        # One object for equal functions, so that the waiting calls and their batch hold it once.
        packed = last if packed == last else packed
        self._last_function = (None, None) if packed.futures else (packed, PlainFunction(fn, packed.pickled[1]))
        return packed, self._dispatcher.settings(is_thorough)

    def _call(self, packed: tuple[Packed, Packed], kind: Hashable, args: tuple[Any, ...], kwargs: dict[str, Any], to: Receiver) -> Call:
        return Call(packed[0], self._dispatcher.session().packer.pack_arguments(args, kwargs), kind, to, packed[1], self._control)

    def _add(self, packed: tuple[Packed, Packed], kind: Hashable, args: tuple[Any, ...], kwargs: dict[str, Any], to: Receiver) -> None:
        self._dispatcher.add(self._call(packed, kind, args, kwargs, to))

    def _slots(self, fn: Callable[..., object], rows: Iterator[tuple[Any, ...]]) -> Generator[Slot, None, None]:
        changed, kind, function = threading.Condition(), _kind_of(fn), None
        for args in rows:
            slot = Slot(changed)
            try:
                function = function or self._pack_function(fn, True)
                self._add(function, kind, args, {}, slot)
            except (UnpicklableError, TooLargeError) as error:
                slot.set_exception(error)
            del args
            yield slot


def _results(slots: deque[Slot], pending: Iterator[Slot], deadline: float | None, dispatcher: Dispatcher) -> Iterator[Any]:
    try:
        while slots:
            try:
                if not slots[0].wait(None if deadline is None else deadline - time.monotonic()):
                    raise concurrent.futures.TimeoutError
                slots.extend(itertools.islice(pending, 1))
            except KeyboardInterrupt:
                dispatcher.abort()
                raise
            yield slots.popleft().take()
    finally:
        for slot in slots:
            slot.cancel()


def _connect(url: str | None, key: str | None, pin: str | None) -> Connection:
    try:
        return Connection(url, key, pin)
    except AuthenticationError as error:
        if "CORPGRID_WORKER" in os.environ:
            error.fix = "A worker has no key. Submit these calls from the client, or use a multiprocessing.Pool with Executor(cpus=N)."
        raise


def _check_name(name: str) -> None:
    if not (isinstance(name, str) and 0 < len(name) <= 120 and name.isprintable() and name == name.strip()):
        raise ValueError(f"detach takes a name of 1 to 120 characters, not {name!r}")


def _kind_of(fn: Any) -> Hashable:
    """Identifies the code of a callable without keeping the callable."""
    while isinstance(fn, functools.partial):
        fn = fn.func
    name = getattr(fn, "__code__", None) or getattr(fn, "__qualname__", None)
    return name if isinstance(name, CodeType | str) else type(fn).__qualname__


def _reusable(packages: Any) -> list[str]:
    items = [packages] if isinstance(packages, str | os.PathLike) else packages or []
    return [os.fspath(each) if isinstance(each, os.PathLike) else each for each in items]


def _program_name() -> str:
    return os.path.basename(getattr(sys.modules.get("__main__"), "__file__", None) or "python")[:100]


@atexit.register
def _finish_at_exit() -> None:
    """Waits for the calls, as the standard executors do, unless Ctrl-C ends the program."""
    dispatchers = list(_dispatchers)
    try:
        if hasattr(sys, "ps1") or not isinstance(getattr(sys, "last_value", None), KeyboardInterrupt):
            for dispatcher in dispatchers:
                dispatcher.close(wait=True)
    finally:
        for dispatcher in dispatchers:
            if dispatcher.unfinished:
                dispatcher.abort()
            else:
                dispatcher.close(wait=True)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_dispatchers.clear)
