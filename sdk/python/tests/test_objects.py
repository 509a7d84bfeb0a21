"""Ordinary objects arrive whole or not at all, exceptions keep their class, and forged ones run no code."""

from __future__ import annotations

import abc
import collections
import dataclasses
import enum
import functools
import pathlib
import ssl
import subprocess
import types
import urllib.error
import uuid
from typing import Any, ClassVar, Generic, TypeVar

import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pydantic
import pytest
from scipy import integrate, optimize, stats
from test_hostile_results import Raw, forged
from test_results import travel

from corpgrid import ResultError
from corpgrid._decode import decode
from corpgrid._worker.encode import encode
from corpgrid._worker.scientific import UnsupportedError

T = TypeVar("T")
CALLS: list[str] = []


@dataclasses.dataclass(frozen=True, slots=True)
class Key:
    seed: int


@dataclasses.dataclass
class Box(Generic[T]):
    item: T

    @functools.cached_property
    def cached(self) -> int:
        return 1


class Order(pydantic.BaseModel, extra="allow"):
    count: int
    box: Box[int] | None = None
    _note: str = "none"

    @pydantic.field_validator("count")
    @classmethod
    def doubled(cls, count: int) -> int:
        return 2 * count


class Pair(collections.namedtuple("Pair", "a b")):
    pass


class Table(dict[str, int]):
    unit = ""


class Name(str):
    pass


class Access(enum.Flag):
    READ = 1
    WRITE = 2


class Watched:
    def __new__(cls) -> Any:
        CALLS.append("__new__")
        return super().__new__(cls)

    def __init__(self) -> None:
        CALLS.append("__init__")

    def __setattr__(self, name: str, value: object) -> None:
        CALLS.append("__setattr__")

    def __setstate__(self, state: object) -> None:
        CALLS.append("__setstate__")

    def save(self) -> None:
        pass


class Finalized:
    def __del__(self) -> None:
        CALLS.append("__del__")


class Process(subprocess.CompletedProcess[str]):
    pass


class Versioned:
    __slots__ = ("__version__",)


@dataclasses.dataclass
class Column:
    parse: Any = float
    check: ClassVar[Any] = bool


class ParsingColumn(Column):
    def parse(self) -> None:
        pass


def changed(value: Any, **attributes: object) -> Any:
    for name, item in attributes.items():
        setattr(value, name, item)
    return value


OBJECTS = [
    *(Key(1), {Key(1): [Box[Key](Key(2))]}, changed(Box(1), cached=5), Pair(1, 2), changed(Table(a=1), unit="m"), Name("a")),
    *(
        changed(Order.model_validate({"count": 1, "box": Box(1), "more": [2]}), _note="own"),
        types.SimpleNamespace(a=Key(1)),
        Access.READ | Access.WRITE,
        Access(0),
    ),
    *(Column(), Column(None), pl.List(pl.Int8), pl.Struct({"a": pl.String}), pl.Enum(["a"]), pl.Categorical(), pl.Decimal(5, 2)),
    *(float, np.float32, pd.Int64Dtype(), pd.CategoricalDtype(["b", "a"], True), pd.CategoricalDtype(), pd.DatetimeTZDtype("s", "UTC")),
    *(pd.StringDtype("python"), pd.ArrowDtype(pa.int8()), pa.list_(pa.int8()), pa.field("a", pa.uuid()), pa.scalar(1.5)),
    *(pa.schema({"a": pa.string()}, {"by": "me"}), pa.array([[1], None]), pa.array([], pa.int8()), pa.chunked_array([[1], [2]])),
    *(
        pa.record_batch({"a": [1]}),
        pa.table({"a": pa.array(["x", "y"]).dictionary_encode(), "id": pa.array([uuid.uuid4().bytes] * 2, pa.uuid())}),
    ),
    *(pa.FixedShapeTensorArray.from_numpy_ndarray(np.ones((2, 2, 3))), pl.Schema({"a": pl.List(pl.Int8)}), pl.Datetime("ms", "UTC")),
]


@pytest.mark.parametrize("value", OBJECTS, ids=lambda value: type(value).__name__)
def test_an_object_keeps_its_class_and_attributes(value: Any) -> None:
    copy = travel(value)
    assert (type(copy), copy) == (type(value), value)
    if type(value).__module__ == __name__:
        assert getattr(copy, "__dict__", None) == getattr(value, "__dict__", None)


