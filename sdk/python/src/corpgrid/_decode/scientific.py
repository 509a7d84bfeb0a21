"""Builders of the values of NumPy, SciPy and pandas.

These libraries trust their arguments: a dtype can declare bytes to be pointers, an index of a sparse matrix is used without a check, and a
range is expanded. Every part is therefore checked before a library sees it.
"""

import math
import re
from typing import Any

from .._worker.scientific import FREQUENCY, SPARSE_CLASSES, has_overlap, is_plain_offset, padding_of
from .checks import Builders, Library, exact, require
from .standard import checked_zone

np, pd, sparse, optimize = Library("numpy"), Library("pandas"), Library("scipy.sparse"), Library("scipy.optimize")

_PLAIN_DTYPE = re.compile(r"[<>|](?:[biufcSUV][1-9][0-9]{0,8}|[mM]8(?:\[(?:[1-9][0-9]{0,8})?[A-Za-z]{1,2}\])?)")


def _shape(shape: Any) -> tuple[int, ...]:
    require(len(exact(shape, tuple)) <= 64 and all(0 <= exact(size, int) < 2**63 for size in shape), "a shape is invalid")
    return exact(shape, tuple)


def _ndarray(value: Any, kinds: str = "", dimensions: int | None = None) -> Any:
    exact(value, np.ndarray)
    require((not kinds or value.dtype.kind in kinds) and dimensions in (None, value.ndim), "an array has the wrong dtype or shape")
    return value


def _array(shape: Any, dtype: Any, order: Any, data: Any) -> Any:
    require(_PLAIN_DTYPE.fullmatch(exact(dtype, str)), "a dtype is invalid")
    dtype = np.dtype(dtype)
    require(dtype.itemsize > 0 and math.prod(_shape(shape)) * dtype.itemsize == len(exact(data, bytes)), "an array has the wrong size")
    if dtype.kind == "U" and data:
        require(np.frombuffer(data, dtype.str[0] + "u4").max() <= 0x10FFFF, "a character is invalid")
    return np.frombuffer(data, dtype).copy().reshape(shape, order={"C": "C", "F": "F"}[order])


def _objects(shape: Any, items: Any, strings: Any) -> Any:
    require(math.prod(_shape(shape)) == len(exact(items, list)), "an array has the wrong size")
    if exact(strings, bool):
        return np.array([exact(item, str) for item in items], "T").reshape(shape)
    return np.fromiter(items, object, len(items)).reshape(shape)


def _structured(shape: Any, fields: Any, aligned: Any, layout: Any = None) -> Any:
    levels = len(_shape(shape))
    require(all(_ndarray(field).shape[:levels] == shape for field in exact(fields, dict).values()), "a field has the wrong shape")
    dtype = np.dtype([(exact(name, str), field.dtype, field.shape[levels:]) for name, field in fields.items()], align=exact(aligned, bool))
    if layout is not None:
        offsets, size, padding = exact(layout, tuple)
        places = {"offsets": [exact(offset, int) for offset in exact(offsets, list)], "itemsize": exact(size, int)}
        dtype = np.dtype({"names": dtype.names, "formats": [dtype[name] for name in dtype.names], **places}, align=aligned)
        require(not has_overlap(dtype) and math.prod(shape) * padding_of(dtype) == len(exact(padding, bytes)), "a layout is invalid")
    require(dtype.itemsize > 0, "a structured array has no content")
    array = np.zeros(shape, dtype)
    for name, field in zip(dtype.names, fields.values(), strict=True):
        array[name] = field
    return array


def _masked(data: Any, mask: Any, fill: Any, is_hard: Any) -> Any:
    # An empty array can declare any size for its items, and NumPy allocates one item as the fill value.
    received = max(_ndarray(data).nbytes, _ndarray(fill, "", 0).nbytes)
    require(data.itemsize <= max(received, 1024), "the items of a masked array are too large")
    require(_ndarray(mask).shape == data.shape and mask.dtype == np.ma.make_mask_descr(data.dtype), "a mask is invalid")
    array = np.ma.MaskedArray(data, mask, hard_mask=exact(is_hard, bool))
    if fill.dtype == data.dtype:
        array.fill_value = fill
    return array


