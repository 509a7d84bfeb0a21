"""Futures as arguments, and results that stay on the grid."""

import concurrent.futures
import dataclasses
import functools
import operator
import pickle
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import dask.array
import dask.bag
import dask.dataframe
import numpy as np
import pytest
from local_grid import LocalGrid, files_in

import corpgrid
from corpgrid._worker import kept
from corpgrid._worker.encode import encode
from corpgrid._worker.messages import RECORD, Outcome

pytestmark = pytest.mark.timeout(120)
SIZE = 300_000
arrays: Any = dask.array
bags: Any = dask.bag
frames: Any = dask.dataframe


@pytest.fixture
def grid(monkeypatch: pytest.MonkeyPatch) -> LocalGrid:
    grid = LocalGrid(2)
    for patch in grid.patches():
        monkeypatch.setattr(*patch)
    return grid


@pytest.fixture
def executor(grid: LocalGrid) -> Iterator[Any]:
    with corpgrid.Executor(2) as executor:
        yield executor


def blob(executor: Any, seed: int, size: int = SIZE) -> Any:
    return executor.with_options(keep=True).submit(lambda: random.Random(seed).randbytes(size))


def test_futures_become_their_results_at_any_depth(executor: Any) -> None:
    one, other = executor.submit(int, 1), concurrent.futures.Future[int]()
    waiting = executor.submit(functools.partial(lambda *args, **kwargs: (args, kwargs), one), [{"a": (other, one)}], last=other)
    assert list(executor.map(operator.add, [one, one], [1, one])) == [2, 2]
    assert not waiting.done()
    other.set_result(2)
    assert waiting.result() == ((1, [{"a": (2, 1)}]), {"last": 2})


def test_a_long_chain_inherits_an_error_or_a_cancellation(executor: Any) -> None:
    failing, cancelled, never = (concurrent.futures.Future[int]() for _ in range(3))
    ends = [functools.reduce(lambda last, _: executor.submit(max, last, never), range(2000), start) for start in (failing, cancelled)]
    failing.set_exception(KeyError("first"))
    cancelled.cancel()
    assert concurrent.futures.wait(ends).not_done == set()
    assert (repr(ends[0].exception()), ends[1].cancelled()) == ("KeyError('first')", True)


def test_a_blocked_call_can_be_cancelled_and_does_not_hold_up_the_shutdown(executor: Any) -> None:
    one, other = (executor.submit(abs, concurrent.futures.Future()) for _ in range(2))
    assert one.cancel()
    executor.shutdown(cancel_futures=True)
    assert other.cancelled()


@pytest.mark.slow
def test_a_kept_result_crosses_the_link_only_when_it_is_asked_for_even_after_the_shutdown(grid: LocalGrid, executor: Any) -> None:
    parts = [blob(executor, seed) for seed in range(4)]
    assert executor.submit(lambda parts: [part[:4] for part in parts], parts).result() == [random.Random(n).randbytes(4) for n in range(4)]
    executor.shutdown()
    assert grid.downloaded + grid.uploaded < SIZE / 10
    assert parts[2].result() == random.Random(2).randbytes(SIZE)
    assert parts[2].result() is parts[2].result()


@pytest.mark.slow
@pytest.mark.parametrize("size", [10, kept.MIN_KEPT_BYTES - 6, kept.MIN_KEPT_BYTES - 5, SIZE])
def test_any_number_of_kept_results_of_any_size_reach_a_call(executor: Any, size: int) -> None:
    parts = [blob(executor, seed, size) for seed in range(70)]
    for part in parts[:60]:
        part.exception()
    wanted = [random.Random(seed).randbytes(size) for seed in range(70)]
    assert executor.submit(lambda parts: [part[-8:] for part in parts], parts).result() == [part[-8:] for part in wanted]
    assert list(executor.with_options(keep=True).map(bytes, parts)) == wanted


@pytest.mark.slow
@pytest.mark.parametrize("count", [10, SIZE])
def test_a_kept_result_reaches_later_calls_without_the_changes_of_the_program(executor: Any, count: int) -> None:
    numbers = executor.with_options(keep=True).submit(list, range(count))
    numbers.result().reverse()
    assert executor.submit(operator.getitem, numbers, 0).result() == 0


