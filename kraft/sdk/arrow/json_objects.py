"""Parses an array of JSON objects with Arrow's own parser, for data frames and for Iceberg tables."""

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.json as pj

from kraft.sdk.arrow.column_types import NeedsDecodingError

_LINE_BREAK = pa.scalar(b"\n", pa.binary())


def parse_objects(stored: pa.Array, kind: pa.DataType | None, others: str = "ignore") -> pa.Array:
    """Parse one JSON object from each item. Raises NeedsDecodingError or ArrowException.

    The parser reads all items as one text. No object can span two items: a string cannot contain the line
    break between them, and `}` before `{` is invalid anywhere else in an object. As many objects as items
    therefore means one object in each item.
    """
    if pc.starts_with(stored, "{").false_count or pc.ends_with(stored, "}").false_count:
        raise NeedsDecodingError
    text = pc.binary_join(pa.ListArray.from_arrays([0, len(stored)], stored), _LINE_BREAK)[0].as_buffer()
    options = pj.ParseOptions(newlines_in_values=True)
    if kind is not None:
        options.explicit_schema = pa.schema(list(kind))
        options.unexpected_field_behavior = others
    table = pj.read_json(pa.BufferReader(text), pj.ReadOptions(False, len(text) + 1), options)
    if table.num_rows != len(stored) or not table.num_columns:
        raise NeedsDecodingError
    table.validate(full=True)  # the parser takes invalid UTF-8
    arrays = [
        column.chunk(0) if column.num_chunks == 1 else column.combine_chunks() for column in table.columns
    ]
    return pa.StructArray.from_arrays(arrays, table.column_names)