def _sparse(name: Any, shape: Any, data: Any, first: Any, second: Any) -> Any:
    require(exact(name, str) in SPARSE_CLASSES, "a sparse format is unknown")
    rows, columns = _shape(shape)
    count = len(_ndarray(data, "biufc", 1))

    def within(positions: Any, size: int) -> bool:
        return len(_ndarray(positions, "i", 1)) == count and (count == 0 or 0 <= int(positions.min()) <= int(positions.max()) < size)

    if name.startswith("coo"):
        require(within(first, rows) and within(second, columns), "a sparse index is out of range")
        return getattr(sparse, name)((data, (first, second)), shape=shape)
    major, minor = (rows, columns) if name.startswith("csr") else (columns, rows)
    require(within(first, minor) and len(_ndarray(second, "i", 1)) == major + 1, "a sparse index is out of range")
    require(second[0] == 0 and second[-1] == count and (second[:-1] <= second[1:]).all(), "a sparse index is out of range")
    return getattr(sparse, name)((data, first, second), shape=shape)


def _inverse_hessian(steps: Any, changes: Any) -> Any:
    require(_ndarray(steps, "f", 2).shape == _ndarray(changes, "f", 2).shape and len(steps) <= steps.size, "a Hessian is invalid")
    return optimize.LbfgsInvHessProduct(steps, changes)


def _scalar_type(dtype: Any) -> Any:
    require(isinstance(dtype, np.dtype), "a dtype is invalid")
    return dtype.type


def _column(values: Any) -> Any:
    """A one-dimensional array whose size is that of its bytes."""
    if isinstance(values, pd.api.extensions.ExtensionArray):
        return values
    require(_ndarray(values, "", 1).dtype.kind in "biufcmMOS", "a column has the wrong dtype")
    return values


def _labels(index: Any, count: int) -> Any:
    require(isinstance(index, pd.Index) and len(index) == count, "an index has the wrong length")
    return index


def _index(values: Any, name: Any = None, step: Any = None) -> Any:
    index = pd.Index(_column(values), dtype=values.dtype, name=name, tupleize_cols=False)
    if step is not None:
        require(type(index) in (pd.DatetimeIndex, pd.TimedeltaIndex), "a frequency is invalid")
        index.freq = _offset(*step) if type(step) is tuple else _frequency(step)
    return index


def _offset(name: Any, count: Any, normalize: Any, options: Any) -> Any:
    require(exact(name, str) in pd.offsets.__all__ and is_plain_offset(exact(count, int), exact(options, dict)), "a frequency is invalid")
    return getattr(pd.offsets, name)(count, exact(normalize, bool), **options)


def _frequency(name: Any) -> str:
    require(FREQUENCY.fullmatch(exact(name, str)), "a frequency is invalid")
    return exact(name, str)


def _multi_index(levels: Any, codes: Any, names: Any) -> Any:
    codes = [_ndarray(level, "i", 1) for level in exact(codes, list)]
    return pd.MultiIndex(
        [_index(level, None, step) for level, step in exact(levels, list)], codes, names=exact(names, list), verify_integrity=True
    )


def _series(values: Any, index: Any, name: Any, attributes: Any) -> Any:
    series = pd.Series(_column(values), _labels(index, len(values)), dtype=values.dtype, name=name, copy=False)
    series.attrs = exact(attributes, dict)
    return series


def _frame(columns: Any, index: Any, labels: Any, attributes: Any) -> Any:
    require(isinstance(index, pd.Index) and all(len(_column(each)) == len(index) for each in exact(columns, list)), "a column is invalid")
    rows = pd.RangeIndex(len(index))
    # A series keeps the dtype of a column of objects, which a frame would infer again.
    frame = pd.DataFrame({at: pd.Series(each, rows, dtype=each.dtype, copy=False) for at, each in enumerate(columns)}, rows)
    frame.index, frame.columns, frame.attrs = index, _labels(labels, len(columns)), exact(attributes, dict)
    return frame


