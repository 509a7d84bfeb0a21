"""The job of an executor with `durable=False`: each batch is one request to a leased worker (docs/reference/open-jobs.md#calls)."""

import contextlib
import queue
import threading
import time
from collections.abc import Callable, Mapping
from typing import Any

from ._connection import Connection
from ._errors import ConflictError, GridError
from ._open_job import MAX_SHARDS, JobState, OpenJob
from ._pickling import Reference

_WAIT_MS = 25_000
_CHECK_MS = 1_000
"""While a call waits for a machine, so that the end of that wait is noticed."""
_IDLE_SECONDS = 1
"""After a longer pause, the job may have ended unnoticed."""


class CalledJob(OpenJob):
    """To the dispatcher it is an open job whose shards are the calls. A thread for each call in progress waits for its response."""

    max_batches = 256
    _units = "calls"

    def __init__(self, connection: Connection, on_outage: Callable[[GridError], object]) -> None:
        super().__init__(connection, on_outage)
        self._calls: queue.SimpleQueue[tuple[int, dict[str, Any]] | None] = queue.SimpleQueue()
        self._answers: queue.SimpleQueue[dict[str, Any] | Exception] = queue.SimpleQueue()
        self._threads = 0
        self._leases = 0
        """The number of shards that the job really has."""
        self._waiting: Mapping[str, Any] | None = None
        self._answered_at = 0.0
        """By the wall clock, which also counts the time that a laptop sleeps."""

    @property
    def is_full(self) -> bool:
        # Each call in progress may still need a few leases.
        return self._leases >= 0.99 * MAX_SHARDS

    def submit(self, spec: Mapping[str, Any]) -> None:
        super().submit({**spec, "open": {"calls": {}}})

    def append(self, first: int, shards: list[tuple[bytes, list[Reference]]], is_awaited: bool = False) -> None:
        # Once a call is sent, the end of the job fails it. Before that, another job can take it.
        was_idle = first > 0 and len(self.batches) == len(shards) and time.time() - self._answered_at > _IDLE_SECONDS
        if was_idle and super().results(0)["ended"]:
            raise ConflictError("CONFLICT", f"job {self.id} has ended")
        for index, shard in enumerate(shards, first):
            call = index, self._upload_inputs([shard])[0]
            self.stored = index + 1
            if self._threads < len(self.batches):
                with contextlib.suppress(RuntimeError):  # Python starts no thread once it is finalizing.
                    threading.Thread(target=self._serve, name="corpgrid", daemon=True).start()
                    self._threads += 1
            if self._threads:
                self._calls.put(call)
            else:
                self._call(*call)

    def results(self, wait_seconds: float) -> dict[str, Any]:
        stored, page = self.stored, {"ended": False, "closed": False, "state": "running"}
        answers: list[dict[str, Any] | Exception] = []
        if self.state is JobState.REFUSING or not wait_seconds:
            page = super().results(wait_seconds)
        else:
            with contextlib.suppress(queue.Empty):
                answers.append(self._answers.get(timeout=wait_seconds))
        while not self._answers.empty():
            answers.append(self._answers.get())
        for answer in answers:
            if isinstance(answer, ConflictError):
                self.state = JobState.REFUSING
            elif isinstance(answer, Exception):
                raise answer
        results = [answer for answer in answers if isinstance(answer, dict)]
        waiting = self._waiting
        return {**page, "results": results, "shards": stored, **({"waiting": waiting} if waiting else {})}

    def _stored_index(self, result: Mapping[str, Any]) -> int:
        return int(result["stored_as"])

    def close(self) -> None:
        self._end("close", {})

    def stop_waiting(self) -> None:
        super().stop_waiting()
        self._calls.put(None)

    def _serve(self) -> None:
        while (call := self._calls.get()) is not None:
            self._call(*call)
        self._calls.put(None)

    def _call(self, index: int, shard: dict[str, Any]) -> None:
        body = {"id": str(index), "shard": shard, "waitMs": _WAIT_MS}
        try:
            while not self._abandoned.is_set():
                answer = self._request("POST", f"{self._path}/calls", body)
                self._leases, self._waiting, self._answered_at = answer["shards"], answer.get("waiting"), time.time()
                if result := answer.get("result"):
                    self._answers.put({**result, "shard": index, "stored_as": result["shard"], "is_reply": not answer["stored"]})
                    return
                body["waitMs"] = _CHECK_MS if "waiting" in answer else _WAIT_MS
        except Exception as error:
            self._answers.put(error.with_traceback(None))
