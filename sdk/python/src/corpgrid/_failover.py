"""Chooses among the coordinators of a grid by their /readyz, by the rules of sdk/client/coordinators.ts."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from collections.abc import Iterator
from http.client import HTTPException

from ._errors import GridError
from ._sockets import Channel, open_channel
from ._version import CLIENT_HEADERS

STANDBY_HEADER = "x-corpgrid-standby"
"""Marks the refusal of a coordinator that has not acted on the request."""
WATCH_SECONDS = 2.0
_PROBE_SECONDS = 2.0
_MAX_SILENCES = 3


class Coordinators:
    """With one address it sends nothing and starts no thread."""

    def __init__(self, urls: tuple[str, ...], pins: tuple[str, ...]) -> None:
        self.urls, self._pins, self.current = urls, pins, urls[0]
        self._lock = threading.Lock()
        self._waiting: dict[Channel, tuple[str, bool, float]] = {}
        self._is_watching = False

    def leave_if_unready(self, url: str) -> str | None:
        """Moves to a ready coordinator if the one at `url` is not ready, and returns why. None if it is ready, or no other is."""
        if len(self.urls) == 1 or (health := self._health(url)) == "ready":
            return None
        for other in self.urls:
            if other != url and self._health(other) == "ready":
                if self.current == url:
                    self.current = other
                return health
        return None

    @contextlib.contextmanager
    def watching(self, url: str, channel: Channel, is_repeatable: bool) -> Iterator[None]:
        """Breaks the channel when its request should no longer be waited for."""
        request = (url, is_repeatable, time.monotonic())
        with self._lock:
            self._waiting[channel] = request
            if len(self.urls) > 1 and not self._is_watching:
                self._is_watching = True
                threading.Thread(target=self._watch, name="corpgrid-failover", daemon=True).start()
        try:
            yield
        finally:
            with self._lock:
                # The channel is back in the pool by now, so another thread may be using it.
                if self._waiting.get(channel) is request:
                    del self._waiting[channel]

    def _watch(self) -> None:
        silences: dict[str, int] = {}
        while True:
            time.sleep(WATCH_SECONDS / 4 if silences else WATCH_SECONDS)
            with self._lock:
                if not self._waiting:
                    self._is_watching = False
                    return
                late = {channel: one for channel, one in self._waiting.items() if time.monotonic() - one[2] >= WATCH_SECONDS / 2}
            left = {url: self.leave_if_unready(url) for url in {url for url, _, _ in late.values()}}
            silences = {url: silences.get(url, 0) + 1 for url, why in left.items() if why == "silent"}
            with self._lock:
                for channel, request in late.items():
                    url, is_repeatable, _ = request
                    is_lost = left[url] is not None if is_repeatable else silences.get(url, 0) >= _MAX_SILENCES
                    if is_lost and self._waiting.get(channel) is request:
                        interrupt(channel)

    def _health(self, url: str) -> str:
        try:
            channel = open_channel(url, self._pins, _PROBE_SECONDS)
            with contextlib.closing(channel.http) as http:
                target = "/readyz" if channel.proxy_headers is None else f"{url}/readyz"
                http.request("GET", target, headers={**CLIENT_HEADERS, **(channel.proxy_headers or {})})
                return "not ready" if http.getresponse().status >= 500 else "ready"
        except (OSError, HTTPException, GridError):
            return "silent"


def interrupt(channel: Channel) -> None:
    """Ends the request that another thread waits for."""
    with contextlib.suppress(OSError, TypeError):
        # The method of the plain socket, because that of a TLS socket drops state that the reading thread uses.
        socket.socket.shutdown(channel.http.sock, socket.SHUT_RDWR)