def test_a_worker_cannot_ask_for_a_class_that_it_has_not_got(grid: LocalGrid, executor: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("__main__.Billing", type("Billing", (), {"__module__": "__main__"}), raising=False)
    output = blob(executor, 1)
    output.exception()
    forged = encode((output.kept().name, [("__main__", "Billing", None)]), 1000)
    assert output.kept().output.result_of(bytes(forged)).classes == []


@pytest.mark.slow
def test_the_class_of_a_kept_object_reaches_the_next_worker(executor: Any) -> None:
    @dataclasses.dataclass
    class Sample:
        data: bytes

    sample = executor.with_options(keep=True).submit(lambda: Sample(bytes(SIZE)))
    assert executor.submit(lambda sample: len(sample.data), sample).result() == SIZE


@pytest.mark.slow
def test_the_result_of_another_executor_passes_through_the_client(grid: LocalGrid, executor: Any) -> None:
    with corpgrid.Executor(2) as other:
        assert other.submit(len, blob(executor, 1)).result() == SIZE
    assert grid.downloaded > SIZE


def test_a_worker_loads_no_pickle_that_another_machine_has_kept(grid: LocalGrid, executor: Any, tmp_path: Path) -> None:
    class Payload:
        def __reduce__(self) -> Any:
            return Path.mkdir, (tmp_path / "ran",)

    def forge(output: bytes) -> bytes:
        if not output.startswith(kept.MAGIC):
            return output
        files = files_in(output)
        name, parts = kept.file_of(Outcome.PICKLE, pickle.dumps((Payload(), bytes(SIZE))))
        head = files.pop(kept.HEAD)
        assert head[1 : RECORD.size][0] == Outcome.KEPT
        return b"".join(kept.file_set(head.replace(next(iter(files)).encode(), name.encode()), {name: parts}))

    grid.forge = forge
    forged = blob(executor, 1)
    for future in (executor.submit(len, forged), forged):
        with pytest.raises(corpgrid.ResultError, match="kept result is invalid"):
            future.result()
    assert list(tmp_path.iterdir()) == []


def test_a_kept_output_cannot_bring_other_files(grid: LocalGrid, executor: Any) -> None:
    grid.forge = lambda output: output.replace(b'"path":"-"', b'"path":"x"')
    with pytest.raises(corpgrid.ResultError, match="list of its kept results"):
        blob(executor, 1).result()


def test_keep_needs_stored_results() -> None:
    with pytest.raises(ValueError, match="durable=False"):
        corpgrid.Executor(durable=False).with_options(keep=True)


@pytest.mark.slow
def test_dask_keeps_its_chunks_on_the_grid(grid: LocalGrid, executor: Any) -> None:
    table = arrays.random.default_rng(1).random((1000, 1000), chunks=500)
    spread = (table - table.mean(axis=0)).std()
    assert spread.compute(scheduler=executor) == spread.compute(scheduler="sync")
    assert grid.downloaded + grid.uploaded < 0.05 * table.nbytes
    np.testing.assert_array_equal(table.persist(scheduler=executor).compute(scheduler="sync"), table.compute(scheduler="sync"))
    lazy = bags.from_sequence(range(4), npartitions=2).map(lambda n: bytes(SIZE + n)).map_partitions(iter).repartition(1)
    assert lazy.map(len).compute(scheduler=executor) == [SIZE + n for n in range(4)]


@pytest.mark.slow
@pytest.mark.parametrize("form", ["csv", "parquet"])
def test_dask_reads_the_copies_of_sent_files(grid: LocalGrid, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, form: str) -> None:
    monkeypatch.chdir(tmp_path)
    getattr(frames.from_dict({"amount": range(10)}, npartitions=2), f"to_{form}")("data", compute_kwargs={"scheduler": "sync"})
    total = getattr(frames, f"read_{form}")("data/*").amount.sum().optimize()
    with corpgrid.Executor(2, files=["data"]) as executor:
        executor.submit(int).result()
        (tmp_path / "data").rename("gone")
        monkeypatch.setattr(executor._dispatcher.session(), "refresh", lambda *_: False)
        assert total.compute(scheduler=executor) == 45
