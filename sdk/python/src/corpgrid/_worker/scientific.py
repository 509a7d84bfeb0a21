"""Takes values of NumPy, SciPy and pandas apart for `encode`. A library is imported only when a value of it is at hand."""

import datetime
import itertools
import re
from typing import Any

Parts = tuple[str, tuple[Any, ...]]

SPARSE_CLASSES = [f"{form}_{kind}" for form in ("csr", "csc", "coo") for kind in ("matrix", "array")]
# Without custom business days and business hours, whose names leave out the holidays and the opening hours.
FREQUENCY = re.compile(r"-?[0-9]{0,12}(?![Cc]|[Bb][Hh])[A-Za-z]{1,4}(-[A-Z0-9]{1,4}){0,4}")


class UnsupportedError(Exception):
    """The value cannot travel as data. The message describes the part that cannot."""


def type_name(value: object) -> str:
    return qualified_name(type(value))


def qualified_name(kind: type) -> str:
    return kind.__qualname__ if kind.__module__ in ("builtins", "__main__") else f"{kind.__module__}.{kind.__qualname__}"


def time_zone(zone: datetime.tzinfo | None) -> datetime.tzinfo | None:
    """The standard library's equivalent of a zone of pytz, or of a fixed offset of any library."""
    if zone is None or type_name(zone) in ("datetime.timezone", "zoneinfo.ZoneInfo"):
        return zone
    if (offset := zone.utcoffset(None)) is not None:
        return datetime.timezone(offset)
    if type(zone).__module__.startswith("pytz"):
        import zoneinfo

        return zoneinfo.ZoneInfo(str(zone))
    raise UnsupportedError(f"a time zone of type {type_name(zone)}")


def numpy_parts(value: Any) -> Parts | None:
    import numpy as np

    kind = type(value)
    if kind in (np.ndarray, np.memmap):
        return _array(np.asarray(value))
    if kind in (np.str_, np.bytes_):
        return "numpy.text", (value[:] if kind is np.bytes_ else str.__str__(value),)
    if isinstance(value, np.generic):
        return "numpy.scalar", (np.asarray(value),)
    if kind is type and issubclass(value, np.generic) and value in np.sctypeDict.values():
        return "numpy.type", (np.empty(0, "V1" if value is np.void else value).dtype,)
    if isinstance(value, np.dtype) and np.empty(0, value).dtype == value:
        return "numpy.dtype", (np.empty(0, value),)
    if kind in (np.matrix, np.recarray):
        return "numpy.view", (kind.__name__, np.asarray(value))
    if kind is np.ma.MaskedArray:
        return "numpy.masked", (np.asarray(value.data), np.ma.getmaskarray(value), np.asarray(value.fill_value), bool(value.hardmask))
    return ("numpy.masked-constant", ()) if value is np.ma.masked else None


def _array(array: Any) -> Parts:
    import numpy as np

    dtype = array.dtype
    if dtype.metadata and dtype.names is None:
        return "numpy.metadata", (array.view(np.dtype(dtype.str)), dict(dtype.metadata))
    if dtype.names is not None and len(dtype.fields) == len(dtype.names) and not dtype.metadata:
        return _structured(array)
    if dtype.kind == "O" or (dtype.kind == "T" and dtype == np.dtype("T")):
        return "numpy.objects", (array.shape, array.ravel().tolist(), dtype.kind == "T")
    if dtype.kind not in "biufcSUVmM" or dtype.names is not None or dtype.isbuiltin == 2 or dtype.itemsize == 0:
        raise UnsupportedError(f"an array of dtype {dtype}")
    order = "F" if array.flags.f_contiguous and not array.flags.c_contiguous else "C"
    return "numpy.array", (array.shape, dtype.str, order, memoryview(array.ravel(order).view(np.uint8)))


def _structured(array: Any) -> Parts:
    """Custom padding travels as zeros, so that the client allocates no more than it has received."""
    import numpy as np

    dtype = array.dtype
    parts = array.shape, {name: array[name] for name in dtype.names}, dtype.isalignedstruct
    if dtype == np.dtype([(name, dtype[name]) for name in dtype.names], align=dtype.isalignedstruct):
        return "numpy.structured", parts
    if has_overlap(dtype):
        raise UnsupportedError(f"an array of dtype {dtype}, whose fields overlap")
    offsets = [dtype.fields[name][1] for name in dtype.names]
    return "numpy.structured", (*parts, (offsets, dtype.itemsize, bytes(array.size * padding_of(dtype))))


def has_overlap(dtype: Any) -> bool:
    spans = sorted((offset, offset + kind.itemsize) for kind, offset in dtype.fields.values())
    return any(start < end for (_, end), (start, _) in itertools.pairwise(spans))


def padding_of(dtype: Any) -> int:
    """The bytes of one item that belong to no field."""
    return int(dtype.itemsize - sum(kind.itemsize for kind, _ in dtype.fields.values()))


