"""Where the results of calls arrive: a Future for `submit`, and a smaller slot for each item of `map`."""

from __future__ import annotations

import concurrent.futures
import math
import threading
import time
from collections.abc import Callable
from typing import Any, TypeVar, cast

from ._kept import Kept

T = TypeVar("T")

STEP_SECONDS = 0.2
"""On Windows, Ctrl-C takes effect only when a wait for a lock has ended, so the user's thread waits in steps."""


def _wait_for(changed: threading.Condition, has_ended: Callable[[], bool], timeout: float | None) -> None:
    deadline = math.inf if timeout is None else time.monotonic() + timeout
    with changed:
        while not has_ended() and (left := deadline - time.monotonic()) > 0:
            changed.wait(min(left, STEP_SECONDS))


class Future(concurrent.futures.Future[T]):
    """Ctrl-C while waiting for it cancels the executor's calls. In a notebook, nothing else would."""

    def __init__(self, interrupt: Callable[[], None]) -> None:
        super().__init__()
        self._interrupt = interrupt
        self.copy_result: Callable[[], T] | None = None
        """For a result that other calls await, or that was too small to be kept. It reaches them without the program's changes."""
        self.has_dependents = False

    def is_of(self, dispatcher: object) -> bool:
        return getattr(self._interrupt, "__self__", None) is dispatcher

    def kept(self) -> Kept | None:
        """Its result, if that has arrived as a reference."""
        return self._result if type(self._result) is Kept else None

    def add_dependent(self) -> bool:
        """Notes that a call takes its result. Returns whether it has a result that the program cannot change."""
        self.has_dependents = True
        return self.kept() is not None or self.copy_result is not None

    def add_done_callback(self, fn: Callable[[concurrent.futures.Future[T]], object]) -> None:
        def call(future: concurrent.futures.Future[T]) -> None:
            try:
                fn(future)
            except BaseException as error:
                is_ctrl_c = isinstance(error, KeyboardInterrupt) and threading.current_thread() is threading.main_thread()
                if isinstance(error, Exception) or is_ctrl_c:
                    raise
                # A Future logs only an Exception. Anything else would stop the delivery of the other results of the batch.
                raise RuntimeError(f"a callback of a future raised {type(error).__name__}") from error

        super().add_done_callback(call)

    def result(self, timeout: float | None = None) -> T:
        try:
            _wait_for(self._condition, self.done, timeout)
            result: Any = super().result(0)
            return cast(T, result.value() if type(result) is Kept else result)
        except KeyboardInterrupt:
            if not self.done():
                self._interrupt()
            raise
        finally:
            del self  # The traceback of the exception would keep the future in a cycle.

    def exception(self, timeout: float | None = None) -> BaseException | None:
        try:
            _wait_for(self._condition, self.done, timeout)
            return super().exception(0)
        except KeyboardInterrupt:
            self._interrupt()
            raise


_WAITING, _RUNNING, _CANCELLED, _RETURNED, _RAISED = range(5)


class Slot:
    """Takes about 60 bytes, where a Future takes 1,600. The slots of one `map` share a condition."""

    __slots__ = ("_changed", "_state", "_value")

    def __init__(self, changed: threading.Condition) -> None:
        self._changed = changed
        self._state = _WAITING
        self._value: Any = None

    def cancel(self) -> bool:
        with self._changed:
            if self._state == _WAITING:
                self._end(_CANCELLED, None)
            return self._state == _CANCELLED

    def done(self) -> bool:
        return self._state > _RUNNING

    def set_running_or_notify_cancel(self) -> bool:
        with self._changed:
            if self._state == _WAITING:
                self._state = _RUNNING
            return self._state == _RUNNING

    def set_result(self, result: Any) -> None:
        self._end(_RETURNED, result)

    def set_exception(self, exception: BaseException | None) -> None:
        self._end(_RAISED, exception)

    def wait(self, timeout: float | None) -> bool:
        if self._state <= _RUNNING:
            _wait_for(self._changed, lambda: self._state > _RUNNING, timeout)
        return self._state > _RUNNING

    def take(self) -> Any:
        """The result of a call that has ended. The slot keeps no reference to it."""
        if self._state == _CANCELLED:
            raise concurrent.futures.CancelledError
        try:
            if self._state == _RAISED:
                raise self._value
            return self._value.value() if type(self._value) is Kept else self._value
        finally:
            self._value = None

    def _end(self, state: int, value: Any) -> None:
        with self._changed:
            self._value, self._state = value, state
            self._changed.notify_all()
