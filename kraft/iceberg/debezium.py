"""Opens Debezium's change events: `after` becomes the row, and deletions and TRUNCATE remove rows.

A value that is no envelope is taken as the row itself, which is the output of `ExtractNewRecordState`.
"""

import base64
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from decimal import MAX_PREC, Context, Decimal
from functools import partial
from typing import Any, Final, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from kraft.iceberg.connect_json import Payloads
from kraft.iceberg.upserts.source import Doubt, Layout
from kraft.sdk.arrow.decoders.avro import decimal_shape
from kraft.sdk.arrow.decoders.decoder import DecodedRows
from kraft.sdk.arrow.decoders.misfits import leniently
from kraft.sdk.arrow.decoders.shapes import MOMENT, fields_of, struct_of, with_items
from kraft.sdk.arrow.raw_columns import row_numbers

CAPTURED: Final = "_captured_at"
"""The column with an envelope's `ts_us`, the time at which the connector has processed the change."""
_OLD_KEY: Final = "__debezium.oldkey"
_DELETED: Final = "__deleted"
_NAME_CHARACTERS: Final = 128
"""Each snapshot repeats the names of the source's columns. PostgreSQL and MySQL allow half as many."""
_NUMERIC: Final = pa.decimal128(38, 18)
_QUOTIENT: Final = pa.decimal128(38, 24)
"""The types for NUMERIC without a scale. PostgreSQL's divisions often give 20 or 24 decimal places."""


class Events(NamedTuple):
    """What a group of change events says besides its rows."""

    captured: pa.Array
    is_truncation: bool = False
    layout: Layout | None = None
    warning: Doubt | None = None


def open_events(
    values: pa.Array, keys: pa.Array, json: Payloads | None
) -> Iterator[tuple[DecodedRows, Events]]:
    """Group decoded values by their effect. Deletions and truncations have neither values nor an error.

    `json` is the origin of the values, unless their schema is from the registry.
    """
    fields = fields_of(values)
    numbers = row_numbers(len(values))
    is_envelope = _is_envelope(fields)

    def field(name: str, kind: pa.DataType) -> pa.Array:
        return fields[name] if name in fields and fields[name].type == kind else pa.nulls(len(values), kind)

    if is_envelope:
        after = fields.get("after")
        operations = field("op", pa.string())
        captured = field("ts_us", pa.int64()).cast(MOMENT)
    else:
        is_deleted = pc.coalesce(
            pc.equal(field(_DELETED, pa.string()), "true"), field(_DELETED, pa.bool_()), False
        )
        after = values
        operations = pc.if_else(is_deleted, "d", "c")
        captured = pa.nulls(len(values), MOMENT)
    if after is None or not pa.types.is_struct(after.type):
        after = pa.nulls(len(values))

    def is_any(*names: str) -> pa.Array:
        return pc.is_in(operations, pa.array(names))

    effects = {
        "keyless": pc.and_(is_any("u", "d"), keys.is_null()),
        "row": pc.and_(is_any("c", "r", "u"), after.is_valid()),
        "deletion": is_any("d"),
        "truncation": is_any("t"),
    }
    chosen = pc.case_when(struct_of(effects, numbers), *effects, "unknown")
    for effect in chosen.unique().to_pylist():
        rows = numbers.filter(pc.equal(chosen, effect))
        events = Events(captured.take(rows), is_truncation=effect == "truncation")
        if effect == "row":
            layout = _layout(after.type, json, is_envelope=is_envelope)
            warning = Doubt.NO_SCHEMA if layout is None else None
            if layout is not None and not is_envelope:
                warning = Doubt.NO_KEY if keys.take(rows).null_count else Doubt.UNWRAPPED
            yield (
                DecodedRows(rows, _row(after.take(rows), events.captured)),
                events._replace(layout=layout, warning=warning),
            )
        elif effect == "keyless":
            yield (
                DecodedRows(rows, error="the update or deletion has no key"),
                events._replace(warning=Doubt.NO_KEY),
            )
        elif effect == "unknown":
            yield DecodedRows(rows, error="the value is not an insert, update, deletion or TRUNCATE"), events
        else:
            yield DecodedRows(rows), events


def _is_envelope(names: Collection[str]) -> bool:
    return "op" in names and ("before" in names or "after" in names)


