"""Observes the use of what a forked worker would have inherited from the client's process: its imported values and its arguments."""

import sys
import types
from collections.abc import Callable, Iterator
from typing import Any

from .encode import encode
from .language import is_lazy
from .module_values import import_with, is_singleton, is_user_file, variables_of
from .portable_digest import PortableDigests
from .remarks import remark

_singletons: list[Any] = []
"""Those whose value has not been reported. The client may have cached another."""


def watch_singleton(value: object) -> None:
    if is_singleton(value):
        _singletons.append(value)


def report_singletons() -> None:
    for each in [each for each in _singletons if each.cache_info().currsize]:
        _singletons.remove(each)
        remark("cached", f"{each.__module__}.{each.__name__}", PortableDigests(each.__wrapped__.__code__.co_filename).of((each(),)))


def _report_import(module: types.ModuleType, run: Callable[[], None]) -> None:
    digests = PortableDigests(module.__file__ or "")
    run()
    values = {".".join(key): digests.of((value,)) for key, value in variables_of(module) if not is_lazy(value)}
    for value in list(vars(module).values()):
        watch_singleton(value)
    remark("imported", module.__name__, bytes(encode(values, sys.maxsize)))


def _note_read() -> None:
    """A library may look for its options while it is imported, but the program's result does not depend on that."""
    frame: types.FrameType | None = sys._getframe(2)
    while frame is not None and not frame.f_code.co_filename.startswith("<frozen importlib"):
        if frame.f_globals.get("__name__") == "__main__" or is_user_file(frame.f_code.co_filename):
            remark("arguments", "sys.argv")
            break
        frame = frame.f_back


class _Arguments(list[str]):
    """The client's arguments are not sent, because they may hold passwords."""

    def __getitem__(self, index: Any) -> Any:
        if index != 0:
            _note_read()
        return super().__getitem__(index)

    def __iter__(self) -> Iterator[str]:
        _note_read()
        return super().__iter__()

    def __contains__(self, item: object) -> bool:
        _note_read()
        return super().__contains__(item)

    def __len__(self) -> int:
        _note_read()
        return super().__len__()

    def __reduce__(self) -> tuple[Any, ...]:
        return list, (self.copy(),)


def observe() -> None:
    import_with(_report_import)
    sys.argv = _Arguments(sys.argv[:1])
