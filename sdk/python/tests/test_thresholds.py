"""A call gives its local result on both sides of each size at which its values travel in another way."""

import hashlib
import random
from typing import Any

import numpy as np
import pytest
from test_calls import Worker, worker  # noqa: F401

from corpgrid import _pickling

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("threshold", ["_SHARED_BYTES", "_PAYLOAD_BYTES", "_LARGE_BYTES", "_COPIED_BYTES"])
def test_arguments_of_any_size_arrive_unchanged(worker: Worker, threshold: str, monkeypatch: pytest.MonkeyPatch) -> None:  # noqa: F811
    def look(*values: Any) -> list[object]:
        """It writes to each array, which must reach neither an equal array nor the next call."""
        seen: list[object] = [[one is other for one in values for other in values]]
        for value in values:
            seen.append((type(value).__name__, hashlib.sha256(value.encode() if isinstance(value, str) else bytes(value)).digest()))
            if isinstance(value, np.ndarray):
                seen.append((value.shape, value.flags.writeable, value.flags.aligned, value.flags.f_contiguous))
                if value.flags.writeable:
                    value += 1
        return seen

    monkeypatch.setattr(_pickling, "_COPIED_BYTES", _pickling._LARGE_BYTES + 64)
    for size in (getattr(_pickling, threshold) + offset for offset in (-8, 8)):
        data = random.Random(size).randbytes(size)
        fixed = np.frombuffer(data, np.uint64)
        array = fixed.copy()
        kinds: list[Any] = [
            data,
            data,
            bytearray(data),
            data.hex()[:size],
            fixed,
            array,
            array,
            array.copy(),
            array.view("u1").reshape(8, -1).T.copy("F"),
        ]
        arrays: list[Any] = [fixed + n % 3 for n in range(_pickling.MAX_FILES + 1)]
        for values in (kinds, arrays[:-1], arrays):
            assert worker.run(*(worker.call(look, *values) for _ in range(2))) == 2 * [look(*values)]


@pytest.mark.parametrize("length", [8, 9, 256, 257])
def test_collections_of_any_length_keep_their_types(worker: Worker, length: int) -> None:  # noqa: F811
    lists = [[*[first] * (length - 1), last] for first in (1, -0.0, True) for last in (1, 2**63, float("nan"), False)]
    value = [*lists, dict.fromkeys(range(length)), set(range(length))]
    assert repr(worker.run(worker.call(list, value))) == repr([value])
