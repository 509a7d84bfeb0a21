"""Takes values of Arrow and polars apart for `encode`. Their data travels as an uncompressed Arrow IPC stream."""

from collections.abc import Callable
from typing import Any

from .scientific import Parts, UnsupportedError

EXTENSION_KEY = b"ARROW:extension:name"
_EXTENSIONS = {
    "arrow.uuid": (),
    "arrow.bool8": (),
    "arrow.json": ("storage_type",),
    "arrow.fixed_shape_tensor": ("value_type", "shape", "dim_names", "permutation"),
}
"""The attributes from which the client creates each type."""


def arrow_parts(value: Any) -> Parts | None:
    import pyarrow as pa

    if isinstance(value, pa.Table):
        return _table(value)
    tables: dict[str, Callable[[], object]] = {
        "RecordBatch": lambda: pa.Table.from_batches([value]),
        "Schema": lambda: pa.Table.from_batches([], value),
        "Field": lambda: pa.Table.from_batches([], pa.schema([value])),
        "DataType": lambda: pa.Table.from_batches([], pa.schema({"": value})),
        "ChunkedArray": lambda: pa.table({"": value}),
        "Array": lambda: pa.table({"": value}),
        "Scalar": lambda: pa.table({"": pa.repeat(value, 1)}),
    }
    for name, as_table in tables.items():
        if isinstance(value, getattr(pa, name)):
            return "arrow.part", (name, as_table())
    return None


def _table(table: Any) -> Parts:
    import pyarrow as pa

    extensions = {}
    for at, field in enumerate(table.schema):
        if (name := getattr(field.type, "extension_name", None)) in _EXTENSIONS:
            extensions[at] = name, [getattr(field.type, attribute) for attribute in _EXTENSIONS[name]]
            storage = pa.chunked_array([chunk.storage for chunk in table.column(at).chunks], field.type.storage_type)
            table = table.set_column(at, field.with_type(storage.type), storage)
    if EXTENSION_KEY in table.schema.serialize().to_pybytes():
        raise UnsupportedError("Arrow data with an extension type other than a column of UUIDs, JSON, bool8 or tensors")
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, table.schema) as writer:
        writer.write_table(table)
    return "arrow.Table", (memoryview(sink.getvalue()).cast("B"), extensions)


def polars_parts(value: Any) -> Parts | None:
    import polars as pl

    kind = type(value)
    if kind is pl.Series:
        return "polars.part", ("Series", value.to_frame())
    if kind is pl.Schema:
        return "polars.part", ("Schema", _empty_frame(value))
    if isinstance(value, pl.DataType) or (isinstance(value, type) and issubclass(value, pl.DataType)):
        return "polars.part", ("DataType", _empty_frame({"type": value}))
    if kind is not pl.DataFrame:
        return None
    # Arrow has no such types. An Object column holds pointers.
    for dtype in value.dtypes:
        if any(type(each).__name__ in ("Object", "Int128", "UInt128", "Extension") for each in _polars_types(dtype)):
            raise UnsupportedError(f"a polars column of type {dtype}")
    return "polars.DataFrame", (value.write_ipc_stream(None, compression="uncompressed").getvalue(),)


def _empty_frame(schema: Any) -> Any:
    """A frame fills in the parameters that a type leaves open. Such a type equals all of its variants, so the texts are compared."""
    import polars as pl

    frame = pl.DataFrame(schema=schema)
    for given, stored in zip(schema.values(), frame.dtypes, strict=True):
        if repr(given) != repr(stored):
            raise UnsupportedError(f"the polars type {given!r} without all its parameters (as in {stored!r})")
    return frame


def _polars_types(dtype: Any) -> list[Any]:
    inner = [dtype.inner] if hasattr(dtype, "inner") else [field.dtype for field in getattr(dtype, "fields", ())]
    return [dtype, *(each for child in inner for each in _polars_types(child))]
