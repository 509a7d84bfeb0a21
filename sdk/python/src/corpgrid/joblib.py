"""Importing this module registers the joblib backend "corpgrid".

    with joblib.parallel_config(backend="corpgrid", memory="4G"):
        GridSearchCV(model, candidates, n_jobs=-1).fit(x, y)

Further arguments of `parallel_config` or `Parallel` are those of `corpgrid.Executor`, or `executor=` with an existing one.
"""

import functools
import os
import threading
import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import Any

import joblib
from joblib._parallel_backends import AutoBatchingMixin, FallbackToBackend, ParallelBackendBase, ThreadingBackend
from joblib.externals import loky

from ._console import notice
from ._errors import ResultError
from ._executor import Executor
from ._pickling import may_be_large

__all__ = ["Backend"]

_lock = threading.Lock()
_shared: list[tuple[object, Executor]] = []
_JOBLIB_OPTIONS = ("max_nbytes", "temp_folder", "mmap_mode", "prefer", "require", "verbose", "context")
"""joblib passes these to every backend."""
_LOCAL_FIX = "With pickle_results=True it runs on the trusted devices."


@functools.cache
def _local_pool() -> Any:
    """Processes, as with joblib's default backend. They end when they have been idle for ten seconds."""
    threads = {name: os.environ.get(name, "1") for name in ParallelBackendBase.MAX_NUM_THREADS_VARS}
    return loky.ProcessPoolExecutor(loky.cpu_count(), timeout=10, env=threads)


def _submit_locally(batch: Callable[[], list[Any]]) -> Any:
    try:
        return _local_pool().submit(batch)
    except loky.BrokenProcessPool:
        _local_pool.cache_clear()
        return _local_pool().submit(batch)


def _shared_executor(options: dict[str, Any]) -> Executor:
    """Loops with equal options share an executor, so their workers stay warm. One that is dropped closes its job after its last use."""
    # An executor does nothing before its first call. Its options are copies, with the pickle of the initializer and its arguments.
    new = Executor(**options)
    key = new._options, [options.get(name) for name in ("url", "key", "pin")]
    with _lock:
        for known, executor in _shared:
            if known == key:
                return executor
        _shared[:] = [(key, new), *_shared[:3]]
        return new


def _executor_for(options: dict[str, Any], n_jobs: int | None = None) -> Executor:
    others = {name: value for name, value in options.items() if name != "executor"}
    if (given := options.get("executor")) is None:
        return _shared_executor({"max_workers": n_jobs, **others} if n_jobs is not None and n_jobs > 1 else others)
    if others:
        raise TypeError(f"{next(iter(others))} cannot be combined with executor")
    return given  # type: ignore[no-any-return]


def _name_of(batch: Any) -> str:
    function = batch.items[0][0]
    return str(getattr(function, "__qualname__", type(function).__qualname__))


def _run(batch: Callable[[], list[Any]], *_large: object) -> list[Any]:
    """The large arguments of the batch are also passed on their own, where the executor recognizes them from task to task."""
    return batch()


class Backend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]
    """Runs joblib's tasks on the grid. `n_jobs=-1` uses all of it, and `n_jobs=1` runs in this process."""

    supports_retrieve_callback = True

    def __init__(self, nesting_level: int | None = None, **options: Any) -> None:
        super().__init__(nesting_level=nesting_level)
        self._options = {name: list(value) if isinstance(value, Iterator) else value for name, value in options.items()}
        self._executor = _executor_for(self._options)
        self._futures: set[Future[Any]] = set()
        self._aborted: weakref.WeakSet[Future[Any]] = weakref.WeakSet()
        self._local: set[object] = set()
        """The functions of the current loop whose results cannot travel."""

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        # With 1, joblib would run the tasks in this process.
        return max(2, self._executor._max_workers + 1 + n_jobs) if n_jobs is not None and n_jobs < 0 else n_jobs or 1

    def configure(self, n_jobs: int | None = 1, parallel: Any = None, **given: Any) -> int:
        # `Parallel(backend="corpgrid")` creates a new backend, which must keep the pool of the surrounding `parallel_config`.
        outer = joblib.parallel.get_active_backend()[0]
        inherited = self._options or (outer._options if isinstance(outer, Backend) else {})
        self._executor = _executor_for({**inherited, **{name: given[name] for name in given if name not in _JOBLIB_OPTIONS}}, n_jobs)
        # Such loops, for example that of a random forest, return fitted objects, which are not data.
        if given.get("prefer") == "threads" and not self._executor._options.pickle_results:
            if n_jobs != 1:
                notice(f"a loop that prefers threads runs on this machine. {_LOCAL_FIX}")
            raise FallbackToBackend(ThreadingBackend(nesting_level=self.nesting_level))
        self.parallel, self._local = parallel, set()
        return self.effective_n_jobs(n_jobs)

    def submit(self, func: Any, callback: Callable[[Future[Any]], object] | None = None) -> Future[Any]:
        outcome: Future[Any] = Future()
        if callback is not None:
            outcome.add_done_callback(callback)
        self._start(func, outcome)
        return outcome

    def _start(self, batch: Any, outcome: Future[Any]) -> None:
        large = {id(value): value for _, args, kwargs in batch.items for value in (*args, *kwargs.values()) if may_be_large(value)}
        is_local = _name_of(batch) in self._local
        future: Future[Any] = Future()
        try:
            future = _submit_locally(batch) if is_local else self._executor.submit(_run, batch, *large.values())
        except Exception as error:  # joblib also submits from callbacks, where an exception would be lost.
            future.set_exception(error)
        self._futures.add(future)
        future.add_done_callback(functools.partial(self._finish, batch, outcome, is_local))

    def _finish(self, batch: Any, outcome: Future[Any], is_local: bool, future: Future[Any]) -> None:
        is_wanted = future not in self._aborted
        self._futures.discard(future)
        if future.cancelled():
            outcome.cancel()
        elif (error := future.exception()) is None:
            outcome.set_result(future.result())
        elif is_wanted and not is_local and type(error) is ResultError and error.code == "RESULT_NOT_DATA" and self._is_like_client():
            notice(f"the loop over {_name_of(batch)} runs on this machine, because its results are not data. {_LOCAL_FIX}")
            self._local.add(_name_of(batch))
            self._start(batch, outcome)
        else:
            outcome.set_exception(error)

    def _is_like_client(self) -> bool:
        """Whether a task gives the same result here as on a worker."""
        options = vars(self._executor._options)
        return not any(options.get(name) for name in ("initializer", "pip", "conda", "gpus", "gpu_memory", "gpu_type", "uses", "env"))

    apply_async = submit  # The name before joblib 1.5.

    def retrieve_result_callback(self, out: Future[Any]) -> Any:
        return out.result()

    def terminate(self) -> None:
        self.reset_batch_stats()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        futures = set(self._futures)
        self._aborted.update(futures)
        # Ending the job stops all running calls at once, but other loops may be using it.
        self._executor._dispatcher.abort(owned=futures)
        for future in futures:
            future.cancel()


joblib.register_parallel_backend("corpgrid", Backend)
