"""The requests of one open job (docs/reference/open-jobs.md). Each of them can be repeated, and is repeated through an outage."""

from __future__ import annotations

import base64
import contextlib
import math
import threading
import time
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import Enum, auto
from io import BytesIO
from typing import Any, TypeVar
from urllib.parse import quote

from ._batches import Call
from ._chunks import Content
from ._connection import Connection
from ._errors import BusyError, GridError, UnreachableError
from ._files.missed import MissedFiles
from ._kept import START_BYTES, KeptOutput
from ._object_batch import HEAD, cut_into_batches, split_batch
from ._pickling import Reference
from ._worker.kept import MAGIC, MIN_KEPT_BYTES

T = TypeVar("T")

MAX_SHARDS = 1_000_000
OUTAGE_SECONDS = 600
"""How long calls wait for a coordinator that does not answer, as in the TypeScript client."""
_INLINE_BYTES = 64 * 2**10
_INLINE_BUDGET_BYTES = 8 * 2**20
"""An inline input needs no upload, but stays in the grid's database. After so many bytes, a job sends only small inputs inline."""
_SMALL_INLINE_BYTES = 4 * 2**10
_START_PAUSES = (1, 2, 4, 8, 16)


class JobState(Enum):
    SUBMITTING = auto()
    """The grid may not have the job yet."""
    OPEN = auto()
    REFUSING = auto()
    """An append has met a conflict. The next response with results shows why."""


class Starts:
    """Tells one machine on which workers cannot start from a job that starts nowhere.

    After a failed start no batch is sent, because that machine would fail each one at once. A worker that has run a call ends the pause.
    If one has done so before, the pause also ends after each of `_START_PAUSES`. Otherwise the job fails when no batch is left in it.
    """

    def __init__(self) -> None:
        self.fatal: BaseException | None = None
        """The failure of the job, unless one of its remaining batches succeeds."""
        self._pauses: Iterator[float] = iter(())
        self._paused_until = -math.inf

    @property
    def is_paused(self) -> bool:
        return time.monotonic() < self._paused_until

    def succeeded(self) -> None:
        self.fatal, self._pauses, self._paused_until = None, iter(_START_PAUSES), -math.inf

    def failed(self, error: BaseException) -> None:
        if not self.is_paused:
            self._paused_until = time.monotonic() + next(self._pauses, math.inf)
            self.fatal = error if self._paused_until == math.inf else None


def _download_size(result: Mapping[str, Any]) -> int:
    return int(result["output"]["size"]) if result["state"] == "done" and "outputBase64" not in result else 0


