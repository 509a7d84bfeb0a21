"""Connection against a scripted server. tests/slow/test_real_connection.py uses a real grid."""

import contextlib
import hashlib
import json
import pickle
import random
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from corpgrid import BusyError, ConfigurationError, GridError, UnreachableError, _connection, _failover
from corpgrid._connection import Connection
from corpgrid._errors import grid_error
from corpgrid._sockets import open_channel
from corpgrid._version import LEVEL, VERSION

OBJECT = random.Random(0).randbytes(250_000)


class Server(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.fault: str | None = None
        self.requests: list[tuple[str, int]] = []
        self.clients: list[tuple[str | None, str | None]] = []
        self.proxy_login: str | None = None
        self.ranges: list[str | None] = []
        self.waiting, self.hung_up = threading.Event(), threading.Event()

    def shutdown_request(self, request: socket.socket) -> None:  # type: ignore[override]
        super().shutdown_request(request)
        self.hung_up.set()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.server.requests.append((self.path, self.client_address[1]))
        self.server.clients.append((self.headers["x-corpgrid-level"], self.headers["user-agent"]))
        self.server.proxy_login = self.headers["proxy-authorization"]
        is_first = [path for path, _ in self.server.requests].count(self.path) == 1
        self.close_connection = self.path in ("/last", "/broken", "/silent")
        if self.server.fault in ("standby", "database"):
            problem = json.dumps({"code": "UNREACHABLE", "message": self.server.fault}).encode()
            self.answer(503, problem, is_standby=self.server.fault == "standby")
        elif self.path == "/silent" or self.server.fault == "frozen":
            self.close_connection = True
            self.server.waiting.set()
            self.rfile.read(1)
        elif self.path == "/busy":
            self.answer(429, json.dumps({"code": "BUSY", "message": "too many", "path": "shards", "fix": "wait"}).encode())
        elif self.path == "/outdated":
            self.answer(400, json.dumps({"code": "CLIENT_OUTDATED", "message": "another version", "fix": "update"}).encode())
        elif self.path == "/no-level":
            self.send_response(204)
            self.send_header("x-request-id", "1")
            self.send_header("content-security-policy", "default-src 'none'")
            self.end_headers()
        elif self.path == "/page" or (self.path == "/restarting" and is_first):
            self.answer(502, b"<html>")
        elif self.path == "/limited":
            self.answer(413, b"<html>")
        elif self.path != "/broken":
            self.answer(200, body or b"{}")

    def do_GET(self) -> None:
        if self.path.startswith("/object"):
            self.send_object()
        else:
            self.do_POST()

    def send_object(self) -> None:
        """The connection breaks after 100,000 bytes, except for the third request."""
        fault, wanted = self.server.fault, self.headers["range"]
        self.server.ranges.append(wanted)
        start = int(wanted[len("bytes=") : -1]) if wanted and fault not in ("no ranges", "stuck") else 0
        rest = OBJECT[start:][::-1] if start and fault == "wrong bytes" else OBJECT[start:]
        self.send_response(206 if start else 200)
        self.send_header("content-length", str(len(rest)))
        self.end_headers()
        self.close_connection = len(self.server.ranges) != 3
        self.wfile.write(rest[:100_000] if self.close_connection else rest)

    def answer(self, status: int, body: bytes, is_standby: bool = False) -> None:
        self.send_response(status)
        if is_standby:
            self.send_header(_failover.STANDBY_HEADER, "1")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def server() -> Iterator[Server]:
    with Server() as running:
        threading.Thread(target=running.serve_forever, args=(0.01,), daemon=True).start()
        yield running
        running.shutdown()


@pytest.fixture
def grid(server: Server) -> Iterator[Connection]:
    with Connection(server.url, "cg_test", "none") as connection:
        yield connection


@pytest.fixture
def dead_url() -> Iterator[str]:
    """A port that is ours, and refuses connections."""
    with contextlib.closing(socket.socket()) as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{bound.getsockname()[1]}"


def test_requests_share_a_socket_without_delay(server: Server, grid: Connection) -> None:
    assert [grid.request("POST", "/echo", n) for n in range(3)] == [0, 1, 2]
    assert len({port for _, port in server.requests}) == 1
    assert grid._idle[server.url][0].http.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)


