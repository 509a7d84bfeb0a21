"""Runs Dask's graphs with its local scheduler. With `scheduler=`, large intermediate values stay on the grid, but not with `pool=`.

Dask assumes two things of an executor that do not hold for the grid. Its default shuffle expects one temporary folder for all workers, so
that data is kept on the client instead. Its "processes" scheduler unpickles what a worker returns, so it gets only pickles made here.
"""

from __future__ import annotations

import functools
import importlib
import os
import re
import sys
import tempfile
import threading
import uuid
import weakref
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from ._decode import malformed
from ._decode.checks import exact
from ._futures import Future as GridFuture
from ._pickling import pickle_whole
from ._program.top import Top
from ._worker.dask_tasks import Bucket, Shuffle, run_task, task_result

_STORE_KEY = re.compile(r"z?partd-[0-9a-f]{32}")
_alive: weakref.WeakValueDictionary[str, Any] = weakref.WeakValueDictionary()
"""The stores and the results that pickles refer to, by name."""


def is_dask_batch(function: object) -> bool:
    return function is getattr(sys.modules.get("dask.local"), "batch_execute_tasks", is_dask_batch)


class _Store:
    """The data of one shuffle, in a temporary file. It lives as long as Dask holds it as the result of a task."""

    def __init__(self) -> None:
        self._name = uuid.uuid4().hex
        self._file = tempfile.TemporaryFile(dir=sys.modules["dask"].config.get("temporary_directory", None))  # noqa: SIM115
        self._places: dict[int, list[tuple[int, int]]] = {}
        self._lock = threading.Lock()
        _alive[self._name] = self
        weakref.finalize(self, self._file.close)

    def __reduce__(self) -> tuple[Any, ...]:
        return Shuffle, (self._name,)

    def add(self, number: int, part: object, top: Top | None) -> None:
        data = pickle_whole(part, "a part of a shuffle", top)
        with self._lock:
            self._places.setdefault(number, []).append((self._file.seek(0, os.SEEK_END), len(data)))
            self._file.write(data)

    def read(self, number: int) -> list[bytes]:
        parts = []
        with self._lock:
            for offset, size in self._places.get(number, ()):
                self._file.seek(offset)
                parts.append(self._file.read(size))
        return parts


def _store_of(bucket: Any) -> _Store:
    is_valid = type(bucket) is tuple and [type(part) for part in bucket] == [str, int]
    if is_valid and isinstance(store := _alive.get(bucket[0]), _Store):
        return store
    raise malformed("it names an unknown shuffle")


class _Reference:
    """Its pickle loads as the very same value, so no constructor runs on what a worker has sent."""

    def __init__(self, value: object) -> None:
        self.value, self._name = value, uuid.uuid4().hex
        _alive[self._name] = self

    def __reduce__(self) -> tuple[Any, ...]:
        return _referred, (self._name,)


def _referred(name: str) -> object:
    return _alive[name].value


class _Answers(list[tuple[Any, Any, bool]]):
    """What `batch_execute_tasks` returns: the key, the packed outcome and whether it failed, for each task."""

    def __init__(self) -> None:
        self._references: list[_Reference] = []

    def add(self, key: object, outcome: object, has_failed: bool, dumps: Callable[[object], object]) -> None:
        self._references.append(reference := _Reference(outcome))
        packed = dumps(reference)
        self.append((key, outcome if packed is reference else packed, has_failed))


class _KeptTask:
    """Stands for the result of a task in Dask's cache."""

    def __init__(self, call: Future[Any]) -> None:
        self.call = call

    def __reduce__(self) -> tuple[Any, ...]:
        return task_result, (self.call,)


def _downloaded(value: Any) -> Any:
    if type(value) is not _KeptTask:
        return value
    returned = value.call.result()
    if type(returned) is not tuple or len(returned) != 5 or (returned[2] is True and type(returned[1]) is not list):
        raise malformed("the result of a task is invalid")
    return task_result(returned)


def compute_graph(submit: Callable[..., Future[Any]], top: Top | None, workers: int, graph: Any, keys: Any, **options: Any) -> Any:
    """`submit` keeps results on the grid."""
    dask, local = sys.modules["dask"], sys.modules["dask.local"]
    # These give the values of tasks to code in this process.
    callbacks = options.get("callbacks") or importlib.import_module("dask.callbacks").Callback.active
    readers = [type(getattr(each[3], "__self__", None)).__module__ for each in callbacks if each[3]]
    reruns = options.get("rerun_exceptions_locally") or dask.config.get("rerun_exceptions_locally", False)
    keeps = all(each.startswith(("dask.diagnostics", "tqdm")) for each in readers) and not reruns and options.get("cache") is None
    options.pop("num_workers", None)
    # A second task for each worker hides the round trip.
    results = local.get_async(lambda _, tasks: submit_batch(submit, top, tasks, keeps), 2 * workers, graph, keys, **options)

    def download(key: Any, result: Any) -> Any:
        return tuple(map(download, key, result)) if isinstance(key, list) else _downloaded(result)

    return download(keys, results)


def submit_batch(submit: Callable[..., Future[Any]], top: Top | None, tasks: Any, keeps: bool = False) -> Future[Any]:
    """Each task becomes a call of its own. A task that reads a shuffle is sent again with the data that it has asked for."""
    batch: Future[Any] = Future()
    batch.set_running_or_notify_cancel()
    answers, lock = _Answers(), threading.Lock()

    def finish(task: tuple[Any, ...], outcome: object, has_failed: bool) -> None:
        with lock:
            answers.add(task[0], outcome, has_failed, task[2])
            if len(answers) == len(tasks):
                batch.set_result(answers)

    def send(task: tuple[Any, ...], received: dict[Bucket, list[bytes]]) -> None:
        _, packed, _, loads, get_id, _ = task
        submit(run_task, packed, loads, get_id, received).add_done_callback(functools.partial(receive, task, received))

    def receive(task: tuple[Any, ...], received: dict[Bucket, list[bytes]], call: Future[Any]) -> None:
        if keeps and isinstance(call, GridFuture) and call.kept() is not None:
            return finish(task, (_KeptTask(call), None), False)
        try:
            missing, result, is_lazy, worker, written = call.result()
            if missing is not None:
                store = _store_of(missing)
                if missing in received:
                    raise malformed("it asks for data that it has got")
                return send(task, {**received, missing: store.read(missing[1])})
            for bucket, parts in written.items():
                for part in parts:
                    _store_of(bucket).add(bucket[1], part, top)
            result = iter(exact(result, list)) if is_lazy is True else result
        except BaseException as error:
            return finish(task, (error, error.__traceback__), True)
        return finish(task, (result, worker), False)

    for task in tasks:
        key = task[0]
        if type(key) is tuple and len(key) == 1 and _STORE_KEY.fullmatch(str(key[0])):
            finish(task, (_Store(), None), False)
        else:
            send(task, {})
    return batch
