"""Connection against the grid of CORPGRID_URL, which has an agent and the automatic certificate."""

from __future__ import annotations

import hashlib
import os
import uuid
from collections.abc import Iterator

import pytest

from corpgrid import AuthenticationError, NotFoundError, UnreachableError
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


def test_problems_have_their_classes(grid: Connection) -> None:
    with pytest.raises(NotFoundError):
        grid.request("GET", f"/api/jobs/{uuid.uuid4()}")
    with pytest.raises(AuthenticationError, match=grid.url):
        Connection(key="cg_wrong").request("GET", "/api/jobs")


@pytest.mark.parametrize(("pin", "message"), [("none", "is not trusted"), (f"sha256//{'A' * 43}=", "does not match the pin")])
def test_the_certificate_needs_its_pin(pin: str, message: str) -> None:
    with pytest.raises(UnreachableError, match=message):
        Connection(pin=pin).request("GET", "/api/jobs")
