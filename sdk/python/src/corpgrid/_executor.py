"""The grid as a `concurrent.futures.Executor`."""

from __future__ import annotations

import atexit
import concurrent.futures
import copy
import functools
import itertools
import os
import sys
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Generator, Hashable, Iterable, Iterator, Mapping
from types import CodeType, TracebackType
from typing import Any, Literal, ParamSpec, TypeVar

from ._batches import Call, Receiver
from ._connection import Connection
from ._dask import is_dask_batch, submit_batch
from ._dispatcher import Dispatcher
from ._errors import TooLargeError, UnpicklableError
from ._futures import Future, Slot
from ._options import MAX_RESULT_MIB, Options, mebibytes, reservations
from ._pickling import Packed, pickle_whole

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
        pool: run only in this device pool, or in these.
        initializer, initargs: called once in each worker. The globals that it sets keep their values there.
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
    ) -> None:
        if initializer is not None and not callable(initializer):
            raise TypeError("initializer must be a callable")
        self._options = Options(
            max_workers=max_workers,
            pip=_reusable(pip),
            conda=_reusable(conda),
            **reservations(cpus, memory, job or {}),
            gpus=gpus,
            pools=(pool,) if isinstance(pool, str) else tuple(pool or ()),
            initializer=None if initializer is None else pickle_whole((initializer, tuple(initargs)), "the initializer or its arguments"),
            pickle_results=pickle_results,
            result_mib=mebibytes(result_limit, "result_limit", MAX_RESULT_MIB),
            time_limit=time_limit,
            name=name or _program_name(),
            job=copy.deepcopy(dict(job or {})),
            progress=progress,
        )
        self._dispatcher = Dispatcher(functools.partial(Connection, url, key, pin), self._options)
        self._last_function: Packed | None = None
        self._process = os.getpid()
        _dispatchers.add(self._dispatcher)
        weakref.finalize(self, self._dispatcher.close, False).atexit = False

    @property
    def _max_workers(self) -> int:
        """Dask keeps this many tasks in progress."""
        return self._options.max_workers or self._dispatcher.session().workers

    def submit(self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> concurrent.futures.Future[T]:
        """Schedules `fn(*args, **kwargs)`. The function and the arguments are pickled at once, so later changes do not reach the call.

        Raises a GridError if the grid cannot be used. The future has all other errors.
        """
        if is_dask_batch(fn):
            return submit_batch(self.submit, args[0])
        future: Future[T] = Future(self._dispatcher.abort)
        try:
            self._add(self._pack_function(fn), _kind_of(fn), args, kwargs, future)
        except (UnpicklableError, TooLargeError) as error:
            future.set_exception(error)
        return future

    def map(
        self,
        fn: Callable[..., T],
        *iterables: Iterable[Any],
        timeout: float | None = None,
        chunksize: int = 1,
        buffersize: int | None = None,
    ) -> Iterator[T]:
        """Like the built-in `map`, with the calls running in parallel. Closing the iterator cancels the calls that have not started.

        `chunksize` has no effect, because calls are batched by their measured time. The iterables are read at once, unless `buffersize`
        limits the number of calls whose results have not been yielded.
        """
        if chunksize < 1:
            raise ValueError("chunksize must be >= 1.")
        if buffersize is not None and not isinstance(buffersize, int):
            raise TypeError("buffersize must be an integer or None")
        if buffersize is not None and buffersize < 1:
            raise ValueError("buffersize must be None or > 0")
        deadline = None if timeout is None else time.monotonic() + timeout
        pending = self._slots(fn, zip(*iterables, strict=False))
        slots: deque[Slot] = deque()
        try:
            slots.extend(itertools.islice(pending, buffersize))
        except KeyboardInterrupt:
            self._dispatcher.abort()
            raise
        return _results(slots, pending, deadline, self._dispatcher)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Takes no more calls, and closes the job when the remaining ones have finished."""
        if self._process != os.getpid():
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

    def _pack_function(self, fn: Callable[..., object]) -> Packed:
        if self._process != os.getpid():
            raise RuntimeError("an executor cannot be used after a fork; create one in this process")
        self._dispatcher.notice_edits()
        packed = self._dispatcher.session().packer.pack(fn, "the function")
        # One object for equal functions, so that the waiting calls and their batch hold it once.
        last = self._last_function
        self._last_function = packed = last if packed == last else packed
        return packed

    def _add(self, function: Packed, kind: Hashable, args: tuple[Any, ...], kwargs: dict[str, Any], receiver: Receiver) -> None:
        arguments = self._dispatcher.session().packer.pack_arguments(args, kwargs)
        self._dispatcher.add(Call(function, arguments, kind, receiver))

    def _slots(self, fn: Callable[..., object], rows: Iterator[tuple[Any, ...]]) -> Generator[Slot, None, None]:
        changed, kind, function = threading.Condition(), _kind_of(fn), None
        for args in rows:
            slot = Slot(changed)
            try:
                function = function or self._pack_function(fn)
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