class OpenJob:
    max_batches = 5000
    _units = "shards"
    """What the routes call a batch."""
    missed: MissedFiles
    """The dispatcher sets it for its jobs."""

    def __init__(self, connection: Connection, on_outage: Callable[[GridError], object], existing: str | None = None) -> None:
        self.id = existing or str(uuid.uuid4())
        self.batches: dict[int, list[Call]] = {}
        """The shards without a result, by index."""
        self.stopping: set[int] = set()
        """Those of them that have a call which was cancelled after it was sent."""
        self.shards = 0
        """The number of indexes that were given out."""
        self.stored = 0
        """The number of shards that the grid has confirmed."""
        self.state = JobState.SUBMITTING
        self.starts = Starts()
        self._connection = connection
        self._on_outage = on_outage
        self._abandoned = threading.Event()
        self._path = f"/api/jobs/{self.id}"
        self._cursor = ""
        self._page: dict[str, Any] | None = None
        self._log_cursor = ""
        self._reading_log = threading.Lock()
        self._has_warned = False
        self._inline_bytes = 0
        self._inline_query = ""

    @property
    def is_full(self) -> bool:
        return self.shards == MAX_SHARDS

    def expect_kept(self) -> None:
        """Asks the coordinator not to send an output with the results if it may be a kept one."""
        self._inline_query = f"inlineBytes={MIN_KEPT_BYTES}&"

    def submit(self, spec: Mapping[str, Any]) -> None:
        self._request("POST", "/api/jobs", {"id": self.id, "spec": spec})
        self.state = JobState.OPEN

    def append(self, first: int, shards: list[tuple[bytes, list[Reference]]], is_awaited: bool = False) -> None:
        """`is_awaited`: the response should also bring the result, if that comes soon. This saves `results` a request."""
        inline_limit = _INLINE_BYTES if self._inline_bytes < _INLINE_BUDGET_BYTES else _SMALL_INLINE_BYTES
        self._inline_bytes += sum(len(data) for data, _ in shards if _SMALL_INLINE_BYTES < len(data) <= inline_limit)
        body = {"first": first, "shards": self._upload_inputs(shards, inline_limit)}
        query = f"?{self._inline_query}cursor={quote(self._cursor)}" if is_awaited else ""
        # Replaced before `stored` grows, because an older page would suggest that the coordinator has lost shards.
        self._page = self._request("POST", f"{self._path}/shards{query}", body).get("page")
        self.stored = first + len(shards)

    def results(self, wait_seconds: float) -> dict[str, Any]:
        """The results that no earlier call has returned."""
        page, self._page = self._page, None
        if page is None:
            page = dict(
                self._request(
                    "POST",
                    f"{self._path}/results?{self._inline_query}".rstrip("?&"),
                    {"cursor": self._cursor, "waitMs": int(wait_seconds * 1000)},
                )
            )
        self._cursor = page["cursor"]
        return page

    def first_warnings(self) -> list[str]:
        """The job's warnings, such as that of a system that lacks a package. Later calls return none."""
        with contextlib.suppress(GridError):
            if not self._has_warned:
                job, self._has_warned = self._connection.request("GET", self._path), True
                return str(job.get("warning", "")).splitlines()
        return []

    def record(self) -> Mapping[str, Any] | None:
        """What the sandboxes have observed so far. None during an outage."""
        with contextlib.suppress(GridError):
            return dict(self._connection.request("GET", f"{self._path}/record"))
        return None

    def get(self, route: str) -> Any:
        return self._request("GET", self._path + route)

    def keep_alive(self) -> None:
        """A request for results is a sign of life. The cursor stays, so `results` returns them again."""
        with contextlib.suppress(GridError):
            self._connection.request("POST", f"{self._path}/results", {"cursor": self._cursor, "waitMs": 0})

    def with_outputs(self, results: Iterable[Mapping[str, Any]]) -> Iterator[Mapping[str, Any]]:
        """Yields the results, and downloads their small outputs in batches for `output`."""
        for group in cut_into_batches(results, _download_size):
            wanted = [result for result in group if _download_size(result) > 0 and not self._may_keep(result)]
            received = BytesIO()
            if len(wanted) > 1:
                route = f"{self._path}/output-batch?shards={','.join(str(self._stored_index(result)) for result in wanted)}"
                # `output` then downloads each alone, which names the problem.
                with contextlib.suppress(GridError):
                    self._connection.download_into(received, route, sum(HEAD.size + _download_size(result) for result in wanted))
            downloaded = split_batch(received.getvalue())
            yield from ({**result, "downloaded": downloaded} for result in group)

    def _may_keep(self, result: Mapping[str, Any]) -> bool:
        return any(call.control.keeps for call in self.batches.get(result["shard"], ()))

    def records(
        self, result: Mapping[str, Any], connect: Callable[[], Connection], pickle_results: bool
    ) -> tuple[bytes, KeptOutput | None]:
        """The ordinary output of a shard, and what it has kept. That can still be downloaded after the job's connection is closed."""
        if not self._may_keep(result):
            return self.output(result), None
        route = f"{self._path}/shards/{self._stored_index(result)}/output"
        reference, is_inline = {name: result["output"][name] for name in ("sha256", "size")}, "outputBase64" in result

        def read(size: int | None) -> bytes:
            if size is not None:
                return self._patiently(lambda: self._connection.download_start(f"{route}?checked=false", size))
            with connect() as connection:
                return connection.download(reference["sha256"], route, reference["size"])

        start = self.output(result) if is_inline else read(START_BYTES)
        if not start.startswith(MAGIC):
            return start if is_inline else self.output(result), None
        kept = KeptOutput(reference, start, read, pickle_results)
        return kept.head, kept

    def output(self, result: Mapping[str, Any]) -> bytes:
        if "outputBase64" in result:
            return base64.b64decode(result["outputBase64"])
        sha256, size = result["output"]["sha256"], result["output"]["size"]
        if sha256 in result.get("downloaded", ()):
            return bytes(result["downloaded"][sha256])
        route = f"{self._path}/shards/{self._stored_index(result)}/output"
        try:
            return self._patiently(lambda: self._connection.download(sha256, f"{route}?checked=false", size))
        except GridError as error:
            if error.code != "HASH_MISMATCH":
                raise
        # The coordinator's own check finds out whether its copy is damaged.
        return self._patiently(lambda: self._connection.download(sha256, route, size))

    def _stored_index(self, result: Mapping[str, Any]) -> int:
        return int(result["shard"])

    def new_log_entries(self) -> Iterator[dict[str, Any]]:
        with self._reading_log:
            # A limit, because calls that never stop printing must not hold back the results.
            for _ in range(100):
                page = self._request("GET", f"{self._path}/logs?order=arrival&after={quote(self._log_cursor)}")
                self._log_cursor = page["next"]
                if not page["entries"]:
                    return
                yield from page["entries"]

    def stop_shards(self, shards: list[int]) -> None:
        """Stops those that are unfinished. That has no effect until a device has the shard, so the dispatcher repeats it."""
        for shard in shards:
            if shard in self.batches:
                with contextlib.suppress(GridError):
                    self._connection.request("POST", f"{self._path}/{self._units}/{shard}/stop", {}, timeout=5)
            else:
                self.stopping.discard(shard)

    def detach(self) -> None:
        """Closes the job, which then needs no client. Unlike `close`, it raises if that fails."""
        self._request("POST", f"{self._path}/close", {"shards": self.stored})

    def stop_waiting(self) -> None:
        """From now on, a request fails at once during an outage."""
        self._abandoned.set()

    def close(self) -> None:
        self._end("close", {"shards": self.shards})

    def cancel(self) -> None:
        self._end("cancel", {})

    def _end(self, action: str, body: object) -> None:
        self.stop_waiting()
        # If this fails, the coordinator ends the job when its client has been silent for `open.idleSeconds`.
        with contextlib.suppress(GridError):
            self._connection.request("POST", f"{self._path}/{action}", body, timeout=5)

    def _upload_inputs(self, shards: list[tuple[bytes, list[Reference]]], inline_limit: int = _INLINE_BYTES) -> list[dict[str, Any]]:
        """Uploads the inputs above the limit, and returns the shards as a request describes them."""
        described: list[dict[str, Any]] = []
        uploads: list[Content] = []
        for data, files in shards:
            shard = {"bundles": [{"object": file} for file in files]} if files else {}
            if len(data) <= inline_limit:
                described.append({**shard, "inputBase64": base64.b64encode(data).decode()})
            else:
                uploads.append(Content([data]))
                described.append({**shard, "input": uploads[-1].reference})
        if uploads:
            self._patiently(lambda: self._connection.upload_all(uploads))
        return described

    def _request(self, method: str, path: str, body: object = None) -> Any:
        return self._patiently(lambda: self._connection.request(method, path, body))

    def _patiently(self, request: Callable[[], T]) -> T:
        deadline, pause = None, 0.05
        while True:
            try:
                return request()
            except (UnreachableError, BusyError) as error:
                deadline = deadline or time.monotonic() + OUTAGE_SECONDS
                if time.monotonic() > deadline or self._abandoned.wait(pause):
                    raise
                self._on_outage(error)
            pause = min(2 * pause, 1)
