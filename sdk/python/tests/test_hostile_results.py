"""Whatever bytes a worker sends, the client gets a value or a ResultError, and runs no code of the worker's choice."""

import contextlib
import pathlib
import pickle
import random
import struct
import sys
import traceback
import tracemalloc
import warnings
from collections.abc import Iterator
from typing import Any
from unittest.mock import patch

import numpy as np
import pytest
from test_results import ARRAYS, EXCEPTIONS, FRAME, INDEXES, PLAIN, SCALARS, SERIES, SPARSE

from corpgrid import ResultError
from corpgrid._decode import _BUILDERS, classes, decode
from corpgrid._decode.checks import Scope
from corpgrid._worker.encode import encode


class Raw(bytes):
    """Bytes that are already encoded."""


def forged(kind: str, *parts: object) -> Raw:
    body = b"".join(part if isinstance(part, Raw) else encode(part, 2**24) for part in parts)
    return Raw(struct.pack("<cIB", b"x", len(parts), len(kind)) + kind.encode() + body)


def exception(module: str, name: str, arguments: tuple[object, ...] = (), **attributes: object) -> Raw:
    return forged("exception", [(module, name, None), ("builtins", "Exception", None)], arguments, attributes, "remote message", True)


ONE = np.ones(1)
MALFORMED = {
    "nothing": b"",
    "a pickle": pickle.dumps(print),
    "trailing bytes": b"NN",
    "a count without items": b"l\xff\xff\xff\xff",
    "endless nesting": b"l\1\0\0\0" * 100_000 + b"N",
    "an unknown kind": forged("eval", "1"),
    "an unhashable key": b"S\1\0\0\0l\0\0\0\0",
    "colliding keys": b"S" + encode([index * (2**61 - 1) for index in range(1000)], 2**20)[1:],
    "pointers as bytes": forged("numpy.array", (1,), "|O8", "C", b"A" * 8),
    "pointers in a field": forged("numpy.array", (1,), "<i8,O", "C", b"A" * 16),
    "an array without its bytes": forged("numpy.array", (2**40,), "|S0", "C", b""),
    "objects without their items": forged("numpy.objects", (2**40,), [], False),
    "a character outside Unicode": forged("numpy.array", (1,), "<U1", "C", b"\xff" * 4),
    "a sparse index out of range": forged("scipy.sparse", "csr_matrix", (1, 1), ONE, np.array([9**9]), np.array([0, 1])),
    "sparse rows that go back": forged("scipy.sparse", "csr_matrix", (2, 1), ONE, np.array([0]), np.array([0, 9**9, 1])),
    "another function of SciPy": forged("scipy.sparse", "load_npz", (1, 1), ONE, ONE, ONE),
    "a category out of range": forged("pandas.Categorical", np.array([5]), ONE, False),
    "a level out of range": forged("pandas.MultiIndex", [(ONE, None)], [np.array([5])], [None]),
    "a range as a column": forged("pandas.Index", range(2**40), None, None),
    "a short column under a long index": forged("pandas.Series", ONE, forged("pandas.RangeIndex", range(2**40), None), None, {}),
    "a file as a time zone": forged("pandas.Timestamp", np.datetime64(1, "s"), "dateutil//etc/localtime"),
    "a module as a time zone": forged("ZoneInfo", "this/UTC"),
    "a long fraction": forged("Fraction", 3**100_000, 2**100_000),
    "large masked items without their bytes": forged(
        "numpy.masked", np.zeros(0, [("a", "S1000000")]), np.zeros(0, [("a", "?")]), np.array(0), False
    ),
    "a bytearray of a size": forged("bytearray", 2**40),
}


@pytest.mark.parametrize("name", MALFORMED)
def test_malformed_bytes_are_refused(name: str) -> None:
    with pytest.raises(ResultError):
        decode(bytes(MALFORMED[name]))


CALLS: list[str] = []


class ConstructedError(Exception):
    def __init__(self) -> None:
        CALLS.append("__init__")

    def __new__(cls) -> Any:
        CALLS.append("__new__")

    def __setattr__(self, name: str, value: object) -> None:
        CALLS.append("__setattr__")


class FinalizedError(Exception):
    def __del__(self) -> None:
        CALLS.append("__del__")


def test_no_method_of_an_exception_class_runs() -> None:
    assert type(decode(exception(__name__, "ConstructedError", path="x"))) is ConstructedError
    assert not isinstance(decode(exception(__name__, "FinalizedError")), FinalizedError)
    assert CALLS == []


@pytest.mark.parametrize(("module", "name"), [("this", "Error"), ("os", "system"), ("subprocess", "Popen"), ("builtins", "eval")])
def test_an_unknown_exception_keeps_its_name_and_imports_nothing(module: str, name: str) -> None:
    error = decode(exception(module, name, ("1",)))
    assert (type(error).__name__, type(error).__bases__, str(error)) == (name, (Exception,), "remote message")
    assert "this" not in sys.modules


def test_an_exception_gets_no_attribute_that_python_or_numpy_would_obey() -> None:
    error = decode(exception("builtins", "ValueError", __array_interface__={"data": (8, False)}, with_traceback=1, detail=2))
    assert vars(error) == {"detail": 2}