@pytest.mark.skipif(not hasattr(socket, "TCP_USER_TIMEOUT"), reason="only Linux has this option")
def test_only_a_small_request_must_be_acknowledged_soon(server: Server, grid: Connection) -> None:
    for size, limit in ((1, 10_000), (100_000, 0)):
        grid.request("POST", "/echo", "a" * size)
        assert grid._idle[server.url][0].http.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == limit


def test_threads_get_their_own_responses(grid: Connection) -> None:
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(lambda n: grid.request("POST", "/echo", n), range(100))) == list(range(100))


def test_a_socket_that_the_server_closed_is_replaced(server: Server, grid: Connection) -> None:
    grid.request("POST", "/last")
    assert server.hung_up.wait(60)
    assert grid.request("POST", "/echo", 1) == 1


def test_a_problem_is_a_typed_error_that_survives_pickling(grid: Connection) -> None:
    with pytest.raises(BusyError) as raised:
        grid.request("POST", "/busy")
    copy = pickle.loads(pickle.dumps(raised.value))
    assert (type(copy), copy.code, copy.path, str(copy)) == (BusyError, "BUSY", "shards", "too many\nFix: wait")


def test_requests_and_transfers_state_the_level(server: Server, grid: Connection) -> None:
    grid.request("POST", "/echo")
    grid.download(hashlib.sha256(b"{}").hexdigest(), "/echo")
    assert server.clients == [(str(LEVEL), f"corpgrid-python/{VERSION}")] * 2


