"""Results travel as data: what is encoded comes back equal, and everything else is refused."""

from __future__ import annotations

import collections
import dataclasses
import datetime as dt
import decimal
import enum
import fractions
import json
import pathlib
import subprocess
import sys
import uuid
import zoneinfo
from typing import Any

import numpy as np
import pandas as pd
import pytest
from scipy import sparse

from corpgrid._decode import decode
from corpgrid._worker.encode import OversizeError, encode
from corpgrid._worker.scientific import UnsupportedError

BERLIN = zoneinfo.ZoneInfo("Europe/Berlin")
Point = collections.namedtuple("Point", "x y")


class Color(enum.Enum):
    RED = 1


@dataclasses.dataclass
class Model:
    """Its finalizer keeps it from travelling."""

    weight: float = 1

    def __del__(self) -> None:
        pass


def travel(value: Any) -> Any:
    return decode(bytes(encode(value, 2**24)))


def objects(*items: object) -> Any:
    return np.fromiter(items, object, len(items))


PLAIN: list[Any] = [
    *(None, True, False, 0, -(2**63), 2**63, -(7**300), 1.5, -0.0, float("nan"), float("inf"), 1 - 2j),
    *("", "grüß \U0001f600 \udc80", b"\0\xff", bytearray(b"ab"), range(2, 10**30, 3), slice(1, None)),
    *([], (), {}, {1, 2}, frozenset([(1, "a")]), {(1, 2): [{"a": None}], 3: ()}),
    *([0.5] * 20, list(range(20)), [2**70] * 20, [True] * 20, [1, 1.0] * 10),
    *(collections.OrderedDict(b=1, a=2), collections.Counter("aab"), collections.defaultdict(list, a=[1]), collections.deque([1], 3)),
    *(dt.date(2024, 2, 29), dt.time(1, 2, 3, 4), dt.timedelta(-1, 2, 3), dt.datetime(2024, 1, 2, 3, tzinfo=dt.timezone.utc)),
    *(dt.datetime(2024, 10, 27, 2, 30, tzinfo=BERLIN, fold=1), dt.timezone(dt.timedelta(hours=2), "EET"), dt.datetime.min),
    *(decimal.Decimal("1.10"), fractions.Fraction(1, 3), uuid.UUID(int=5), pathlib.Path("a/b"), pathlib.PureWindowsPath("C:/a")),
    *(Point(1, [2]), Color.RED),
]

ARRAYS: list[Any] = [
    *(np.arange(6).astype(code).reshape(2, 3) for code in ("?", "i1", ">u4", "f2", "g", "c16", "U3", "S2", "M8[D]", "m8[25ms]")),
    *(np.asfortranarray(np.eye(2, 3)), np.arange(10)[::-3], np.array(5), np.empty((0, 3)), np.zeros(2, "V3")),
    objects([1, 2], "a", None, np.arange(2), dt.date.max),
    np.array([(1, [2.0, 3.0], "x", (4,))], [("a", "i1"), ("b", "f8", (2,)), ("c", "O"), ("d", [("e", "u2")])]),
    np.zeros(2, np.dtype([("a", "i1"), ("b", "f8")], align=True)),
    np.array([(1, "a")], [("n", "i8"), ("s", "U1")]).view(np.recarray),
    np.ma.MaskedArray([1, 2], [False, True], fill_value=7),
    np.ma.MaskedArray(objects("a", 1), [False, True]),
    *(np.float32(1.5), np.float64(2), np.int64(3), np.bool_(True), np.str_(""), np.bytes_(b"a"), np.datetime64("NaT", "s"), np.dtype("f4")),
]

DAYS = pd.date_range("2024-03-30", periods=3, tz=BERLIN, name="day")
FRAME = pd.DataFrame(
    {
        "number": [1.0, None, 3.0],
        "text": ["a", None, "c"],
        "object": pd.Series(["a", "b", "c"], dtype=object),
        "mixed": [1, "b", (2,)],
        "string": pd.array(["a", None, ""], dtype="string"),
        "nullable": pd.array([2**63 - 1, None, 3], dtype="Int64"),
        "flag": pd.array([True, None, False], dtype="boolean"),
        "category": pd.Categorical(["x", None, "y"], ordered=True),
        "bin": pd.cut([1, 2, 3], 2),
        "time": DAYS,
        "naive": pd.to_datetime(["2024-01-01", None, "2024-01-03"]),
        "span": pd.to_timedelta([1, 2, 3], unit="s"),
        "month": pd.period_range("2024-01", periods=3, freq="M"),
    }
)
FRAME.attrs["unit"] = "m"
FRAMES: list[Any] = [
    *(FRAME, FRAME.set_index(["text", "time"]), FRAME.set_index("month"), FRAME.iloc[:0], FRAME[[]], FRAME[["number", "number"]]),
    *(pd.DataFrame(), FRAME.groupby("flag").agg({"number": ["min", "max"]}), pd.DataFrame(np.eye(3), DAYS)),
]
SERIES: list[Any] = [*(FRAME[name] for name in FRAME), FRAME.iloc[0], FRAME["category"].value_counts(), FRAME["number"].describe()]
INDEXES: list[Any] = [DAYS, pd.RangeIndex(1, 9, 2), pd.Index([(1, 2)], tupleize_cols=False), pd.interval_range(0, 2), FRAME.columns]
SCALARS: list[Any] = [DAYS[1], pd.Timestamp(1), pd.Timedelta(1), pd.NA, pd.NaT, pd.Period("2024Q1"), pd.Interval(0, 1, "both")]
SPARSE: list[Any] = [kind(np.eye(2, 3)) for kind in (sparse.csr_matrix, sparse.csc_array, sparse.coo_matrix)]


