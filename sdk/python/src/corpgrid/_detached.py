"""A `map` that needs no client while it runs: all its calls are stored in a job at once, and the job is closed.

The job has the map's name. Its variable `_MARK` says how the calls are divided among the shards, and identifies them. Its last word
names the bundle with the list of the unsent files.
"""

import functools
import hashlib
import json
import math
import os
import sys
from collections.abc import Callable, Iterator, Mapping
from typing import Any
from urllib.parse import quote

from ._batches import Call, shard_of
from ._connection import Connection
from ._console import Console, printable
from ._decode import malformed
from ._errors import ConflictError, ForbiddenError, GridError, NotFoundError, NotReproducibleError, ResultError
from ._failures import Failure
from ._file_set import upload_file_set
from ._files import unsent
from ._files.missed import MissedFiles, with_cause
from ._files.outputs import Outputs
from ._files.record import Origin
from ._open_job import OpenJob
from ._options import Options
from ._outcomes import ONE_WORKER_FIX, Record, ending_of, read_records, show_printed
from ._worker.messages import PYTHON_VARIABLE, Outcome, Turn

_MARK = "DETACHED_CALLS"
_FORMAT = 1
"""Of the outputs, which a later release may have to read."""
_MAX_SHARDS = 10_000
"""The unfinished shards that an open job can have."""
_SHARDS_PER_APPEND = 64
_ATTEMPTS = 3
"""No client is there to repeat a call whose worker was killed."""


def _find(connection: Connection, name: str) -> tuple[dict[str, Any], dict[str, Any], bool] | None:
    """The summary and the description of the caller's newest detached map of that name, and whether it is theirs.

    For a viewer, and in a tenant that shares its work, it is a colleague's if the caller has none.
    """
    caller = connection.request("GET", "/api/whoami")
    for is_own in (True, False) if caller.get("role") == "viewer" or caller.get("sharesWork") else (True,):
        for job in connection.request("GET", f"/api/jobs?limit=1000&name={quote(name, safe='')}{'&mine=true' if is_own else ''}"):
            if (job["name"], job["tenant"]) == (name, caller["tenant"]) and "open" in job:
                description = connection.request("GET", f"/api/jobs/{job['id']}/description")
                if description.get("env", {}).get(_MARK):
                    return job, description, is_own
    return None


def start(connection: Connection, spec: Mapping[str, Any], name: str, calls: list[Call], is_single: bool, origin: Origin) -> None:
    """Does nothing if the grid has these calls under this name, so that a script can be run again to get its results."""
    size = max(1, math.ceil(len(calls) / _MAX_SHARDS))
    batches = [calls[at : at + size] for at in range(0, len(calls), size)]
    shards = [shard_of(batch, is_whole=True, turn=Turn(index) if is_single else None) for index, batch in enumerate(batches)]
    # A script that is run again may write its files again, so their times do not count.
    bundles = spec["bundles"][1:] if "fileTimes" in spec else spec["bundles"]
    variables = {**spec.get("env", {}), PYTHON_VARIABLE: ""}  # uv gives each run another path.
    digest = hashlib.sha256(json.dumps([bundles, variables, spec.get("environment")], sort_keys=True).encode())
    for data, _ in shards:
        digest.update(data)
    mark = f"{_FORMAT} {len(calls)} {size} {digest.hexdigest()}"
    if (found := _find(connection, name)) is not None:
        earlier, stored, is_own = found
        state = earlier["state"]
        is_usable = is_own and earlier["open"]["closed"] and state != "cancelled" and (state != "failed" or earlier["votes"] > 0)
        if is_usable and stored["env"][_MARK].split()[:4] == mark.split():
            return
        if is_usable:
            fix = f"Get their results with Executor().collect({name!r}). To run these calls, choose another name, or first use "
            fix += f"`corpgrid {'delete' if state in ('done', 'failed') else 'cancel'} {earlier['id']}`."
            raise ConflictError("CONFLICT", f"Other calls are already detached as {name!r}.", path="detach", fix=fix)
    job = OpenJob(connection, lambda _: None)
    try:
        script = getattr(sys.modules.get("__main__"), "__file__", None) or ""
        listing = upload_file_set(connection, {unsent.FILE: unsent.describe(origin, os.path.abspath(script))})
        env = {**spec.get("env", {}), _MARK: f"{mark} {listing['sha256']}"}
        job.submit({"maxFailures": _ATTEMPTS, **spec, "name": name, "env": env, "bundles": [*spec["bundles"], {"object": listing}]})
        for first in range(0, len(shards), _SHARDS_PER_APPEND):
            job.append(first, shards[first : first + _SHARDS_PER_APPEND])
        job.detach()
    except BaseException:
        job.cancel()
        raise


