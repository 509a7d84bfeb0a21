"""Finds the grid's URL, key and certificate pin by the rules of the CLI (sdk/client/credentials.ts)."""

from __future__ import annotations

import json
import os
import re
import shlex
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from ._errors import grid_error

DEFAULT_URL = "http://127.0.0.1:7070"
DEFAULT_PORTS = {"http": 80, "https": 443}


@dataclass(frozen=True)
class Credentials:
    urls: tuple[str, ...]
    """The origins of the grid's coordinators."""
    key: str = field(repr=False)
    pins: tuple[str, ...]


def find_credentials(url: str | None = None, key: str | None = None, pin: str | None = None) -> Credentials:
    """An argument overrides its variable, and both override the stored login, which is read only if something is missing."""
    url = os.environ.get("CORPGRID_URL") if url is None else url
    key = os.environ.get("CORPGRID_KEY") if key is None else key
    pin = (os.environ.get("CORPGRID_PIN") or None) if pin is None else pin
    urls = None if url is None else [origin_of(one) for one in [part.strip() for part in url.split(",") if part.strip()] or [""]]
    is_complete = key is not None and url is not None and (pin is not None or "https:" not in url)
    grids = [] if is_complete else _read_grids(_credentials_file())
    if urls is None and key is not None:
        # A script that gives only a key means the default URL, with or without TLS, even after its user has started a grid elsewhere.
        grids = [grid for grid in grids if "dataFolder" not in grid or grid["urls"] == [DEFAULT_URL.replace("http:", "https:")]]
    stored: dict[str, Any] = next((grid for grid in grids if set(urls or ()) <= set(grid["urls"])), {})
    origins = tuple(urls or map(origin_of, stored.get("urls", [DEFAULT_URL])))
    pins = _parse_pins(stored.get("pin", "") if pin is None else pin, origins)
    return Credentials(origins, _checked_key(stored.get("key") if key is None else key), pins)


def origin_of(url: str) -> str:
    """The scheme, host and port of a URL, in the form in which the stored login has them."""
    try:
        parts = urlsplit(url)
        if parts.scheme in DEFAULT_PORTS and parts.hostname and not re.search(r"[\x00-\x20\x7f]", parts.hostname):
            host = f"[{parts.hostname}]" if ":" in parts.hostname else parts.hostname.encode("idna").decode()
            return f"{parts.scheme}://{host}" + ("" if parts.port in (None, DEFAULT_PORTS[parts.scheme]) else f":{parts.port}")
    except ValueError:
        pass
    raise grid_error("BAD_URL", f"{url!r} is not the address of a grid", path="url", fix=f"give a URL such as {DEFAULT_URL}")


def _checked_key(key: str | None) -> str:
    if key is None:
        raise grid_error("UNAUTHENTICATED", "no key was given", path="key", fix="run `corpgrid login URL`, pass key= or set CORPGRID_KEY")
    if not re.fullmatch(r"[!-~]+", key):
        fix = "pass the key as it was printed: cg_ followed by letters and digits"
        raise grid_error("UNAUTHENTICATED", "the value is not a valid API key", path="key", fix=fix)
    return key


def _parse_pins(text: str, origins: tuple[str, ...]) -> tuple[str, ...]:
    if text in ("", "none"):
        return ()
    pins = tuple(pin.strip() for pin in text.split(";"))
    if not all(re.fullmatch(r"sha256//[A-Za-z0-9+/]{43}=", pin) for pin in pins):
        fix = "give it as `corpgrid up` printed it: sha256// and 44 base64 characters"
        raise grid_error("BAD_CONFIGURATION", f"{text!r} is not a certificate pin", path="pin", fix=fix)
    for origin in origins:
        if not origin.startswith("https:"):
            message = f"{origin} is not encrypted, so its certificate cannot be pinned"
            raise grid_error("BAD_URL", message, path="url", fix='use the https:// URL, or pin="none"')
    return pins


def _credentials_file() -> Path | None:
    if given := os.environ.get("CORPGRID_CREDENTIALS"):
        return None if given == "none" else Path(given).absolute()
    base = Path(os.environ.get("APPDATA" if sys.platform == "win32" else "XDG_CONFIG_HOME", ""))
    try:
        return (base if base.is_absolute() else Path.home() / ".config") / "corpgrid" / "credentials.json"
    except RuntimeError:
        return None


def _read_grids(file: Path | None) -> list[dict[str, Any]]:
    if file is None:
        return []
    try:
        with file.open("rb") as opened:
            status = os.fstat(opened.fileno())
            content = opened.read()
    except (FileNotFoundError, NotADirectoryError, PermissionError):
        return []
    # Windows has no such modes; there the profile's access control list protects the file.
    if sys.platform != "win32" and (status.st_uid != os.getuid() or status.st_mode & 0o077):
        word = shlex.quote(str(file))
        fix = f"run chown {os.getuid()} {word} && chmod 600 {word}, and revoke its keys if they may have been read"
        raise grid_error("INSECURE_KEY", f"other users can access {file}", fix=fix)
    try:
        grids = json.loads(content)["grids"]
        if isinstance(grids, list) and all(map(_is_stored_grid, grids)):
            return grids
    except (ValueError, KeyError, TypeError):
        pass  # The parser's error is dropped, because it holds the file's text.
    raise grid_error("BAD_CONFIGURATION", f"{file} is not a valid credentials file", fix="delete it and run `corpgrid login` again")


def _is_stored_grid(grid: object) -> bool:
    if not isinstance(grid, dict) or not isinstance(urls := grid.get("urls"), list) or not urls:
        return False
    return all(
        isinstance(text, str) for text in [*urls, grid.get("key"), grid.get("gridKey"), grid.get("pin", ""), grid.get("dataFolder", "")]
    )
