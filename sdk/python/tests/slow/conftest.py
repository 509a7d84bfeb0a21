"""These tests need a grid, which the files in tests/integration/python of the repository start."""

import contextlib
from collections.abc import Callable, Iterator

import pytest

from corpgrid._connection import Connection


@pytest.fixture(scope="module")
def empty_project(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """A single worker gets the files of the working directory."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("project"))
        yield


@pytest.fixture
def api() -> Iterator[Connection]:
    with Connection() as connection:
        yield connection


@pytest.fixture
def trust_devices(api: Connection) -> Iterator[Callable[[], None]]:
    """Returns a function that marks the grid's untrusted devices as trusted, until the test ends."""
    with contextlib.ExitStack() as stack:

        def trust() -> None:
            for device in api.request("GET", "/api/devices"):
                if not device["trusted"]:
                    api.request("PUT", f"/api/devices/{device['id']}", {"trusted": True})
                    stack.callback(api.request, "PUT", f"/api/devices/{device['id']}", {"trusted": False})

        yield trust