SAMPLES = [*PLAIN, *ARRAYS, *SCALARS, *SERIES, *INDEXES, *SPARSE, *EXCEPTIONS, FRAME]
LOADED_CLASSES: dict[Any, Any] = {}
"""Shared by the thousands of inputs, each of which would list the classes again."""
MAX_ALLOCATION = 2**25


@contextlib.contextmanager
def traced(peaks: list[int]) -> Iterator[None]:
    tracemalloc.start()
    try:
        yield
    finally:
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()


def acceptances(inputs: list[bytes]) -> set[bool]:
    """Whether each was accepted. Any other error fails the test."""
    accepted = set()
    with patch("corpgrid._decode.Scope", lambda: Scope(LOADED_CLASSES)), warnings.catch_warnings():
        warnings.simplefilter("ignore")
        for data in inputs:
            try:
                decode(data)
                accepted.add(True)
            except ResultError:
                accepted.add(False)
    return accepted


def outcomes(inputs: list[bytes]) -> set[bool]:
    """As `acceptances`, and an allocation out of proportion fails the test too."""
    peaks: list[int] = []
    with traced(peaks):
        accepted = acceptances(inputs)
    assert max(peaks) < MAX_ALLOCATION
    return accepted


@pytest.mark.parametrize("seed", range(2))
def test_changed_bytes_give_a_value_or_a_result_error(seed: int) -> None:
    generator = random.Random(seed)
    inputs = []
    for data in generator.choices([encode(sample, 2**20) for sample in SAMPLES], k=1000):
        changed = bytearray(data)
        at = generator.randrange(len(data))
        changed[at : at + generator.choice((0, 1, 1, 1, 8))] = generator.randbytes(generator.choice((0, 1, 1, 1, 8)))
        inputs.append(bytes(changed))
    assert outcomes(inputs) == {True, False}


@pytest.mark.parametrize("seed", range(2))
def test_any_parts_give_a_value_or_a_result_error(seed: int) -> None:
    generator = random.Random(seed)
    parts = [Raw(encode(sample, 2**20)) for sample in [*SAMPLES, range(2**40), 2**40, (2**40,), [range(2**40)]]]
    assert outcomes([bytes(part) for part in parts]) == {True}
    accepted: set[bool] = set()
    for kind, builder in list(_BUILDERS.items()):
        peaks: list[int] = []
        # Tracing is slow, so it covers the valid parts only once, above, and here the builder that receives them.
        with patch.dict(_BUILDERS, {kind: traced(peaks)(builder)}):
            accepted |= acceptances([bytes(forged(kind, *generator.choices(parts, k=generator.randrange(6)))) for _ in range(40)])
        assert max(peaks, default=0) < MAX_ALLOCATION, kind
    assert accepted == {True, False}


def test_no_truncation_is_accepted() -> None:
    data = bytes(encode([PLAIN[:30], ARRAYS[0]], 2**20))
    assert outcomes([data[:length] for length in range(len(data))]) == {False}


@pytest.mark.parametrize("name", ["SyntaxError", "ExceptionGroup"])
def test_a_constructor_does_not_iterate_over_an_empty_array_or_a_range(name: str) -> None:
    assert outcomes([exception("builtins", name, ("x", long)) for long in (np.empty((10**6, 0)), range(10**7))]) == {True}


def test_a_syntax_error_names_no_file_of_the_client_and_no_distant_column() -> None:
    error = decode(exception("builtins", "SyntaxError", ("x", ("secret.txt", 1, 1, "a", 1, 10**6)), filename="secret.txt"))
    assert (error.filename, error.lineno, error.text, error.end_offset) == ("<remote>", 1, "a", None)


def test_an_exception_cannot_command_the_terminal_but_a_result_keeps_its_text() -> None:
    text = "\x1b]52;c;x\x07"
    for data in (
        exception("builtins", "ValueError", (text,), __notes__=[text]),
        exception("builtins", "ValueError", (pathlib.Path(text),)),
        exception("builtins", "ValueError", (np.array(text),), empty=np.empty((2, 0), "U1")),
        exception("builtins", "SyntaxError", (text, ("f", 1, 1, text))),
        forged("exception", [(text, text, None), ("builtins", "Exception", None)], (), {}, text, True),
    ):
        shown = "".join(traceback.format_exception(decode(data)))
        assert ("]52;c;x" in shown, "\x1b" in shown) == (True, False)
    assert decode(bytes(encode([ValueError(), text], 1000)))[1] == text


def test_the_loaded_classes_are_listed_once_for_each_result(monkeypatch: pytest.MonkeyPatch) -> None:
    class Local(Exception):
        """Its module does not have it, so only the list does."""

    roots: list[type] = []
    descendants = classes._descendants

    def counted(root: type) -> Any:
        roots.append(root)
        return descendants(root)

    monkeypatch.setattr(classes, "_descendants", counted)
    for _ in range(2):
        decode(bytes(encode([Local(), OSError()] * 10, 2**20)))
    assert roots.count(BaseException) == 2