def scipy_parts(value: Any) -> Parts | None:
    name = type(value).__name__
    if name == "LbfgsInvHessProduct":
        return "scipy.hessian", (value.sk, value.yk)
    if name not in SPARSE_CLASSES or value.ndim != 2:
        return None
    positions = (value.row, value.col) if value.format == "coo" else (value.indices, value.indptr)
    return "scipy.sparse", (name, tuple(map(int, value.shape)), value.data, *positions)


def pandas_parts(value: Any) -> Parts | None:
    import pandas as pd

    kind = type(value)
    if kind in (pd.DataFrame, pd.Series) and not value.flags.allows_duplicate_labels:
        return "pandas.unique", (value.set_flags(allows_duplicate_labels=True),)
    if isinstance(value, pd.api.extensions.ExtensionDtype):
        is_open = kind is pd.CategoricalDtype and value.categories is None
        return "pandas.dtype", (bool(value.ordered) if is_open else pd.array([], dtype=value),)
    if kind is pd.DataFrame:
        return "pandas.DataFrame", ([_column(column) for _, column in value.items()], value.index, value.columns, dict(value.attrs))
    if kind is pd.Series:
        return "pandas.Series", (_column(value), value.index, value.name, dict(value.attrs))
    if kind is pd.RangeIndex:
        return "pandas.RangeIndex", (range(value.start, value.stop, value.step), value.name)
    if kind is pd.MultiIndex:
        return "pandas.MultiIndex", ([(_column(level), _frequency(level)) for level in value.levels], list(value.codes), list(value.names))
    if isinstance(value, pd.Index):
        return "pandas.Index", (_column(value), value.name, _frequency(value))
    if value is pd.NA or value is pd.NaT:
        return "pandas.missing", (value is pd.NA,)
    if kind is pd.Timestamp:
        return "pandas.Timestamp", (value.to_datetime64(), time_zone(value.tz))
    if kind is pd.Timedelta:
        return "pandas.Timedelta", (value.to_timedelta64(),)
    if kind is pd.Period:
        return "pandas.Period", (int(value.ordinal), value.freqstr)
    if kind is pd.Interval:
        return "pandas.Interval", (value.left, value.right, value.closed)
    return _extension_array(value) if isinstance(value, pd.api.extensions.ExtensionArray) else None


def _frequency(index: Any) -> object:
    """Its name, or where that leaves something out, its class and arguments."""
    import pandas as pd

    if type(index).__name__ not in ("DatetimeIndex", "TimedeltaIndex") or (step := index.freq) is None:
        return None
    if FREQUENCY.fullmatch(name := step.freqstr) and pd.tseries.frequencies.to_offset(name) == step:
        return name
    kind, options = type(step), {key: item for key, item in step.kwds.items() if key != "calendar"}
    if getattr(pd.offsets, kind.__name__, None) is kind and is_plain_offset(step.n, options):
        copy = kind(step.n, step.normalize, **options)
        if copy == step and _working_days(copy) == _working_days(step):
            return kind.__name__, step.n, step.normalize, options
    raise UnsupportedError(f"an index with the custom frequency {name} (`index.freq = None` removes it)")


def _working_days(step: Any) -> object:
    calendar = getattr(step, "calendar", None)
    return calendar and (calendar.weekmask.tolist(), calendar.holidays.tolist())


def is_plain_offset(count: int, options: dict[str, Any]) -> bool:
    """pandas applies some offsets `count` times for each row."""
    items = [each for item in options.values() for each in (item if type(item) in (tuple, list) else [item])]
    plain = ("NoneType", "bool", "int", "str", "time", "timedelta", "Timedelta", "datetime64")
    return abs(count) <= 1000 and all(type(each).__name__ in plain for each in items)


def _column(values: Any) -> Any:
    """The values of a series or an index: a NumPy array, or an extension array of pandas."""
    import numpy as np

    return values.to_numpy() if isinstance(values.dtype, np.dtype) else values.array


def _extension_array(array: Any) -> Parts:
    import pandas as pd

    dtype = array.dtype
    if isinstance(array, pd.Categorical):
        return "pandas.Categorical", (array.codes, _column(array.categories), bool(array.ordered))
    if isinstance(dtype, pd.DatetimeTZDtype):
        return "pandas.zoned", (array.tz_convert(None).to_numpy(), time_zone(dtype.tz))
    if isinstance(dtype, pd.StringDtype):
        return "pandas.strings", (array.to_numpy(dtype=object, na_value=None).tolist(), dtype.na_value is pd.NA, dtype.storage)
    if isinstance(array, pd.arrays.IntegerArray | pd.arrays.FloatingArray | pd.arrays.BooleanArray):
        return "pandas.nullable", (array.to_numpy(dtype=dtype.numpy_dtype, na_value=dtype.numpy_dtype.type(0)), array.isna())
    if isinstance(dtype, pd.PeriodDtype):
        return "pandas.periods", (array.asi8, array.freqstr)
    if isinstance(dtype, pd.IntervalDtype):
        return "pandas.intervals", (_column(array.left), _column(array.right), array.closed)
    if isinstance(dtype, pd.ArrowDtype):
        return "pandas.arrow", (array.__arrow_array__(),)
    raise UnsupportedError(f"a pandas array of dtype {dtype}")