def has_unopened_events(column_names: Collection[str]) -> bool:
    """Whether a table has the columns of change events that were stored as ordinary records."""
    is_wrapped = "schema" in column_names and "payload" in column_names  # by Connect's JSON converter
    return is_wrapped or _is_envelope(column_names) or _DELETED in column_names


def may_be_one_source_type(kinds: Iterable[pa.DataType]) -> bool:
    """Whether a database column can give all these types without ALTER TABLE.

    NUMERIC has two decimal types, and MySQL's BOOLEAN arrives both as a boolean and as a number.
    """
    found = {kind.value_type if pa.types.is_list(kind) else kind for kind in kinds} - {pa.null()}
    is_boolean = pa.bool_() in found and all(map(pa.types.is_integer, found - {pa.bool_()}))
    return len(found) <= 1 or found == {_NUMERIC, _QUOTIENT} or is_boolean


def _layout(row: pa.DataType, json: Payloads | None, *, is_envelope: bool) -> Layout | None:
    """The source's columns, or None without a schema. With the registry, any column may have a default."""
    names = tuple(field.name[:_NAME_CHARACTERS] for field in row)
    if json is None:
        return Layout(names, names)
    if json.schema is None:
        return None
    fields = _struct_fields(json.schema)
    if is_envelope:
        fields = _struct_fields(fields.get("after", {}))
    filled = (name for name, field in fields.items() if "default" in field or field.get("optional") is False)
    return Layout(names, tuple(name for name in filled if name in names))


def _struct_fields(schema: Any) -> dict[str, Any]:
    return (
        {str(field["field"]): field for field in schema["fields"]} if schema.get("type") == "struct" else {}
    )


def _row(after: pa.Array, captured: pa.Array) -> pa.Array:
    columns = {name: _with_numerics(values) for name, values in fields_of(after).items() if name != _DELETED}
    if captured.null_count < len(captured):
        columns.setdefault(CAPTURED, captured)
    return struct_of(columns, after)


def numeric_texts(values: pa.Array) -> pa.Array:
    """The digits of a VariableScaleDecimal, recognized by its fields in any format. Other values stay."""
    if not pa.types.is_struct(values.type) or [field.name for field in values.type] != ["scale", "value"]:
        return values

    def digits(scale: int, value: bytes | str) -> str:
        unscaled = base64.b64decode(value, validate=True) if isinstance(value, str) else value
        return str(decimal_shape(-1, scale).plain(unscaled))

    def convert(structs: pa.Array) -> pa.Array:
        return pa.array([number and digits(**number) for number in structs.to_pylist()], pa.string())

    return leniently(convert, values)


def _with_numerics(values: pa.Array) -> pa.Array:
    if pa.types.is_list(values.type):
        return with_items(values, _with_numerics)
    texts = numeric_texts(values)
    if texts is values or not pa.types.is_string(texts.type):
        return texts
    for kind in (_NUMERIC, _QUOTIENT):
        with suppress(pa.ArrowInvalid):
            return _exactly(kind, texts)
    return leniently(partial(_exactly, _NUMERIC), texts)


def _exactly(kind: pa.DataType, texts: pa.Array) -> pa.Array:
    """Raises ArrowInvalid if a digit would be lost."""
    numbers = [text and Decimal(text).normalize(Context(prec=MAX_PREC)) for text in texts.to_pylist()]
    for number in filter(None, numbers):
        if number.adjusted() >= kind.precision - kind.scale or number.as_tuple().exponent < -kind.scale:
            raise pa.ArrowInvalid(f"a number does not fit {kind}")
    return pa.array(numbers, kind)


def capture_times(rows: pa.RecordBatch) -> pa.Array:
    """The column CAPTURED in microseconds. Rows of older releases and of older connectors have none."""
    if CAPTURED in rows.schema.names and rows[CAPTURED].type == MOMENT:
        return rows[CAPTURED].cast(pa.int64())
    return pa.nulls(len(rows), pa.int64())


def event_times(rows: pa.RecordBatch) -> pa.Array:
    """The times that order rows of different partitions, in microseconds."""
    return pc.coalesce(capture_times(rows), rows["_timestamp"].cast(pa.int64()), 0)


def old_keys(headers: pa.Array) -> pa.Array:
    """For each record, the key that its row had before an update of the primary key, or null."""
    names, values = headers.flatten().flatten()
    is_old_key = pc.equal(names, _OLD_KEY)
    owners = pc.list_parent_indices(headers).filter(is_old_key)
    return values.filter(is_old_key).take(pc.index_in(row_numbers(len(headers)), owners))