def _error_of(records: list[Record], count: int) -> GridError | None:
    """For a shard that has not run all its calls."""
    if records[0].outcome == Outcome.REPLACED:
        message = "The only worker of the map has crashed or was lost, and a new one lacks the state of the earlier calls."
        return NotReproducibleError("NOT_SENT", message, fix=f"Detach the calls again under another name. {ONE_WORKER_FIX}")
    return malformed("its records do not match the calls") if len(records) < count else None


class Collection:
    """Reads the results from the grid, which keeps them until the job is deleted."""

    def __init__(self, connection: Connection, options: Options, name: str, origin: Origin, is_late: bool = True) -> None:
        """Unless it `is_late`, the program has just asked for these calls, and expects their effects now."""
        if (found := _find(connection, name)) is None:
            raise NotFoundError("NOT_FOUND", f"No map is detached as {name!r}.", fix="`corpgrid jobs` lists the names.")
        job, description, is_own = found
        version, *counts = description["env"][_MARK].split()
        if version != str(_FORMAT):
            raise ConflictError("CONFLICT", f"Another version of the client has detached {name!r}.", fix="Collect it with that version.")
        # A pickle is loaded only with this program's consent, and only from a job that was limited to trusted devices.
        is_pickled = description["command"][-1] == "pickle"
        if is_pickled != options.pickle_results:
            fix = f"Collect it with Executor(pickle_results={is_pickled})."
            raise ConflictError("CONFLICT", f"{name!r} was detached with pickle_results={is_pickled}.", path="pickle_results", fix=fix)
        if is_pickled and not description.get("trusted"):
            message = f"{name!r} was not limited to trusted devices, so its pickled results are not loaded."
            raise ConflictError("CONFLICT", message, path="pickle_results", fix="Detach the calls again under another name.")
        self._calls, self._size = map(int, counts[:2])
        self._console = Console(options.progress, options.run_main)
        if not is_own:
            self._console.note(f"the map {name!r} belongs to {printable(job['submittedBy'])}")
        self._job = OpenJob(connection, lambda error: self._console.waiting("waiting for the coordinator", error.message), job["id"])
        self._options = options
        self._sent_at = job["submittedAt"] / 1000
        self._outputs = Outputs(connection, options, job["id"], self._sent_at if is_late else math.inf)
        self._missed = MissedFiles(self._job.get, origin, options, collected=self._outputs.collected)
        if counts[3:]:
            self._missed.unsent = functools.cache(functools.partial(self._read_unsent, connection, counts[3]))
        self._finished: dict[int, Mapping[str, Any]] = {}

    def _read_unsent(self, connection: Connection, sha256: str) -> unsent.Unsent | None:
        try:
            data = connection.retrying(lambda: connection.download(sha256, f"/api/jobs/{self._job.id}/input?sha256={sha256}"))
        except ForbiddenError:
            self._missed.lacks_unsent = True
            return None
        return unsent.Unsent(data.split(b"\n", 2)[2], self._options.cwd)

    def endings(self, check_time: Callable[[], None]) -> Iterator[tuple[Any, BaseException | None]]:
        """The result or the exception of each call, in order. `check_time` is called between the requests."""
        for shard, first in enumerate(range(0, self._calls, self._size)):
            while shard not in self._finished:
                check_time()
                self._receive(shard)
            result, count = self._finished.pop(shard), min(self._size, self._calls - first)
            device = printable(result.get("deviceName") or "a device")
            if result["state"] != "done":
                failure = Failure(result, device)
                yield from [(None, failure.start_error() or failure.call_error())] * count
                continue
            try:
                _, records = read_records(self._job.output(result), count)
            except ResultError as error:
                yield from [(None, error)] * count
                continue
            if unfinished := _error_of(records, count):
                yield from [(None, unfinished)] * count
                continue
            misses = self._missed.check(result, records, self._sent_at)
            for call, (record, miss) in enumerate(zip(records, misses, strict=True), first + 1):
                value, raised = ending_of(record, self._options, device)
                show_printed(record, self._console, shard)
                self._missed.delivered(raised)
                self._outputs.note_ending(record, miss)
                if miss is not None:
                    raised = with_cause(miss, raised)
                elif record.files:
                    raised = self._outputs.deliver(record.files, result, raised)
                if call == self._calls:
                    self._missed.finish(self._job.record())
                yield value, raised

    def _receive(self, needed: int) -> None:
        answer = self._job.results(1)
        self._missed.next_results()
        self._finished.update((result["shard"], result) for result in answer["results"])
        self._console.interruptions(answer.get("notes", ()))
        if "waiting" in answer and not answer["results"]:
            self._console.waiting(answer["waiting"]["text"], f"{answer['unfinished']:,} of {answer['shards']:,} shards are left")
        else:
            self._console.running()
        for entry in self._job.new_log_entries():
            self._console.log(entry)
        if answer["ended"] and needed not in self._finished:
            code = "JOB_CANCELLED" if answer["state"] == "cancelled" else "JOB_FAILED"
            raise GridError(
                code, f"Job {self._job.id} has ended before all its calls ran: {printable(answer.get('reason') or answer['state'])}"
            )
