"""Calls whose function or arguments contain futures."""

import concurrent.futures
import threading
from collections.abc import Callable
from typing import Any

from ._batches import MAX_BUNDLES, Call
from ._futures import Future
from ._pickling import Packer, Reference


def futures_of(call: Call) -> list[concurrent.futures.Future[Any]]:
    return [*call.function.futures, *call.arguments.futures]


def has_failed(future: concurrent.futures.Future[Any]) -> bool:
    return future.done() and (future.cancelled() or future.exception() is not None)


def when_decided(call: Call, then: Callable[[Call], object]) -> None:
    """Calls `then` once: when all its futures have results, when one has none, or when the call itself is cancelled."""
    futures, lock = futures_of(call), threading.Lock()
    # A future keeps its callbacks, which must not keep the call and the results of its other futures.
    undecided, remaining = [call], len(futures)

    def ended(future: concurrent.futures.Future[Any], is_own: bool = False) -> None:
        nonlocal remaining
        with lock:
            remaining -= 1
            decided = undecided.pop() if undecided and (is_own or remaining == 0 or has_failed(future)) else None
        if decided is not None:
            then(decided)

    if isinstance(call.receiver, concurrent.futures.Future):
        call.receiver.add_done_callback(lambda future: ended(future, True))
    for future in futures:
        future.add_done_callback(ended)


def add_results(call: Call, packer: Packer, owner: object) -> None:
    """Waits for the futures, and raises the exception of one. What `owner` has kept passes by reference, as far as a shard has room."""
    room = MAX_BUNDLES - len(call.function.files + call.arguments.files + call.settings.files)
    outputs: dict[str, Reference] = {}
    sent: list[Any] = []
    classes: dict[type, None] = {}

    def name_of(future: concurrent.futures.Future[Any]) -> str | None:
        if isinstance(future, Future) and future.is_of(owner) and (kept := future.kept()) is not None:
            reference = kept.output.reference
            if len(outputs) + 1 < room or reference["sha256"] in outputs:
                outputs[reference["sha256"]] = reference
                classes.update(dict.fromkeys(kept.classes))
                return kept.name
        copy_result = future.copy_result if isinstance(future, Future) and future.is_of(owner) and not has_failed(future) else None
        sent.append((copy_result or future.result)())
        return None

    in_function, in_arguments = (tuple(map(name_of, each.futures)) for each in (call.function, call.arguments))
    packed = packer.pack_results(sent, list(classes), room - len(outputs))
    call.inputs = packed.pickled, in_function, in_arguments
    call.arguments = call.arguments._replace(
        size=call.arguments.size + packed.size, files=(*call.arguments.files, *packed.files, *outputs.items()), futures=()
    )