def test_arrow_backed_frames_are_equal() -> None:
    kinds: Any = {"grade": pl.Enum(["b", "a"]), "kind": pl.Categorical}
    frame = pl.DataFrame({"n": [1, None], "grade": ["a", "b"], "kind": ["x", None], "row": [{"a": [1.5]}, None]}, schema_overrides=kinds)
    for value in (frame, frame.sort("n"), frame.clear(), pl.DataFrame()):
        assert (travel(value).schema, travel(value).rows()) == (value.schema, value.rows())
    assert travel(pl.Series([1])).equals(pl.Series([1]), check_names=True)
    backed = pd.DataFrame({"n": [1, None], "text": ["a", None]}).convert_dtypes(dtype_backend="pyarrow").set_index("text")
    pd.testing.assert_frame_equal(travel(backed), backed)


def test_the_results_of_scipy_keep_their_extra_fields_and_methods() -> None:
    x, y = [1, 2, 3, 5], [2, 3, 5, 6]
    tests = [
        stats.ttest_ind(x, y),
        stats.pearsonr(x, y),
        stats.binomtest(1, 5),
        stats.linregress(x, y),
        stats.kstest(x, y),
        stats.describe(x),
    ]
    solved = [optimize.minimize(lambda x: x[0] ** 2, [1.0], method=method) for method in ("Powell", "BFGS", "L-BFGS-B")]
    for value in (*tests, *solved, optimize.root_scalar(np.sin, bracket=(3, 4)), integrate.solve_ivp(lambda t, y: -y, (0, 1), [1])):
        assert (type(travel(value)), repr(travel(value))) == (type(value), repr(value))
    assert travel(tests[0]).confidence_interval() == tests[0].confidence_interval()
    assert travel(tests[3]).intercept_stderr == tests[3].intercept_stderr
    assert travel(solved[2]).hess_inv.todense() == solved[2].hess_inv.todense()


def test_two_references_to_one_object_stay_one_object() -> None:
    node = Watched()
    listed, keyed = travel([[node], {node: 1}])
    assert keyed[listed[0]] == 1


def test_the_settings_of_arrays_and_frames_are_not_dropped() -> None:
    assert travel(np.ma.MaskedArray([1], [True], hard_mask=True)).hardmask
    assert travel(np.zeros(1, np.dtype("S1", metadata={"encoding": "ascii"}))).dtype.metadata == {"encoding": "ascii"}
    assert not travel(pd.Series([1]).set_flags(allows_duplicate_labels=False)).flags.allows_duplicate_labels
    assert travel(pd.MultiIndex.from_product([pd.date_range("2024", periods=3), [1]])).levels[0].freqstr == "D"


def test_a_structured_array_keeps_its_offsets_and_padding() -> None:
    rows = np.array([(1, 2.5, "x"), (3, 4.5, None)], [("a", "i1"), ("b", "f8"), ("c", "O")])
    padded = np.dtype({"names": ["a"], "formats": ["i4"], "offsets": [4], "itemsize": 16}, align=True)
    for value in (rows[["c", "a"]], np.ones(2, padded), np.ones((1, 2), [("inner", padded)])):
        copy = travel(value)
        assert (repr(copy.dtype), copy.tolist()) == (repr(value.dtype), value.tolist())
    assert travel(padded) == padded


@pytest.mark.parametrize("layout", [([0, 0], 8, b""), ([0, 4], 2**30, b""), ([0, 8], 8, b""), ([-4, 4], 8, b"")], ids=str)
def test_a_forged_layout_is_refused(layout: object) -> None:
    with pytest.raises(ResultError):
        decode(forged("numpy.structured", (1,), {"a": np.array(["x"]), "b": np.ones(1, "u4")}, False, layout))


def test_arrow_data_without_columns_keeps_its_row_count() -> None:
    batch = pa.record_batch({"a": [1, 2, 3]}).select([])
    assert [travel(value).num_rows for value in (batch, pa.Table.from_batches([batch]), batch.slice(0, 0))] == [3, 3, 0]


STEPS = [
    *("bh", "C", pd.DateOffset(months=1), pd.offsets.Week(), pd.offsets.MonthEnd(normalize=True), pd.offsets.Easter()),
    *(pd.offsets.CDay(holidays=["2024-01-02"]), pd.offsets.CustomBusinessHour(start="08:00", weekmask="Mon Tue")),
]


