"""A pytest plugin that gives the grid every computation of Dask's own tests, whichever local scheduler they ask for."""

from collections.abc import Iterator
from typing import Any

import cloudpickle
import dask.base
import dask.dataframe
import pytest

import corpgrid

CANNOT_APPLY = {
    "the tasks read or write the client's temporary folder": """
        test_read_text test_read_text_large test_read_text_encoding test_read_text_large_gzip test_to_textfiles test_to_textfiles_inputs
        test_to_textfiles_name_function_preserves_order test_to_textfiles_name_function_warn test_to_textfiles_encoding test_gh715
        test_to_textfiles_endlines test_to_textfiles_empty_partitions test_bag_paths test_temporary_directory
    """,
    "the tasks must run in the client's process, as a process pool's would not either": """
        test_take_npartitions_warn test_to_delayed_optimize_graph test_reductions_are_lazy test_repartition_partition_size_complex_dtypes
    """,
    "a function is a result, which needs pickle_results": "test_bag_with_single_callable",
}
"""The reason, and the names of the tests. Those that Dask marks as needing the internet are left out too."""


def pytest_collection_modifyitems(config: pytest.Config, items: list[Any]) -> None:
    excluded = {name for names in CANNOT_APPLY.values() for name in names.split()}
    items[:] = [item for item in items if item.originalname not in excluded and not item.get_closest_marker("network")]
    for module in {item.module for item in items}:
        cloudpickle.register_pickle_by_value(module)


@pytest.fixture(scope="session", autouse=True)
def on_grid() -> Iterator[None]:
    base: Any = dask.base
    with corpgrid.Executor(2, cpus=0.5, memory="1G") as grid:
        base.named_schedulers.update(dict.fromkeys(base.named_schedulers, base.get_scheduler(scheduler=grid)))
        # With more tasks in progress, the executor can batch them.
        with dask.config.set(scheduler=grid, chunksize=32):
            yield
        assert grid._dispatcher._submitted > 0
