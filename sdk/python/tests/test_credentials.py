"""The URL, key, pin and proxy are found as the CLI finds them."""

import json
import os
from pathlib import Path

import pytest

from corpgrid import AuthenticationError, ConfigurationError
from corpgrid._credentials import Credentials, find_credentials
from corpgrid._sockets import proxy_for

PIN = "sha256//" + "A" * 43 + "="
LOCAL = {"urls": ["http://127.0.0.1:7171"], "key": "cg_local", "gridKey": "1", "dataFolder": "/data"}
COMPANY = {"urls": ["https://a.example", "https://b.example:7070"], "key": "cg_company", "gridKey": "2", "pin": PIN}


@pytest.fixture(autouse=True)
def stored(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    for name in list(os.environ):
        if name.startswith("CORPGRID_") or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    file = tmp_path / "corpgrid" / "credentials.json"
    file.parent.mkdir()
    file.write_text(json.dumps({"grids": [LOCAL, COMPANY]}))
    file.chmod(0o600)
    return file


def test_the_first_stored_grid_is_the_default() -> None:
    assert find_credentials() == Credentials(("http://127.0.0.1:7171",), "cg_local", ())


def test_a_url_selects_its_stored_key_and_pin() -> None:
    assert find_credentials("HTTPS://A.example:443/jobs") == Credentials(("https://a.example",), "cg_company", (PIN,))


def test_a_stored_key_is_sent_to_no_other_origin() -> None:
    with pytest.raises(AuthenticationError, match="corpgrid login"):
        find_credentials("https://a.example, https://other.example")


def test_a_key_alone_does_not_mean_a_grid_that_was_started_here() -> None:
    assert find_credentials(key="cg_given").urls == ("https://a.example", "https://b.example:7070")


def test_arguments_override_variables_and_those_the_login(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CORPGRID_URL", "https://a.example")
    monkeypatch.setenv("CORPGRID_KEY", "cg_variable")
    assert find_credentials() == Credentials(("https://a.example",), "cg_variable", (PIN,))
    assert find_credentials(key="cg_given", pin="none") == Credentials(("https://a.example",), "cg_given", ())


def test_the_login_can_be_turned_off(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CORPGRID_CREDENTIALS", "none")
    assert find_credentials(key="cg_given").urls == ("http://127.0.0.1:7070",)


def test_a_login_that_others_can_read_is_refused_unless_it_is_not_needed(stored: Path) -> None:
    stored.chmod(0o644)
    with pytest.raises(ConfigurationError, match="chmod 600"):
        find_credentials()
    assert find_credentials("http://grid.example", "cg_given").key == "cg_given"


@pytest.mark.parametrize("text", ['{"grids": [{"key": "cg_secret"', '{"grids": [{"key": "cg_secret"}]}', "[]"])
def test_a_damaged_login_is_not_quoted(stored: Path, text: str) -> None:
    stored.write_text(text)
    with pytest.raises(ConfigurationError, match="not a valid credentials file") as raised:
        find_credentials()
    assert raised.value.__context__ is None


@pytest.mark.parametrize(
    ("url", "pin", "message"),
    [
        ("grid.example:7070", None, "not the address"),
        ("", None, "not the address"),
        ("http://grid.example:port", None, "not the address"),
        ("https://grid.example", "abc", "not a certificate pin"),
        ("http://grid.example", PIN, "not encrypted"),
    ],
)
def test_bad_settings_are_named(url: str, pin: str | None, message: str) -> None:
    with pytest.raises(ConfigurationError, match=message):
        find_credentials(url, "cg_given", pin)


def test_the_key_is_not_printed() -> None:
    assert "cg_local" not in repr(find_credentials())


@pytest.mark.parametrize(
    ("origin", "exempt", "expected"),
    [
        ("https://grid.example", "", "proxy.example"),
        ("http://localhost:7070", "", None),
        ("http://[::1]:7070", "", None),
        ("https://grid.corp.example", "other, *.CORP.example", None),
        ("https://notcorp.example", "corp.example", "proxy.example"),
        ("https://grid.example", "grid.example:443", None),
        ("https://grid.example:7070", "grid.example:443", "proxy.example"),
        ("https://grid.example", "*", None),
    ],
)
def test_the_choice_of_a_proxy(monkeypatch: pytest.MonkeyPatch, origin: str, exempt: str, expected: str | None) -> None:
    monkeypatch.setenv("HTTP_PROXY", "proxy.example:3128")
    monkeypatch.setenv("no_proxy", exempt)
    assert getattr(proxy_for(origin), "hostname", None) == expected
