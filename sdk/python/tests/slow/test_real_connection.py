"""Connection against the grid of CORPGRID_URL, which has an agent and the automatic certificate."""

import hashlib
import os
import random
import uuid
from collections.abc import Iterator
from io import BytesIO
from pathlib import Path
from typing import Any

import pytest

from corpgrid import AuthenticationError, ConflictError, NotFoundError, UnreachableError, _blocks, _file_set, _open_job
from corpgrid._chunks import Content, file_part
from corpgrid._connection import Connection
from corpgrid._object_batch import MAX_BATCH_BYTES


@pytest.fixture
def grid() -> Iterator[Connection]:
    with Connection() as connection:
        yield connection


def test_an_object_goes_through_a_job_and_back(grid: Connection) -> None:
    data = os.urandom(3_000_000)
    reference = {"sha256": grid.upload_parts([data]), "size": len(data)}
    assert reference["sha256"] == hashlib.sha256(data).hexdigest() == grid.upload_parts([data])
    assert grid.request("POST", "/api/objects", reference) == {"state": "present"}
    job = str(uuid.uuid4())
    spec = {
        "version": 1,
        "name": "copy",
        "run": ["cat"],
        "shards": {"inputs": [reference]},
        "constraints": {"owner": "any", "power": "any"},
    }
    grid.request("POST", "/api/jobs", {"id": job, "spec": spec})
    update = grid.request("GET", f"/api/jobs/{job}/updates")
    while update["job"]["state"] not in ("done", "failed"):
        update = grid.request("GET", f"/api/jobs/{job}/updates?seen={update['version']}")
    assert update["job"]["state"] == "done"
    assert grid.download(str(reference["sha256"]), f"/api/jobs/{job}/shards/0/output") == data
    received = BytesIO()
    received.write(bytes(1000))
    grid.download_into(received, f"/api/jobs/{job}/shards/0/output")
    assert received.getvalue() == bytes(1000) + data[1000:]


def watch_parts(grid: Connection, monkeypatch: pytest.MonkeyPatch, lost: int = -1) -> list[int]:
    """Returns the sizes of the bodies of all later PUTs. The response to the one with the index `lost` does not arrive."""
    sizes: list[int] = []
    send = grid._send

    def watched(method: str, target: str, headers: Any, body: Any, timeout: float) -> bytes:
        answer = send(method, target, headers, body, timeout)
        if method == "PUT":
            sizes.append(len(body))
            if len(sizes) - 1 == lost:
                raise UnreachableError("UNREACHABLE", "the connection broke")
        return answer

    monkeypatch.setattr(grid, "_send", watched)
    return sizes


