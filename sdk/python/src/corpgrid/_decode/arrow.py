"""Builders of the values of Arrow and polars. pyarrow validates every buffer before anything else reads it, also for polars."""

import struct
from typing import Any

from .._errors import not_data
from .._worker.arrow import EXTENSION_KEY
from .checks import Builders, Library, exact, require

pa, pl = Library("pyarrow"), Library("polars")

_ROWS_WITHOUT_BYTES = 2**27
"""A column of nulls or of runs can have any length, and converting it allocates that many items."""
_FACTORIES = {"arrow.uuid": "uuid", "arrow.bool8": "bool8", "arrow.json": "json_", "arrow.fixed_shape_tensor": "fixed_shape_tensor"}


def _field(flatbuffer: bytes, table: int, number: int) -> int | None:
    """The position of the table to which a field of a FlatBuffers table refers."""
    vtable = table - struct.unpack_from("<i", flatbuffer, table)[0]
    entry = 4 + 2 * number
    offset: int = struct.unpack_from("<H", flatbuffer, vtable + entry)[0] if entry < struct.unpack_from("<H", flatbuffer, vtable)[0] else 0
    return table + offset + struct.unpack_from("<I", flatbuffer, table + offset)[0] if offset else None


def _check_message(message: Any, most_rows: int) -> None:
    """The numbers of the fields are those of Arrow's Message.fbs. pyarrow has verified the FlatBuffer."""
    metadata = message.metadata.to_pybytes()
    if message.type == "schema":
        # Reading the schema would call the deserializer of a registered type. That of PyExtensionType loads a pickle.
        if EXTENSION_KEY in metadata or b"POLARS_EXTENSION_TYPE" in metadata:
            raise not_data("Arrow data with an unknown extension type")
        return
    require(message.type in ("record batch", "dictionary"), "an Arrow message is of an unknown type")
    batch = _field(metadata, struct.unpack_from("<I", metadata)[0], 2)
    batch = _field(metadata, batch, 1) if batch and message.type == "dictionary" else batch
    require(batch and _field(metadata, batch, 3) is None and b"ARROW:experimental_compression" not in metadata, "Arrow data is compressed")
    # The nodes have the length and the count of nulls of each array, also of nested ones. polars allocates memory for that many.
    if batch and (nodes := _field(metadata, batch, 1)):
        lengths = struct.unpack_from(f"<{2 * struct.unpack_from('<I', metadata, nodes)[0]}q", metadata, nodes + 4)
        require(max(lengths, default=0) <= most_rows, "an Arrow array has more items than bytes")


def _fields(fields: Any) -> list[Any]:
    """With those of nested types."""
    found = list(fields)
    for field in found:
        kind = field.type.value_type if pa.types.is_dictionary(field.type) else field.type
        found += [kind.field(at) for at in range(kind.num_fields)]
    return found


def _validated(data: Any) -> Any:
    most_rows = 8 * len(exact(data, bytes)) + _ROWS_WITHOUT_BYTES
    for message in pa.ipc.MessageReader.open_stream(data):
        _check_message(message, most_rows)
    table = pa.ipc.open_stream(data).read_all()
    require(table.num_rows <= most_rows, "an Arrow table has more rows than bytes")
    table.validate(full=True)
    return table


def _table(data: Any, extensions: Any) -> Any:
    table = _validated(data)
    for at, (name, arguments) in exact(extensions, dict).items():
        require(
            all(each is None or type(each) is list or isinstance(each, pa.DataType) for each in exact(arguments, list)), "a type is invalid"
        )
        kind = getattr(pa, _FACTORIES[exact(name, str)])(*arguments)
        chunks = [pa.ExtensionArray.from_storage(kind, chunk) for chunk in table.column(exact(at, int)).chunks]
        table = table.set_column(at, table.field(at).with_type(kind), pa.chunked_array(chunks, kind))
    return table


def _batch(table: Any) -> Any:
    if table.num_columns == 0 and table.num_rows > 0:
        return table.to_batches()[0]
    return pa.RecordBatch.from_arrays([_array(column) for column in table.columns], schema=table.schema)


def _array(column: Any) -> Any:
    return column.chunk(0) if column.num_chunks else pa.nulls(0, column.type)


def pandas_column(column: Any) -> Any:
    """pandas turns a struct into a dict, which must not describe memory."""
    require(all(field.name != "typestr" for field in _fields([pa.field("", exact(column, pa.ChunkedArray).type)])), "a field is invalid")
    return Library("pandas").arrays.ArrowExtensionArray(column)


def _polars_frame(data: Any) -> Any:
    table = _validated(data)
    # polars believes other keys, such as the one that says that a column is sorted.
    keys = [key for field in _fields(table.schema) for key in field.metadata or ()]
    require(all(key.startswith((b"_PL_ENUM_VALUES", b"_PL_CATEGORICAL")) for key in keys), "a polars column has unknown metadata")
    try:
        frame = pl.from_arrow(table.replace_schema_metadata(None), rechunk=False)
    except pl.exceptions.PanicException as error:
        raise ValueError(str(error)) from None
    # It renames a column whose name is empty.
    frame.columns = table.column_names
    return frame


_ARROW_PARTS: Builders = {
    "RecordBatch": _batch,
    "Schema": lambda table: table.schema,
    "Field": lambda table: table.field(0),
    "DataType": lambda table: table.field(0).type,
    "ChunkedArray": lambda table: table.column(0),
    "Array": lambda table: _array(table.column(0)),
    "Scalar": lambda table: table.column(0)[0],
}
_POLARS_PARTS: Builders = {
    "Series": lambda frame: frame.to_series(),
    "Schema": lambda frame: frame.schema,
    "DataType": lambda frame: frame.dtypes[0],
}

BUILDERS: Builders = {
    "arrow.Table": _table,
    "arrow.part": lambda name, table: _ARROW_PARTS[exact(name, str)](exact(table, pa.Table)),
    "pandas.arrow": pandas_column,
    "polars.DataFrame": _polars_frame,
    "polars.part": lambda name, frame: _POLARS_PARTS[exact(name, str)](exact(frame, pl.DataFrame)),
}
