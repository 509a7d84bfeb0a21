"""Gives cached functions the entries that they have in the client's program, as a fork would."""

import contextlib
import functools
import importlib
import sys
import types
from collections.abc import Sequence
from typing import Any

from . import script, script_state
from .cache_entries import answer_with, caches_in, replace_entries
from .messages import FilledCache
from .module_values import namespace_of
from .unpickling import load_bytes
from .withheld import Withheld, refuse


class ClientCaches:
    """A cache that calls have used stays as it is, as in a running pool. The process already has all globals that its function reads."""

    def __init__(self) -> None:
        """After the top of the script."""
        found = [cache for name, value in script.from_top.items() for _, cache in caches_in(value, "__main__", (name,))]
        self._counts: dict[Any, object] = {cache: cache.cache_info() for cache in found}
        self._given: dict[Any, bytes] = {}
        self._refused: dict[Any, types.CodeType] = {}
        self._last: tuple[Sequence[FilledCache], int] = (), 0

    def fill(self, sent: Sequence[FilledCache], is_unused: bool) -> None:
        """`is_unused`: neither the initializer nor a call has run."""
        if sent is self._last[0] and script_state.count_held() == self._last[1]:
            return
        for module, path, data in sent:
            is_fresh = is_unused or module not in sys.modules
            if module == "__main__" and not script_state.is_held((module, path[0])):
                continue
            with contextlib.suppress(Exception, SystemExit):  # A call that needs the module gets the error itself.
                importlib.import_module(module)
            cache = dict(caches_in(namespace_of(sys.modules.get(module)).get(path[0]), module, path[:1])).get(path)
            if cache is not None and self._given.get(cache) != data:
                counts = cache.cache_info()
                if is_fresh or cache in self._refused or counts == self._counts.get(cache) or not counts.misses:
                    self._replace(cache, data)
        self._last = sent, script_state.count_held()

    def _replace(self, cache: Any, data: bytes) -> None:
        try:
            entries = load_bytes(data)
        except Exception as error:
            message = f"The worker cannot load the cache of {cache.__qualname__}: {error!r}."
            entries = Withheld(message, f"Call {cache.__qualname__}.cache_clear() before you submit calls.")
        function = cache.__wrapped__
        function.__code__ = self._refused.pop(cache, function.__code__)
        if type(entries) is Withheld:
            cache.cache_clear()
            self._refused[cache] = function.__code__
            answer_with(function, functools.partial(refuse, entries))
        else:
            replace_entries(cache, entries, _is_same)
        self._given[cache], self._counts[cache] = data, cache.cache_info()


def _is_same(own: object, sent: object) -> bool:
    return script.digest_of(own) == script.digest_of(sent) != b""
