import pytest


@pytest.fixture(autouse=True)
def cache_folder(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> None:
    """The client remembers there which files calls have returned."""
    monkeypatch.setenv("CORPGRID_CACHE_DIR", str(tmp_path_factory.getbasetemp() / "cache"))
