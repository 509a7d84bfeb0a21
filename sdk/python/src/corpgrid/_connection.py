"""Requests to the grid's REST API, and transfers of objects."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import json as jsonlib
import os
import selectors
import shutil
import socket
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from http.client import HTTPException, HTTPResponse, IncompleteRead
from io import BytesIO
from typing import IO, Any, NamedTuple, TypeVar

from ._blocks import ACCEPTS_BLOCKS, ENCODING_HEADER, IS_IN_BLOCKS, LinkSpeed, copy_blocks, to_blocks
from ._chunks import ChunkedUpload, Content, Part, changed, size_of
from ._credentials import find_credentials
from ._errors import BusyError, ForbiddenError, GridError, TooLargeError, UnreachableError, error_of_problem, grid_error
from ._failover import STANDBY_HEADER, Coordinators, interrupt
from ._object_batch import MAX_BATCH_BYTES, cut_into_batches, join_batch
from ._sockets import Channel, expect_acknowledgement, open_channel, proxy_for
from ._version import CLIENT_HEADERS

T = TypeVar("T")

OBJECT_LIMIT = 2**40
TIMEOUT_SECONDS = 60.0
"""The longest silence during a request."""
TRANSFER_TIMEOUT_SECONDS = 300.0
OUTAGE_SECONDS = 60.0
"""How long `retrying` waits for the grid. A coordinator that restarts is back within seconds."""
_IDLE_SECONDS = 30
"""Less than the time after which the coordinator closes an idle connection, so that no request meets that moment."""
_PIECE_BYTES = 2**20
_MAX_WHOLE_BYTES = 32 * 2**20
_MISMATCH_TRIES = 3
_BINARY = {"content-type": "application/octet-stream"}


class _Download(NamedTuple):
    file: IO[bytes]
    max_size: int
    """The limit for inflating the response. With 0, the request does not accept a compressed one."""


class Connection:
    """The API of one grid. Threads may share it; each request in progress has its own kept-alive socket.

    `url`, `key` and `pin` default to CORPGRID_URL, CORPGRID_KEY and CORPGRID_PIN, and then to the login that `corpgrid login` or
    `corpgrid up` has stored. `url` may list several coordinators, with commas. Every failure is a GridError.
    """

    def __init__(self, url: str | None = None, key: str | None = None, pin: str | None = None) -> None:
        self._credentials = find_credentials(url, key, pin)
        self._coordinators = Coordinators(self._credentials.urls, self._credentials.pins)
        self._authorization = {"authorization": f"Bearer {self._credentials.key}"}
        self._has_answered = False
        self._uplink = LinkSpeed()
        self._downlink = LinkSpeed()
        self._closed = threading.Event()
        self._lock = threading.Lock()
        self._process = os.getpid()
        self._idle: dict[str, list[Channel]] = {}
        self._busy: set[Channel] = set()

    @property
    def url(self) -> str:
        """The coordinator that gets the next request."""
        return self._coordinators.current

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def request(self, method: str, path: str, json: Any = None, *, timeout: float = TIMEOUT_SECONDS) -> Any:
        """Sends `json`, unless it is None, and returns the parsed response. It is sent once; see `retrying`."""
        body = None if json is None else jsonlib.dumps(json, separators=(",", ":")).encode()
        answer = self.request_bytes(method, path, body, content_type="application/json", timeout=timeout)
        try:
            return jsonlib.loads(answer) if answer else None
        except ValueError:
            raise grid_error("UNREACHABLE", f"the server at {self.url} is not a grid", path="url", fix="check the address") from None

    def request_bytes(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        *,
        content_type: str = "application/octet-stream",
        timeout: float = TIMEOUT_SECONDS,
    ) -> bytes:
        """Like `request`, with raw bodies."""
        headers = {**self._authorization, **({} if body is None else {"content-type": content_type})}
        return self._send(method, path, headers, body, timeout)

    def upload_parts(self, parts: Sequence[Part], is_of_call: bool = False) -> str:
        """Stores these parts end to end as one object, and returns its SHA-256 in hex. `is_of_call`: they are the arguments of a call."""
        if (size := sum(map(size_of, parts))) > OBJECT_LIMIT:
            raise TooLargeError("TOO_LARGE", f"{size:,} bytes exceed the limit of 1 TiB for one object", fix="send the data in parts")
        content = Content(parts)
        # On a fast link, resuming it would save less time than its chunks cost.
        if is_of_call and MAX_BATCH_BYTES < size <= _MAX_WHOLE_BYTES and not self._uplink.is_slow_for(size):
            self._through_damage(functools.partial(self._upload_whole, content))
        else:
            self.upload_all([content])
        return content.sha256

    def upload_all(self, contents: Sequence[Content]) -> None:
        """Sends the objects and chunks that the grid lacks, also through a restart of the coordinator. Small objects share requests."""
        try:
            for batch in cut_into_batches({each.sha256: each for each in contents}.values(), lambda each: each.size):
                if batch[0].size <= MAX_BATCH_BYTES:
                    self._through_damage(functools.partial(self._upload_batch, batch))
                else:
                    self._upload_alone(batch[0])
        except GridError as error:
            if error.code == "HASH_MISMATCH":
                raise changed("the data") from error
            raise

    def find_missing(self, references: Sequence[Mapping[str, Any]]) -> set[str]:
        """The hashes of the objects that the grid lacks."""
        return set(self._when_free(lambda: self.request("POST", "/api/objects/missing", {"objects": references}))["missing"])

    def _upload_batch(self, batch: Sequence[Content]) -> None:
        if missing := self.request("POST", "/api/objects/missing", {"objects": [each.reference for each in batch]})["missing"]:
            body = join_batch(each for each in batch if each.sha256 in missing)
            self._send_measured("POST", "/api/objects/batch", {**self._authorization, **_BINARY}, body)

    def _upload_whole(self, content: Content) -> None:
        if self.find_missing([content.reference]):
            target = f"/api/objects/{content.sha256}?size={content.size}"
            self._send_measured("PUT", target, {**self._authorization, **_BINARY}, content.read(0, content.size), may_compress=False)

    def _upload_alone(self, content: Content) -> None:
        """For an object above `MAX_BATCH_BYTES`, which the grid takes in chunks."""
        while True:
            offer = self.retrying(lambda: self.request("POST", "/api/objects", content.reference))
            if offer["state"] == "present" or self._upload_chunks(offer, content):
                return

    def _upload_chunks(self, offer: Mapping[str, Any], content: Content) -> bool:
        """Returns False if the URL has expired meanwhile."""

        def send(method: str, target: str, body: bytes | memoryview | None) -> Any:
            if method == "PUT" and body is not None:
                return jsonlib.loads(self._send_measured(method, target, _BINARY, body))
            return jsonlib.loads(self._send(method, target, {} if body is None else _BINARY, body, TRANSFER_TIMEOUT_SECONDS))

        upload = ChunkedUpload(offer["chunked"], content, send)
        try:
            while not self._when_free(upload.step):
                pass
        except ForbiddenError:
            if upload.may_have_expired:
                return False
            raise
        return True

    def _through_damage(self, upload: Callable[[], None]) -> None:
        """Like `_when_free`, and it also repeats an upload whose bytes arrived with another hash."""
        for _ in range(_MISMATCH_TRIES - 1):
            try:
                return self._when_free(upload)
            except GridError as error:
                if error.code != "HASH_MISMATCH":
                    raise
        return self._when_free(upload)

    def _when_free(self, call: Callable[[], T]) -> T:
        """Like `retrying`, and it also waits while the grid has too many uploads."""
        while True:
            try:
                return self.retrying(call)
            except BusyError:
                if self._closed.wait(1):
                    raise

    def _send_measured(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes | memoryview, may_compress: bool = True
    ) -> bytes:
        """Compresses the body if the link has been slow."""
        if may_compress and self._uplink.is_slow_for(len(body)) and (blocks := to_blocks(body)):
            headers, body = {**headers, **IS_IN_BLOCKS}, blocks
        started = time.perf_counter()
        answer = self._send(method, target, headers, body, TRANSFER_TIMEOUT_SECONDS)
        self._uplink.record(len(body), time.perf_counter() - started)
        return answer

    def download(self, sha256: str, route: str, max_size: int = 0) -> bytes:
        """Returns the object with this hash, from a route such as /api/jobs/ID/shards/N/output."""
        received = BytesIO()
        self.download_into(received, route, max_size)
        data = received.getvalue()
        if hashlib.sha256(data).hexdigest() != sha256:
            fix = "an admin can find damaged objects with `corpgrid objects verify`"
            raise grid_error("HASH_MISMATCH", f"the downloaded data does not have the SHA-256 {sha256}", fix=fix)
        return data

    def download_start(self, route: str, size: int) -> bytes:
        """At least the first `size` bytes of an output, or all if it has fewer."""
        return self._send("GET", route, {**self._authorization, "range": f"bytes=0-{size - 1}"}, None, TRANSFER_TIMEOUT_SECONDS)

    def download_into(self, received: IO[bytes], route: str, max_size: int = 0) -> None:
        """After an interruption it requests only the missing bytes. With `max_size`, they may cross a slow link compressed."""
        headers = {**self._authorization, **(ACCEPTS_BLOCKS if self._downlink.is_slow_for(max_size) else {})}
        while True:
            before = received.tell()
            try:
                self.retrying(lambda: self._send("GET", route, headers, None, TRANSFER_TIMEOUT_SECONDS, _Download(received, max_size)))
                return
            except UnreachableError:
                # A download that advances may outlast the limit for one outage.
                if received.tell() <= before:
                    raise

    def retrying(self, call: Callable[[], T], on_unreachable: Callable[[], object] | None = None) -> T:
        """Repeats an idempotent call through an outage of up to a minute. It gives up at once if the grid has never answered."""
        deadline, pause = None, 0.1
        while True:
            try:
                return call()
            except UnreachableError:
                deadline = deadline or time.monotonic() + OUTAGE_SECONDS
                if not self._has_answered or self._closed.is_set() or time.monotonic() > deadline:
                    raise
            if on_unreachable is not None:
                on_unreachable()
            self._closed.wait(pause)
            pause = min(pause * 1.5, 1)

    def close(self) -> None:
        """Closes all sockets. Requests in progress in other threads, and later ones, raise UnreachableError."""
        self._leave_parent()
        with self._lock:
            self._closed.set()
            for channel in self._busy:
                interrupt(channel)
            for channels in self._idle.values():
                while channels:
                    channels.pop().http.close()

    def _send(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: bytes | memoryview | None,
        timeout: float,
        received: _Download | None = None,
    ) -> bytes:
        """A GET may fail over, and any request that no coordinator has acted on.

        `received` keeps the start of an interrupted response, which the next request continues.
        """
        self._leave_parent()
        coordinators, is_repeatable = self._coordinators, method == "GET"
        untried = list(coordinators.urls)
        while True:
            origin, channel = coordinators.current if coordinators.current in untried else untried[0], None
            untried.remove(origin)
            try:
                channel = self._take(origin)
                with coordinators.watching(origin, channel, is_repeatable and bool(untried)):
                    answer = self._exchange(origin, channel, method, target, headers, body, timeout, received)
            except GridError as error:
                if channel is None or channel.was_refused:
                    may_repeat = isinstance(error, UnreachableError)
                elif isinstance(error, UnreachableError) and not self._closed.is_set():
                    coordinators.leave_if_unready(origin)
                    may_repeat = is_repeatable
                else:
                    may_repeat = False
                if not untried or not may_repeat:
                    raise
                if coordinators.current == origin:
                    coordinators.current = untried[0]
            else:
                self._has_answered = True
                return answer

    def _exchange(
        self,
        origin: str,
        channel: Channel,
        method: str,
        path: str,
        headers: Mapping[str, str],
        body: bytes | memoryview | None,
        timeout: float,
        received: _Download | None,
    ) -> bytes:
        headers = {**headers, **CLIENT_HEADERS}
        if received is not None and received.file.tell():
            headers = {**headers, "range": f"bytes={received.file.tell()}-"}
        is_reusable = False
        try:
            channel.http.sock.settimeout(timeout)
            expect_acknowledgement(channel.http.sock, len(body or b""))
            is_whole = _write(channel, method, path if channel.proxy_headers is None else origin + path, headers, body)
            response = channel.http.getresponse()
            answer = _read(response, received, self._downlink)
            channel.was_refused = response.getheader(STANDBY_HEADER) is not None
            # Proxies such as tinyproxy close the connection without announcing it.
            is_reusable = is_whole and not response.will_close and channel.proxy_headers is None
        except TimeoutError as error:
            fix = "it may be busy and may still carry out the request: check before you retry"
            what = "has stopped answering" if error.errno else f"has not answered for {timeout:g} s"
            raise grid_error("UNREACHABLE", f"the server at {origin} {what}", fix=fix) from None
        except (OSError, HTTPException) as error:
            message = f"the connection to {origin} broke before the response was complete"
            raise grid_error("UNREACHABLE", message, fix="check the address, including http or https, and try again") from error
        finally:
            self._release(origin, channel, is_reusable)
        if _lacks_level(response):
            fix = "ask an admin to upgrade it; until then, install the Python client that it serves"
            raise grid_error("CLIENT_OUTDATED", f"the coordinator at {origin} is older than this client", fix=fix)
        if not 200 <= response.status < 300:
            raise self._problem(origin, response.status, answer)
        return answer

    def _problem(self, origin: str, status: int, answer: bytes) -> GridError:
        with contextlib.suppress(ValueError):
            if (error := error_of_problem(jsonlib.loads(answer), origin)) is not None:
                return error
        if status == 413:
            fix = "ask an admin to raise the proxy's limit for request bodies; for nginx, set `client_max_body_size 0`"
            return grid_error("TOO_LARGE", f"a proxy in front of {origin} limits the size of request bodies (HTTP 413)", fix=fix)
        return grid_error("UNREACHABLE", f"the server at {origin} is not a grid (HTTP {status})", path="url", fix="check the address")

    def _take(self, origin: str) -> Channel:
        self._leave_parent()
        channel = self._take_idle(origin) or self._open(origin)
        with self._lock:
            if not self._closed.is_set():
                self._busy.add(channel)
                return channel
        channel.http.close()
        raise grid_error("UNREACHABLE", "the connection to the grid was closed")

    def _take_idle(self, origin: str) -> Channel | None:
        with self._lock:
            if self._closed.is_set():
                raise grid_error("UNREACHABLE", "the connection to the grid was closed")
            idle = self._idle.get(origin)
            while idle:
                channel = idle.pop()
                if time.monotonic() - channel.idle_since < _IDLE_SECONDS and not _is_readable(channel.http.sock):
                    return channel
                channel.http.close()
        return None

    def _open(self, origin: str) -> Channel:
        try:
            return open_channel(origin, self._credentials.pins)
        except (OSError, HTTPException) as error:
            proxy = proxy_for(origin)
            via = f" (through the proxy {proxy.hostname}; a host listed in NO_PROXY is reached directly)" if proxy else ""
            fix = "check the address, including http or https, and that `corpgrid up` or `npm start` runs there"
            message = f"no grid answers at {' or '.join(self._credentials.urls)}{via}: {error}"
            raise grid_error("UNREACHABLE", message, path="url", fix=fix) from None

    def _release(self, origin: str, channel: Channel, is_reusable: bool) -> None:
        with self._lock:
            self._busy.discard(channel)
            if is_reusable and not self._closed.is_set():
                channel.idle_since = time.monotonic()
                self._idle.setdefault(origin, []).append(channel)
            else:
                channel.http.close()

    def _leave_parent(self) -> None:
        """After a fork, the sockets belong to the parent, and one of its threads may have held the lock."""
        if self._process != os.getpid():
            self._process, self._lock, self._idle, self._busy = os.getpid(), threading.Lock(), {}, set()
            self._coordinators = Coordinators(self._credentials.urls, self._credentials.pins)


def _write(channel: Channel, method: str, target: str, headers: Mapping[str, str], body: bytes | memoryview | None) -> bool:
    """Returns False if the server closed the connection early. Its response then says why."""
    all_headers = {name.lower(): value for name, value in {**headers, **(channel.proxy_headers or {})}.items()}
    if body is not None:
        all_headers["content-length"] = str(len(body))
    # In pieces, because the timeout of a socket covers a whole `sendall`.
    pieces = None if body is None else (memoryview(body)[at : at + _PIECE_BYTES] for at in range(0, len(body), _PIECE_BYTES))
    try:
        channel.http.request(method, target, pieces, all_headers)
    except (BrokenPipeError, ConnectionResetError):
        return False
    return True


def _read(response: HTTPResponse, received: _Download | None, link: LinkSpeed) -> bytes:
    if received is None or response.status not in (200, 206):
        return response.read()
    if response.status == 200:  # The server may ignore a range.
        received.file.seek(0)
        received.file.truncate()
    started = time.perf_counter()
    if response.getheader(ENCODING_HEADER) is None:
        before = received.file.tell()
        shutil.copyfileobj(response, received.file)
        wire_bytes = received.file.tell() - before
    else:
        wire_bytes = copy_blocks(response, *received)
    if response.length:
        raise IncompleteRead(b"", response.length)
    link.record(wire_bytes, time.perf_counter() - started)
    return b""


def _lacks_level(response: HTTPResponse) -> bool:
    """Whether a response has the headers of a coordinator, but not its level. That coordinator checks no levels either."""
    if "x-corpgrid-level" in response.headers or "x-request-id" not in response.headers:
        return False
    return response.headers.get("content-security-policy", "").startswith("default-src 'none'")


def _is_readable(sock: socket.socket) -> bool:
    """An idle socket is readable when the server has closed it."""
    with getattr(selectors, "PollSelector", selectors.SelectSelector)() as selector:
        selector.register(sock, selectors.EVENT_READ)
        return bool(selector.select(0))