def test_a_proxy_gets_the_whole_url_and_its_password(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("http_proxy", server.url.replace("//", "//ann:secret@"))
    url = f"http://127.0.0.2:{server.server_port}"
    with Connection(url, "cg_test", "none") as grid:
        assert grid.request("POST", "/echo", 1) == 1
    assert (server.requests[0][0], server.proxy_login) == (f"{url}/echo", "Basic YW5uOnNlY3JldA==")


def test_an_outdated_client_does_not_retry(server: Server, grid: Connection) -> None:
    grid.request("GET", "/echo")
    with pytest.raises(ConfigurationError, match="another version\nFix: update"):
        grid.retrying(lambda: grid.request("GET", "/outdated"))
    assert len(server.requests) == 2


def test_a_coordinator_without_a_level_is_refused(grid: Connection) -> None:
    with pytest.raises(ConfigurationError, match="is older than this client"):
        grid.request("GET", "/no-level")


def test_another_server_is_not_a_grid(grid: Connection) -> None:
    with pytest.raises(UnreachableError, match=r"is not a grid \(HTTP 502\)"):
        grid.request("GET", "/page")


def test_a_proxys_body_limit_is_named(grid: Connection) -> None:
    with pytest.raises(GridError, match=r"(?s)a proxy in front of .*client_max_body_size") as raised:
        grid.request("POST", "/limited")
    assert raised.value.code == "TOO_LARGE"


def test_a_wrong_address_fails_at_once(dead_url: str) -> None:
    with pytest.raises(UnreachableError, match=f"no grid answers at {dead_url}"):
        Connection(dead_url, "cg_test", "none").upload_parts([b"data"])


def test_an_upload_gets_a_new_url_if_it_has_expired_while_the_grid_was_busy(grid: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    offer = {"state": "missing", "chunked": "/uploads/x?token=t"}
    answers = [offer, grid_error("BUSY", "wait"), grid_error("FORBIDDEN", "expired"), offer, {"state": "stored"}]

    def send(*_: object) -> bytes:
        if isinstance(answer := answers.pop(0), GridError):
            raise answer
        return json.dumps(answer).encode()

    monkeypatch.setattr(grid, "_send", send)
    monkeypatch.setattr(grid._closed, "wait", lambda _: False)
    grid.upload_parts([bytes(5 * 2**20)])
    assert answers == []


def test_an_outage_after_the_first_answer_is_waited_for(grid: Connection) -> None:
    grid.request("GET", "/echo")
    outages: list[int] = []
    assert grid.retrying(lambda: grid.request("POST", "/restarting", 7), lambda: outages.append(1)) == 7
    assert outages == [1]


def test_only_a_post_that_was_not_sent_fails_over(server: Server, dead_url: str) -> None:
    with Connection(f"{dead_url},{server.url}", "cg_test", "none") as grid:
        assert grid.request("POST", "/echo", 1) == 1
        assert grid.url == server.url
        with pytest.raises(UnreachableError, match="broke before the response"):
            grid.request("POST", "/broken")


@pytest.mark.parametrize(
    ("fault", "method", "is_repeated"),
    [
        ("standby", "POST", True),
        ("database", "GET", True),
        ("database", "POST", False),
        ("frozen", "GET", True),
        ("frozen", "POST", False),
    ],
)
def test_a_coordinator_that_is_not_ready_is_left(
    server: Server, monkeypatch: pytest.MonkeyPatch, fault: str, method: str, is_repeated: bool
) -> None:
    monkeypatch.setattr(_failover, "WATCH_SECONDS", 0.02)
    monkeypatch.setattr(_failover, "_PROBE_SECONDS", 0.3)
    with Server() as faulty, Connection(f"{faulty.url},{server.url}", "cg_test", "none") as grid:
        faulty.fault = fault
        threading.Thread(target=faulty.serve_forever, args=(0.01,), daemon=True).start()
        with contextlib.nullcontext() if is_repeated else pytest.raises(UnreachableError):
            grid.request(method, "/echo")
        faulty.shutdown()
        assert (grid.url, "/echo" in dict(server.requests)) == (server.url, is_repeated)


def test_a_channel_may_be_reused_before_its_last_request_has_returned(server: Server) -> None:
    coordinators, channel = _failover.Coordinators((server.url,), ()), open_channel(server.url, ())
    with contextlib.closing(channel.http), contextlib.ExitStack() as first:
        first.enter_context(coordinators.watching(server.url, channel, True))
        with coordinators.watching(server.url, channel, False):
            first.close()
            assert channel in coordinators._waiting
    assert not coordinators._waiting


def test_closing_ends_a_request_in_progress(server: Server, grid: Connection) -> None:
    with ThreadPoolExecutor(1) as pool:
        poll = pool.submit(grid.request, "POST", "/silent")
        assert server.waiting.wait(60)
        grid.close()
        assert "broke" in str(poll.exception())


def test_a_download_is_verified(grid: Connection) -> None:
    assert grid.download(hashlib.sha256(b"{}").hexdigest(), "/echo") == b"{}"
    with pytest.raises(GridError, match="does not have the SHA-256"):
        grid.download("0" * 64, "/echo")


@pytest.mark.parametrize(("fault", "last"), [(None, "bytes=200000-"), ("no ranges", "bytes=100000-")])
def test_an_interrupted_download_continues(server: Server, grid: Connection, fault: str | None, last: str) -> None:
    grid.request("GET", "/echo")
    server.fault = fault
    assert grid.download(hashlib.sha256(OBJECT).hexdigest(), "/object") == OBJECT
    assert server.ranges == [None, "bytes=100000-", last]
    assert grid.request("POST", "/echo", 1) == 1


@pytest.mark.parametrize(("fault", "message"), [("wrong bytes", "does not have the SHA-256"), ("stuck", "broke before the response")])
def test_a_download_outlasts_outages_only_while_it_advances_and_is_verified_whole(
    server: Server, grid: Connection, monkeypatch: pytest.MonkeyPatch, fault: str, message: str
) -> None:
    monkeypatch.setattr(_connection, "OUTAGE_SECONDS", -1)
    server.fault = fault
    with pytest.raises(GridError, match=message):
        grid.download(hashlib.sha256(OBJECT).hexdigest(), "/object")


@pytest.mark.parametrize("size", [100, 5_000_000])
def test_bytes_that_arrive_damaged_are_sent_again(monkeypatch: pytest.MonkeyPatch, size: int) -> None:
    connection = Connection("http://127.0.0.1:1", "key")
    tries = []

    def upload(_content: object) -> None:
        tries.append(size)
        if len(tries) < 3:
            raise grid_error("HASH_MISMATCH", "damaged")

    monkeypatch.setattr(connection._uplink, "is_slow_for", lambda _size: False)
    monkeypatch.setattr(connection, "_upload_batch" if size == 100 else "_upload_whole", upload)
    connection.upload_parts([bytes(size)], is_of_call=True)
    assert len(tries) == 3