@pytest.mark.parametrize("value", [*PLAIN, *ARRAYS, *SCALARS], ids=lambda value: type(value).__name__)
def test_a_value_keeps_its_type_and_content(value: Any) -> None:
    copy = travel(value)
    assert (type(copy), repr(copy)) == (type(value), repr(value))
    if isinstance(value, np.ndarray):
        assert (copy.dtype, copy.shape, copy.flags.writeable) == (value.dtype, value.shape, True)


@pytest.mark.parametrize("frame", FRAMES)
def test_a_frame_keeps_its_dtypes_and_labels(frame: Any) -> None:
    pd.testing.assert_frame_equal(travel(frame), frame, check_exact=True)
    assert travel(frame).attrs == frame.attrs


def test_series_indexes_and_sparse_matrices_are_equal() -> None:
    for series in SERIES:
        pd.testing.assert_series_equal(travel(series), series, check_exact=True)
    for index in INDEXES:
        pd.testing.assert_index_equal(travel(index), index, exact=True)
    for matrix in SPARSE:
        assert type(travel(matrix)) is type(matrix)
        assert (travel(matrix) != matrix).nnz == 0


@pytest.mark.parametrize(
    "value", [Model(), [{"a": Model()}], objects(Model()), pd.Series([Model()]), np.array([(Model(),)], [("a", "O")])], ids=type
)
def test_another_object_is_named_wherever_it_is(value: Any) -> None:
    with pytest.raises(UnsupportedError, match=r"an object of type .*Model"):
        encode(value, 2**20)


def test_a_cycle_and_an_exponential_value_end_with_an_error() -> None:
    cycle: list[Any] = []
    cycle.append(cycle)
    with pytest.raises(UnsupportedError, match="contains itself"):
        encode(cycle, 2**20)
    doubled: list[Any] = []
    for _ in range(100):
        doubled = [doubled, doubled]
    with pytest.raises(OversizeError):
        encode(doubled, 2**16)


class QuotaError(ValueError):
    def __init__(self, used: int, *, owner: object) -> None:
        super().__init__(used)
        self.owner = owner

    def __str__(self) -> str:
        return f"{self.args[0]} used by {getattr(self.owner, 'weight', self.owner)}"


EXCEPTIONS: list[BaseException] = [
    *(ZeroDivisionError("division by zero"), KeyError(("a", 1)), StopIteration({3: 4}), SystemExit(2), QuotaError(3, owner="ada")),
    *(FileNotFoundError(2, "No such file", "a.txt"), UnicodeDecodeError("utf-8", b"\xff", 0, 1, "bad"), ImportError("no", name="x")),
    *(json.JSONDecodeError("bad", "{", 1), subprocess.CalledProcessError(1, ["ls"], b"out"), SyntaxError("bad", ("<remote>", 1, 2, "x ="))),
    *(np.linalg.LinAlgError("singular"), ValueError(range(3), {"a": 1}), OSError(5, "Failed", pathlib.Path("a"))),
]
if sys.version_info >= (3, 11):
    EXCEPTIONS.append(ExceptionGroup("two", [KeyError(1), OSError()]))  # noqa: F821


@pytest.mark.parametrize("error", EXCEPTIONS, ids=type)
def test_an_exception_keeps_its_type_message_and_fields(error: BaseException) -> None:
    copy = travel(error)
    assert (type(copy), str(copy), repr(copy), vars(copy)) == (type(error), str(error), repr(error), vars(error))
    for field in ("errno", "filename", "name", "value", "code"):
        assert getattr(copy, field, None) == getattr(error, field, None)


def test_an_exception_with_an_attribute_that_is_not_data_keeps_its_message() -> None:
    copy = travel(QuotaError(3, owner=Model(2.5)))
    assert isinstance(copy, QuotaError)
    assert (type(copy).__name__, str(copy), copy.owner) == ("QuotaError", "3 used by 2.5", "Model(weight=2.5)")


def test_a_result_of_a_known_class_does_not_list_all_loaded_classes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr("corpgrid._decode.classes._descendants")
    point, color, error = decode(bytes(encode((Point(1, 2), Color.RED, KeyError("a")), 2**20)))
    assert (type(point), color, type(error)) == (Point, Color.RED, KeyError)
