"""Iceberg's types as Arrow types whose fields carry Iceberg's ids, and the widening of stored values."""

from collections.abc import Mapping
from typing import Any, Final

import pyarrow as pa

from kraft.sdk.arrow.decoders.shapes import (
    LOCAL_TIME,
    MOMENT,
    fields_of,
    with_entries,
    with_items,
)

_ID: Final = b"PARQUET:field_id"
_NAMES: Final = {
    pa.bool_(): "boolean",
    pa.int32(): "int",
    pa.int64(): "long",
    pa.float32(): "float",
    pa.float64(): "double",
    pa.string(): "string",
    pa.binary(): "binary",
    pa.date32(): "date",
    MOMENT: "timestamptz",
    LOCAL_TIME: "timestamp",
}
_TYPES: Final = {name: kind for kind, name in _NAMES.items()}


def field_id(field: pa.Field) -> int:
    """Iceberg's id of a field."""
    return int(field.metadata[_ID])


def with_id(name: str, kind: pa.DataType, number: int, *, nullable: bool = True) -> pa.Field:
    """A field with Iceberg's id."""
    return pa.field(name, kind, nullable, {_ID: str(number)})


def type_name(kind: pa.DataType) -> str:
    """Iceberg's name of a type, without its parameters."""
    return _NAMES.get(kind) or str(kind).partition("<")[0].partition("128")[0]


def as_struct(parts: Mapping[str, pa.Array], kind: pa.DataType, like: pa.Array) -> pa.Array:
    """Structs with all fields of a type, which are null where `like` is null."""
    arrays = [widened(parts.get(field.name), field.type, len(like)) for field in kind]
    return pa.StructArray.from_arrays(arrays, fields=list(kind), mask=like.is_null())


def widened(values: pa.Array | None, kind: pa.DataType, count: int) -> pa.Array:
    """The values of a column, in a later type of that column."""
    if values is None or values.null_count == count:
        return pa.nulls(count, kind)
    if values.type == kind:
        return values
    if pa.types.is_struct(kind):
        return as_struct(fields_of(values), kind, values)
    if pa.types.is_map(kind):
        values = with_entries(
            values,
            lambda keys: keys.cast(kind.key_type),
            lambda items: widened(items, kind.item_type, len(items)),
        )
    elif pa.types.is_list(kind):
        values = with_items(values, lambda items: widened(items, kind.value_type, len(items)))
    return values.cast(kind)


def as_batch(columns: Mapping[str, pa.Array], schema: pa.Schema, count: int) -> pa.RecordBatch:
    """Rows with all columns of the schema."""
    arrays = [widened(columns.get(field.name), field.type, count) for field in schema]
    return pa.RecordBatch.from_arrays(arrays, schema=schema)


def to_iceberg(kind: pa.DataType) -> Any:
    """A type in the JSON of Iceberg's specification."""
    if pa.types.is_struct(kind):
        fields = [
            {"id": field_id(field), "name": field.name, "required": False, "type": to_iceberg(field.type)}
            for field in kind
        ]
        return {"type": "struct", "fields": fields}
    if pa.types.is_map(kind):
        key = {"key-id": field_id(kind.key_field), "key": to_iceberg(kind.key_type)}
        value = {"value-id": field_id(kind.item_field), "value": to_iceberg(kind.item_type)}
        return {"type": "map", **key, **value, "value-required": False}
    if pa.types.is_list(kind):
        element = {"element-id": field_id(kind.value_field), "element": to_iceberg(kind.value_type)}
        return {"type": "list", **element, "element-required": False}
    return f"decimal({kind.precision}, {kind.scale})" if pa.types.is_decimal(kind) else _NAMES[kind]


def from_iceberg(kind: Any) -> pa.DataType:
    """The reverse of `to_iceberg`."""
    if isinstance(kind, str):
        return _TYPES.get(kind) or pa.decimal128(*map(int, kind.removeprefix("decimal(")[:-1].split(",")))
    if kind["type"] == "struct":
        return pa.struct(
            [with_id(field["name"], from_iceberg(field["type"]), field["id"]) for field in kind["fields"]]
        )
    if kind["type"] == "list":
        return pa.list_(with_id("element", from_iceberg(kind["element"]), kind["element-id"]))
    key = with_id("key", from_iceberg(kind["key"]), kind["key-id"], nullable=False)
    return pa.map_(key, with_id("value", from_iceberg(kind["value"]), kind["value-id"]))
