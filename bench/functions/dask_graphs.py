"""`dask_graphs.py kept|through|cluster`: two graphs of Dask's examples, on the grid or on a local cluster.

`through` passes every intermediate value through the client, as `pool=` does, and as `scheduler=` did up to version 0.4.0.
"""

import os
import sys
import time
from functools import partial
from typing import Any

import dask.array
import dask.datasets
import numpy as np
from workloads import serve

arrays: Any = dask.array
datasets: Any = dask.datasets


def groupby() -> tuple[Any, int]:
    """The graph, and the size of its data."""
    frame = datasets.timeseries(freq="15s", seed=1)
    return frame.groupby("name").x.std(), int(frame.memory_usage(deep=True).sum().compute(scheduler="sync"))


def svd() -> tuple[Any, int]:
    matrix = arrays.random.default_rng(1).random((100_000, 40), chunks=(10_000, 40))
    return arrays.linalg.svd(matrix)[1], matrix.nbytes


EXPECTED: dict[Any, Any] = {}


def measure(graph_of: Any, options: dict[str, Any], _: int) -> dict[str, float]:
    graph, size = graph_of()
    started = time.perf_counter()
    result = graph.compute(**options)
    seconds = time.perf_counter() - started
    np.testing.assert_allclose(np.sort(result), EXPECTED[graph_of])
    return {"seconds": seconds, "bytes": size}


def serve_graphs(**options: Any) -> None:
    serve({graph_of.__name__: partial(measure, graph_of, options) for graph_of in (groupby, svd)})


if __name__ == "__main__":
    # Before a cluster starts, whose shuffle the local scheduler cannot run.
    EXPECTED.update((graph_of, np.sort(graph_of()[0].compute(scheduler="sync"))) for graph_of in (groupby, svd))
if __name__ == "__main__" and sys.argv[1] == "cluster":
    from distributed import Client

    with Client(n_workers=os.cpu_count(), threads_per_worker=1, host="127.0.0.1", dashboard_address=None):
        serve_graphs()
elif __name__ == "__main__":
    import corpgrid

    with corpgrid.Executor(job={"constraints": {"power": "any"}}) as grid:
        serve_graphs(**({"scheduler": grid} if sys.argv[1] == "kept" else {"scheduler": "threads", "pool": grid}))
