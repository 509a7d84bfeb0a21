"""`peers.py NAME CORES`: a peer as a contender. contender.ts starts it in a network namespace that has only loopback."""

import json
import os
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from workloads import array_steps, empty, rate, results_of, round_trip_ms, search, serve


def serve_calls(submit: Callable[[int], Any], gather: Callable[[list[Any]], list[Any]], **more: Callable[[int], object]) -> None:
    serve({"rate": partial(rate, submit, gather), "roundTrip": partial(round_trip_ms, submit, gather), **more})


def with_pool(cores: int) -> None:
    with ProcessPoolExecutor(cores) as pool:
        serve_calls(partial(pool.submit, empty), results_of)


def with_dask(cores: int) -> None:
    from distributed import Client, LocalCluster

    with (
        LocalCluster(n_workers=cores, threads_per_worker=1, host="127.0.0.1", dashboard_address=None) as cluster,
        Client(cluster) as client,
    ):
        # Without `pure=False`, Dask would reuse the results of equal calls.
        arrays = array_steps(lambda function, values: client.gather(client.map(function, values, pure=False)))
        serve_calls(partial(client.submit, empty, pure=False), client.gather, **arrays)


def with_ray(cores: int) -> None:
    os.environ.update(RAY_USAGE_STATS_ENABLED="0", RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER="0")
    import ray
    from ray._private.accelerators import get_all_accelerator_resource_names

    # Given counts take the place of the detection of accelerators, which may ask a cloud's metadata service.
    others = dict.fromkeys(set(get_all_accelerator_resource_names()) - {"GPU"}, 0)
    ray.init("local", num_cpus=cores, include_dashboard=False, log_to_driver=False, object_store_memory=2**28, num_gpus=0, resources=others)
    try:
        serve_calls(ray.remote(empty).remote, ray.get)
    finally:
        ray.shutdown()


def with_joblib(_cores: int) -> None:
    serve({"search": search})


def with_hyperqueue(cores: int) -> None:
    """Has a step for each command of the JSON object in COMMANDS. A step times a job, from its submission until all output is read."""
    from hyperqueue import Job, LocalCluster
    from hyperqueue.cluster import WorkerConfig

    def run_job(command: list[str], count: int) -> dict[str, object]:
        folder = Path(tempfile.mkdtemp())
        started = time.perf_counter()
        job = Job(default_workdir=folder)
        for index in range(1, count + 1):
            job.program([word.replace("{index}", str(index)) for word in command], stdout=f"{index}.out", stderr=None)
        client.wait_for_jobs([client.submit(job)])
        stdout = "".join((folder / f"{index}.out").read_text() for index in range(1, count + 1))
        return {"seconds": time.perf_counter() - started, "stdout": stdout}

    # The server prints its status to file descriptor 1, which is for the replies.
    sys.stdout = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    with LocalCluster(worker_config=WorkerConfig(cores=cores)) as cluster:
        client = cluster.client()
        serve({name: partial(run_job, command) for name, command in json.loads(os.environ["COMMANDS"]).items()})


if __name__ == "__main__":
    PEERS = {"pool": with_pool, "dask": with_dask, "ray": with_ray, "joblib": with_joblib, "hyperqueue": with_hyperqueue}
    PEERS[sys.argv[1]](int(sys.argv[2]))
