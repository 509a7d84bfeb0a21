"""Importing this module registers the joblib backend "corpgrid".

    with joblib.parallel_config(backend="corpgrid", memory="4G"):
        GridSearchCV(model, candidates, n_jobs=-1).fit(x, y)

Further arguments of `parallel_config` are those of `corpgrid.Executor`, or `executor=` with an existing one.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import Any

import joblib
from joblib._parallel_backends import AutoBatchingMixin, FallbackToBackend, ParallelBackendBase, ThreadingBackend

from ._executor import Executor
from ._pickling import may_be_large

__all__ = ["Backend"]

_lock = threading.Lock()
_shared: list[tuple[object, Executor]] = []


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


def _run(batch: Callable[[], list[Any]], *_large: object) -> list[Any]:
    """The large arguments of the batch are also passed on their own, where the executor recognizes them from task to task."""
    return batch()


class Backend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]
    """Runs joblib's tasks on the grid. `n_jobs=-1` uses all of it, and `n_jobs=1` runs in this process."""

    supports_retrieve_callback = True

    def __init__(self, nesting_level: int | None = None, executor: Executor | None = None, **options: Any) -> None:
        super().__init__(nesting_level=nesting_level)
        if executor is not None and options:
            raise TypeError(f"{next(iter(options))} cannot be combined with executor")
        self._given = executor
        self._options = {name: list(value) if isinstance(value, Iterator) else value for name, value in options.items()}
        self._executor = executor or _shared_executor(self._options)
        self._futures: set[Future[Any]] = set()

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        # With 1, joblib would run the tasks in this process.
        return max(2, self._executor._max_workers + 1 + n_jobs) if n_jobs is not None and n_jobs < 0 else n_jobs or 1

    def configure(self, n_jobs: int | None = 1, parallel: Any = None, prefer: str | None = None, **_: Any) -> int:
        # Such loops, for example that of a random forest, return fitted objects, which are not data.
        if prefer == "threads" and not self._executor._options.pickle_results:
            raise FallbackToBackend(ThreadingBackend(nesting_level=self.nesting_level))
        self.parallel = parallel
        if self._given is None:
            is_limited = n_jobs is not None and n_jobs > 1
            self._executor = _shared_executor({"max_workers": n_jobs, **self._options} if is_limited else self._options)
        return self.effective_n_jobs(n_jobs)

    def submit(self, func: Any, callback: Callable[[Future[Any]], object] | None = None) -> Future[Any]:
        large = {id(value): value for _, args, kwargs in func.items for value in (*args, *kwargs.values()) if may_be_large(value)}
        future: Future[Any] = Future()
        try:
            future = self._executor.submit(_run, func, *large.values())
        except Exception as error:  # joblib also submits from callbacks, where an exception would be lost.
            future.set_exception(error)
        self._futures.add(future)
        future.add_done_callback(self._futures.discard)
        if callback is not None:
            future.add_done_callback(callback)
        return future

    apply_async = submit  # The name before joblib 1.5.

    def retrieve_result_callback(self, out: Future[Any]) -> Any:
        return out.result()

    def terminate(self) -> None:
        self.reset_batch_stats()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        futures = set(self._futures)
        # Running calls can be stopped only together with their job, which other loops may be using.
        self._executor._dispatcher.abort(owned=futures)
        for future in futures:
            future.cancel()


joblib.register_parallel_backend("corpgrid", Backend)
