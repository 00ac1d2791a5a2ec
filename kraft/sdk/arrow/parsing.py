"""Deserializes a whole array of keys or values with Arrow's own code, where the format allows that."""

import sys
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from kraft.sdk.arrow.column_types import ColumnType, NeedsDecodingError
from kraft.sdk.arrow.json_objects import parse_objects
from kraft.sdk.arrow.untyped import may_be_rounded, without_times
from kraft.sdk.serializers import Serializer

_UNTYPED: tuple[object, ...] = (Any, dict, dict[str, Any], dict[str, object])


def parsed_array(serializer: Serializer[Any], column: ColumnType | None, stored: pa.Array) -> pa.Array | None:
    """The values of the `stored` bytes, or None if the serializer has to decode each value."""
    if stored.null_count == len(stored):
        return None
    try:
        parsed = _parsed(serializer, column, stored.drop_null() if stored.null_count else stored)
    except NeedsDecodingError, pa.ArrowException:
        return None
    if not stored.null_count:
        return parsed
    is_valid = stored.is_valid()
    rows = pc.subtract(pc.cumulative_sum(is_valid.cast(pa.int64())), 1)
    return parsed.take(pc.if_else(is_valid, rows, pa.scalar(None, pa.int64())))


def _parsed(serializer: Serializer[Any], column: ColumnType | None, stored: pa.Array) -> pa.Array:
    kind = serializer.value_type
    if serializer.stored_form == "json" and column is None and kind in _UNTYPED:
        return _inferred(stored)
    if serializer.stored_form == "json" and column is not None and isinstance(column.parsed, pa.StructType):
        return column.checked(parse_objects(stored, column.parsed))
    if serializer.stored_form != "plain":
        raise NeedsDecodingError
    if kind is bytes:
        return stored
    if kind is str:
        return stored.cast(pa.string())
    if kind is int and sys.byteorder == "little" and pc.binary_length(stored).unique().to_pylist() == [8]:
        return pa.Array.from_buffers(pa.int64(), len(stored), [None, pc.binary_reverse(stored).buffers()[2]])
    raise NeedsDecodingError


def _inferred(stored: pa.Array) -> pa.Array:
    """Parse untyped objects. The first object shows which text would be taken for timestamps."""
    first = parse_objects(stored.slice(0, 1), None).type
    texts = pa.struct([(field.name, pa.string()) for field in first if pa.types.is_timestamp(field.type)])
    objects = parse_objects(stored, texts or None, others="infer")
    if texts:  # the parser has put these fields first
        names = list(dict.fromkeys(field.name for field in (*first, *objects.type)))
        objects = pa.StructArray.from_arrays([objects.field(name) for name in names], names)
    if (kind := without_times(objects.type)) != objects.type:
        objects = parse_objects(stored, kind)
    if may_be_rounded(objects):
        raise NeedsDecodingError
    return objects