def _strings(items: Any, nullable: Any, storage: Any) -> Any:
    require(all(item is None or type(item) is str for item in exact(items, list)), "a column of strings is invalid")
    options = {} if exact(nullable, bool) else {"na_value": math.nan}
    return pd.array(items, dtype=pd.StringDtype(exact(storage, str), **options))


def _unique_labels(value: Any) -> Any:
    require(type(value) in (pd.DataFrame, pd.Series), "a frame is invalid")
    # `set_flags` would copy `attrs` deeply, which calls constructors and `__setstate__`.
    value.flags.allows_duplicate_labels = False
    return value


def _nullable(values: Any, missing: Any) -> Any:
    kind = {"b": "BooleanArray", "f": "FloatingArray"}.get(_ndarray(values, "biuf", 1).dtype.kind, "IntegerArray")
    return getattr(pd.arrays, kind)(values, _ndarray(missing, "b", 1))


def _timestamp(instant: Any, zone: Any) -> Any:
    value = pd.Timestamp(exact(instant, np.datetime64))
    return value if checked_zone(zone) is None else value.tz_localize("UTC").tz_convert(zone)


def _categorical(codes: Any, categories: Any, ordered: Any) -> Any:
    return pd.Categorical.from_codes(_ndarray(codes, "i", 1), _index(categories), exact(ordered, bool))


BUILDERS: Builders = {
    "numpy.array": _array,
    "numpy.objects": _objects,
    "numpy.structured": _structured,
    "numpy.scalar": lambda array: _ndarray(array, "", 0)[()],
    "numpy.text": lambda text: np.str_(text) if type(text) is str else np.bytes_(exact(text, bytes)),
    "numpy.dtype": lambda array: _ndarray(array).dtype,
    "numpy.type": _scalar_type,
    "numpy.metadata": lambda array, metadata: _ndarray(array).view(np.dtype(array.dtype, metadata=exact(metadata, dict))),
    "numpy.view": lambda name, array: _ndarray(array).view({"matrix": np.matrix, "recarray": np.recarray}[name]),
    "numpy.masked": _masked,
    "numpy.masked-constant": lambda: np.ma.masked,
    "scipy.sparse": _sparse,
    "scipy.hessian": _inverse_hessian,
    "pandas.dtype": lambda empty: pd.CategoricalDtype(None, empty) if type(empty) is bool else _column(empty).dtype,
    "pandas.unique": _unique_labels,
    "pandas.DataFrame": _frame,
    "pandas.Series": _series,
    "pandas.Index": _index,
    "pandas.RangeIndex": lambda steps, name: pd.RangeIndex(exact(steps, range), name=name),
    "pandas.MultiIndex": _multi_index,
    "pandas.missing": lambda nullable: pd.NA if exact(nullable, bool) else pd.NaT,
    "pandas.Timestamp": _timestamp,
    "pandas.Timedelta": lambda span: pd.Timedelta(exact(span, np.timedelta64)),
    "pandas.Period": lambda ordinal, step: pd.Period(ordinal=exact(ordinal, int), freq=_frequency(step)),
    "pandas.Interval": lambda left, right, closed: pd.Interval(left, right, exact(closed, str)),
    "pandas.Categorical": _categorical,
    "pandas.zoned": lambda utc, zone: pd.DatetimeIndex(_ndarray(utc, "M", 1)).tz_localize("UTC").tz_convert(checked_zone(zone)).array,
    "pandas.strings": _strings,
    "pandas.nullable": _nullable,
    "pandas.periods": lambda ordinals, step: pd.arrays.PeriodArray(_ndarray(ordinals, "i", 1), dtype=pd.PeriodDtype(_frequency(step))),
    "pandas.intervals": lambda left, right, closed: pd.arrays.IntervalArray.from_arrays(_index(left), _index(right), exact(closed, str)),
}
