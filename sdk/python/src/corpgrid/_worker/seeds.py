"""Gives each worker other random numbers, unless the top of the script or the initializer seeds them."""

import random
import sys
from typing import Any


def reseed() -> None:
    """After a fork, which does this only for `random`."""
    if numpy := sys.modules.get("numpy.random"):
        numpy.seed()


class ImportsKeepSeeds:
    """A module may seed the shared generators when it is imported, which would give every worker the same numbers."""

    def __init__(self) -> None:
        self._is_active = False
        self._states: tuple[Any, Any] | None = None
        sys.meta_path.insert(0, self)

    def find_spec(self, *_: object, **__: object) -> None:
        if self._is_active and self._states is None:
            numpy = sys.modules.get("numpy.random")
            self._states = random.getstate(), numpy and numpy.get_state(legacy=False)

    def __enter__(self) -> None:
        self._is_active = True

    def __exit__(self, *_: object) -> None:
        states, self._states, self._is_active = self._states, None, False
        if states is not None:
            random.setstate(states[0])
            sys.modules["numpy.random"].set_state(states[1]) if states[1] else reseed()
