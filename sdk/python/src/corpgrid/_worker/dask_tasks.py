"""Runs one task of Dask. `corpgrid._dask` is the other half."""

import io
import itertools
import pickle
import sys
from collections.abc import Callable, Iterator
from typing import Any

from .._errors import NotReproducibleError
from .kept import Unkept

Bucket = tuple[str, int]
"""The id of a shuffle, and the number of one of its output partitions."""

_NOT_SEQUENCES = (io.IOBase, itertools.count, itertools.cycle, itertools.repeat)
_received: dict[Bucket, list[bytes]] = {}
_written: dict[Bucket, list[Any]] = {}


class _MissingBucket(BaseException):
    """Not an Exception, on which Dask would drop the shuffle."""


class Shuffle:
    """Takes the place of the `partd` store of a disk shuffle, whose folder the workers do not share."""

    def __init__(self, name: str) -> None:
        self.name = name

    def append(self, parts: dict[Any, Any], **_: object) -> None:
        for number, part in parts.items():
            _written.setdefault((self.name, int(number)), []).append(part)

    def get(self, number: int, **_: object) -> Any:
        bucket = self.name, int(number)
        if bucket not in _received:
            raise _MissingBucket(bucket)
        parts = [*map(pickle.loads, _received[bucket]), *_written.get(bucket, ())]
        if all(type(part) is list for part in parts):
            return list(itertools.chain.from_iterable(parts))
        return sys.modules["dask.dataframe.methods"].concat(parts)

    def drop(self) -> None:
        """The client drops the data when Dask releases it."""


def run_task(
    packed: Any, loads: Callable[[Any], Any], get_id: Callable[[], object], received: dict[Bucket, list[bytes]]
) -> tuple[Any, ...]:
    """Returns a bucket that the task lacks, its result, whether that was an iterator, the worker's id, and its additions to buckets."""
    _received.update(received)
    try:
        task, data = loads(packed)
        result = task(data)
        if any(base.__module__.startswith("partd.") for base in type(result).__mro__):
            raise RuntimeError('The workers share no folder for this shuffle. Use dask.config.set({"dataframe.shuffle.method": "tasks"}).')
        # A bag's partition may be lazy.
        is_lazy = isinstance(result, Iterator) and not isinstance(result, _NOT_SEQUENCES)
        # The tasks that fill a bag's shuffle return it, to a barrier that ignores it.
        result = list(result) if is_lazy else None if isinstance(result, Shuffle) else result
        return (Unkept if _written else tuple)((None, result, is_lazy, get_id(), dict(_written)))
    except _MissingBucket as missing:
        return missing.args[0], None, False, None, {}
    finally:
        _received.clear()
        _written.clear()


def task_result(returned: tuple[Any, ...]) -> Any:
    """Unpickles the result of a task, from what `run_task` has returned."""
    return iter(returned[1]) if returned[2] is True else returned[1]


def store_chunk(chunk: Any, out: Any, *args: Any, **kwargs: Any) -> Any:
    """Takes the place of the task of `dask.array.store`."""
    import dask.array.core
    import numpy as np

    if isinstance(out, np.ndarray) or type(getattr(out, "store", None)).__name__ == "MemoryStore":
        fix = "Use target[...] = array.compute(), or store into files."
        raise NotReproducibleError("NOT_SENT", f"dask.array.store would write to a copy of your {type(out).__name__}.", fix=fix)
    store: Any = dask.array.core.load_store_chunk
    return store(chunk, out, *args, **kwargs)