@pytest.mark.parametrize("step", STEPS, ids=str)
def test_an_index_keeps_a_frequency_that_its_name_does_not_describe(step: Any) -> None:
    index = pd.date_range("2024", periods=3, freq=step)
    assert (list(travel(index)), travel(index).freq) == (list(index), index.freq)


@pytest.mark.parametrize(
    ("make", "named"),
    [
        (Finalized, "__del__"),
        (lambda: Process([], 0), "extends subprocess.CompletedProcess"),
        (lambda: changed(Table(), keys=1), "'keys' hides a method"),
        (lambda: changed(collections.OrderedDict(), unit="m"), "attributes of its own"),
        (lambda: pd.date_range("2024", periods=2, freq=pd.offsets.CDay(calendar=np.busdaycalendar("1100000"))), "custom frequency"),
        (lambda: np.zeros(1, [(("title", "a"), "i1")]), "an array of dtype"),
        (lambda: pa.table(pd.DataFrame({"month": pd.period_range("2024", periods=1, freq="M")})), "extension type"),
        (lambda: pl.Series([object()], dtype=pl.Object), "Object"),
        (lambda: np.ones(1).__array_interface__, "memory address"),
        (lambda: np.zeros(1, {"names": ["a", "b"], "formats": ["U1", "u4"], "offsets": [0, 0]}), "fields overlap"),
        (lambda: changed(Versioned(), __version__=2), "slot '__version__' has a reserved name"),
        (lambda: changed(Column(), check=1), "'check' hides a method"),
        (ParsingColumn, "'parse' hides a method"),
        (lambda: pl.Datetime, "Datetime without all its parameters"),
        (lambda: pl.List, "List without all its parameters"),
        (lambda: pl.List(pl.Duration), "without all its parameters"),
    ],
)
def test_what_cannot_arrive_whole_is_named(make: Any, named: str) -> None:
    with pytest.raises(UnsupportedError, match=named):
        encode(make(), 2**20)


def test_no_method_of_the_class_runs() -> None:
    CALLS.clear()
    value = decode(forged("object", (__name__, "Watched", None), None, {"a": 1}, {}))
    assert (type(value), vars(value), CALLS) == (Watched, {"a": 1}, [])


def test_the_attrs_of_a_frame_are_not_copied_while_it_is_built() -> None:
    value = Watched()
    vars(value)["a"] = 1
    CALLS.clear()
    decode(forged("pandas.unique", forged("pandas.Series", np.ones(1), pd.RangeIndex(1), None, {"note": value})))
    assert CALLS == []


def test_the_text_of_an_exception_does_not_grow_exponentially() -> None:
    class QuietError(Exception):
        def __str__(self) -> str:
            return ""

    node = types.SimpleNamespace()
    for _ in range(20):
        node = types.SimpleNamespace(a=node, b=node)
    assert len(repr(travel(QuietError(node)))) < 2**22
    first, second = travel(ValueError(*[Box(1)] * 2)).args
    assert first is second
    problem = {"type": "x", "msg": "{k0}", "ctx": {f"k{at}": f"{{k{at + 1}}}" * 2 for at in range(20)}, "loc": [], "input": 1}
    assert decode(forged("ValidationError", "Order", [problem])).errors()[0]["msg"] == "{k0}"


def stream(table: Any, **options: Any) -> bytes:
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, table.schema, options=pa.ipc.IpcWriteOptions(**options)) as writer:
        writer.write_table(table)
    return bytes(sink.getvalue())


def tagged(**metadata: str) -> bytes:
    return stream(pa.table([[1]], pa.schema([pa.field("a", pa.int64(), metadata=metadata)])))