def test_a_large_upload_continues_and_an_insertion_sends_only_its_chunk(grid: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    data = bytearray(random.Random(0).randbytes(20 * 2**20))
    sent = watch_parts(grid, monkeypatch, lost=0)
    assert grid.upload_parts([bytes(data)]) == hashlib.sha256(data).hexdigest()
    assert sum(sent) == len(data)
    sent.clear()
    data[5_000_000:5_000_000] = b"more"
    reference = {"sha256": grid.upload_parts([bytes(data)]), "size": len(data)}
    assert 0 < sum(sent) <= 2 * 2**20
    assert grid.request("POST", "/api/objects", reference) == {"state": "present"}


def test_files_are_read_from_disk_and_a_grown_one_moves_no_other(grid: Connection, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    files = {name: tmp_path / name for name in "abc"}
    for name, file in files.items():
        file.write_bytes(random.Random(name).randbytes(3 * 2**20))
    held = _file_set.upload_file_set(grid, files)
    monkeypatch.setattr(_file_set, "_HELD_BYTES", 0)
    assert _file_set.upload_file_set(grid, files) == held
    with files["a"].open("ab") as grown:
        grown.write(b"more")
    sent = watch_parts(grid, monkeypatch)
    _file_set.upload_file_set(grid, files)
    last_chunk = int.from_bytes(Content([files["a"].read_bytes()]).chunk_list[-36:-32], "little")
    assert last_chunk < sum(sent) < last_chunk + 1000
    stale = file_part(files["b"])
    files["b"].write_bytes(bytes(stale.size))
    with pytest.raises(ConflictError, match="changed while it was uploaded"):
        grid.upload_parts([stale])


def watch_routes(grid: Connection, monkeypatch: pytest.MonkeyPatch, unknown: str = "none") -> list[str]:
    """Returns the last segments of the paths of all later requests. The coordinator seems to lack the route `unknown`."""
    routes: list[str] = []
    send = grid._send

    def watched(method: str, target: str, *rest: Any) -> bytes:
        routes.append(target.partition("?")[0].rpartition("/")[2])
        return send(method, "/api/unknown" if routes[-1] == unknown else target, *rest)

    monkeypatch.setattr(grid, "_send", watched)
    return routes


def copy_on_grid(grid: Connection, *appends: list[bytes]) -> None:
    job = _open_job.OpenJob(grid, print)
    job.submit({"version": 1, "name": "copy", "run": ["cat"], "open": {}, "constraints": {"owner": "any", "power": "any"}})
    for inputs in appends:
        job.append(job.stored, [(data, []) for data in inputs])
    job.detach()
    results: list[dict[str, Any]] = []
    while len(results) < job.stored:
        results += job.results(10)["results"]
    results.sort(key=lambda result: result["shard"])
    assert [job.output(result) for result in job.with_outputs(results)] == [data for inputs in appends for data in inputs]


@pytest.mark.parametrize(("unknown", "counts"), [("none", [1, 0, 1, 0]), ("output-batch", [1, 0, 1, 3])])
def test_small_objects_share_requests_where_they_can(
    grid: Connection, monkeypatch: pytest.MonkeyPatch, unknown: str, counts: list[int]
) -> None:
    routes = watch_routes(grid, monkeypatch, unknown)
    copy_on_grid(grid, [b"inline", *(os.urandom(300_000) for _ in range(3))])
    assert [routes.count(route) for route in ("batch", "objects", "output-batch", "output")] == counts


def test_an_output_that_arrives_damaged_is_requested_with_the_coordinators_check(grid: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    routes = watch_routes(grid, monkeypatch)
    download = grid.download_into

    def damage_unchecked(received: BytesIO, route: str, max_size: int) -> None:
        download(received, route, max_size)
        if not route.endswith("/output"):
            received.getbuffer()[-1] ^= 1

    monkeypatch.setattr(grid, "download_into", damage_unchecked)
    copy_on_grid(grid, [os.urandom(300_000) for _ in range(2)])
    assert routes[-3:] == ["output-batch", "output", "output"]


def test_a_job_keeps_a_bounded_amount_of_larger_inputs_in_the_database(grid: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_open_job, "_INLINE_BUDGET_BYTES", 10_000)
    routes = watch_routes(grid, monkeypatch)
    copy_on_grid(grid, *([os.urandom(size)] for size in (10_000, _open_job._SMALL_INLINE_BYTES, _open_job._SMALL_INLINE_BYTES + 1)))
    assert [route for route in routes if route in ("shards", "batch")] == ["shards", "shards", "batch", "shards"]


def test_text_crosses_a_slow_link_compressed(grid: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    wire_bytes: list[int] = []
    # A link without measurements counts as slow.
    monkeypatch.setattr(_blocks.LinkSpeed, "record", lambda _link, size, _seconds: wire_bytes.append(size))
    sizes = (300_000, 300_000, MAX_BATCH_BYTES, MAX_BATCH_BYTES + 1)
    copy_on_grid(grid, [os.urandom(size).hex()[:size].encode() for size in sizes])
    assert 0.5 < sum(wire_bytes) / (2 * sum(sizes)) < 0.65


def test_problems_have_their_classes(grid: Connection) -> None:
    with pytest.raises(NotFoundError):
        grid.request("GET", f"/api/jobs/{uuid.uuid4()}")
    with pytest.raises(AuthenticationError, match=grid.url):
        Connection(key="cg_wrong").request("GET", "/api/jobs")


@pytest.mark.parametrize(("pin", "message"), [("none", "is not trusted"), (f"sha256//{'A' * 43}=", "does not match the pin")])
def test_the_certificate_needs_its_pin(pin: str, message: str) -> None:
    with pytest.raises(UnreachableError, match=message):
        Connection(pin=pin).request("GET", "/api/jobs")
