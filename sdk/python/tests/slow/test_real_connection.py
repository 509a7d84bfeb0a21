"""Connection against the grid of CORPGRID_URL, which has an agent and the automatic certificate."""

from __future__ import annotations

import hashlib
import os
import random
import uuid
from collections.abc import Iterator
from io import BytesIO
from pathlib import Path
from typing import Any

import pytest

from corpgrid import AuthenticationError, ConflictError, NotFoundError, UnreachableError, _file_set
from corpgrid._chunks import Content, file_part
from corpgrid._connection import Connection


@pytest.fixture
def grid() -> Iterator[Connection]:
    with Connection() as connection:
        yield connection


def test_an_object_goes_through_a_job_and_back(grid: Connection) -> None:
    data = os.urandom(3_000_000)
    reference = {"sha256": grid.upload(data), "size": len(data)}
    assert reference["sha256"] == hashlib.sha256(data).hexdigest() == grid.upload(data)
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
    assert grid.upload(data) == hashlib.sha256(data).hexdigest()
    assert sum(sent) == len(data)
    sent.clear()
    data[5_000_000:5_000_000] = b"more"
    reference = {"sha256": grid.upload(data), "size": len(data)}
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


def test_problems_have_their_classes(grid: Connection) -> None:
    with pytest.raises(NotFoundError):
        grid.request("GET", f"/api/jobs/{uuid.uuid4()}")
    with pytest.raises(AuthenticationError, match=grid.url):
        Connection(key="cg_wrong").request("GET", "/api/jobs")


@pytest.mark.parametrize(("pin", "message"), [("none", "is not trusted"), (f"sha256//{'A' * 43}=", "does not match the pin")])
def test_the_certificate_needs_its_pin(pin: str, message: str) -> None:
    with pytest.raises(UnreachableError, match=message):
        Connection(pin=pin).request("GET", "/api/jobs")