FORGED = {
    "a class of Python": forged("object", ("subprocess", "Popen", None), None, {}, {}),
    "a class of Python that an own module has imported": forged("object", (__name__, "subprocess.CompletedProcess", None), None, {}, {}),
    "a class of a package": forged("object", ("pandas.io.common", "IOHandles", None), None, {}, {}),
    "a class of the client": forged("object", ("corpgrid._errors", "RemoteTraceback", None), None, {}, {}),
    "a module that is not loaded": forged("object", ("this", "Zen", None), None, {}, {}),
    "a finalizer": forged("object", (__name__, "Finalized", None), None, {}, {}),
    "a base of a library": forged("object", (__name__, "Process", None), None, {}, {}),
    "a hidden method": forged("object", (__name__, "Watched", None), None, {"save": 1}, {}),
    "a reserved name": forged("object", (__name__, "Watched", None), None, {"__class__": 1}, {}),
    "a slot that is none": forged("object", (__name__, "Order", None), None, {}, {"__dict__": {"model_dump": 1}}),
    "a module": forged("constant", "numpy"),
    "a list of nulls without bytes": forged(
        "polars.DataFrame",
        stream(pa.table([pa.LargeListArray.from_arrays([0, 12345], pa.nulls(12345))], ["a"])).replace(
            (12345).to_bytes(8, "little"), (2**28).to_bytes(8, "little")
        ),
    ),
    "a reference to nothing": forged("same", 0),
    "an address": Raw(encode({"typestX": "|O", "data": (8, False)}, 100).replace(b"typestX", b"typestr")),
    "an address in a struct": forged("pandas.arrow", pa.chunked_array([[{"typestr": "|O", "data": b"A" * 8}]])),
    "an Arrow extension": forged("arrow.Table", tagged(**{"ARROW:extension:name": "arrow.py_extension_type"}), {}),
    "compressed columns": forged("arrow.Table", stream(pa.table({"a": np.zeros(1000)}), compression="zstd"), {}),
    "an offset out of range": forged(
        "arrow.Table", stream(pa.table({"a": ["abc", "defgh"]})).replace(b"\3\0\0\0\x08", b"\3\0\1\0\x08"), {}
    ),
    "text that is not UTF-8": forged("polars.DataFrame", stream(pa.table({"a": ["abc"]})).replace(b"abc", b"\xff\xff\xff")),
    "metadata that polars believes": forged("polars.DataFrame", tagged(_PL_FLAGS="1")),
}


@pytest.mark.parametrize("name", FORGED)
def test_a_forged_object_is_refused(name: str) -> None:
    CALLS.clear()
    with pytest.raises(ResultError):
        decode(bytes(FORGED[name]))
    assert CALLS == []


class Reader:
    class Error(Exception):
        pass


class Writer:
    class Error(Exception):
        pass


class AbstractError(Exception, metaclass=abc.ABCMeta):
    def __str__(self) -> str:
        return "abstract"


ERRORS = [
    *(Reader.Error(), Writer.Error(), AbstractError(print), np.exceptions.AxisError(3, 2), ssl.SSLCertVerificationError(1, "expired")),
    *(urllib.error.HTTPError("http://a", 404, "Not Found", {}, None), pl.exceptions.ComputeError("bad"), pa.ArrowInvalid("bad")),  # type: ignore[arg-type]
]


@pytest.mark.parametrize("error", ERRORS, ids=lambda error: type(error).__qualname__)
def test_an_exception_can_be_caught_by_its_class(error: Exception) -> None:
    assert isinstance(travel(error), type(error))
    assert str(travel(error)) == str(error)


def test_a_validation_error_of_pydantic_keeps_its_problems() -> None:
    with pytest.raises(pydantic.ValidationError) as raised:
        Order.model_validate({"count": "many", "box": {"item": pathlib.Path("a")}})
    copy = travel(raised.value)
    assert (type(copy), copy.errors(include_url=False)) == (pydantic.ValidationError, raised.value.errors(include_url=False))


def test_an_exception_arrives_with_an_attribute_that_leads_back_to_it_or_an_input_that_is_not_text() -> None:
    error = ValueError("failed")
    assert travel(changed(error, job=Box(error))).args == ("failed",)
    with pytest.raises(pydantic.ValidationError) as raised:
        Order.model_validate({"count": b"\xff"})
    assert travel(raised.value).errors()[0]["input"] == b"\xff"


def test_an_exception_keeps_all_known_bases_and_survives_an_unknown_argument() -> None:
    names = [("lab", "Error", None), ("builtins", "KeyError", None), (__name__, "Reader.Error", None), ("builtins", "Exception", None)]
    arguments = Raw(b"t\1\0\0\0" + forged("enum", ("lab", "Level", None), "HIGH"))
    error = decode(forged("exception", names, arguments, {}, "message", True))
    assert (isinstance(error, KeyError), isinstance(error, Reader.Error), str(error)) == (True, True, "message")
