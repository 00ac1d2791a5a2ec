"""Opens Debezium's envelopes: the field `after` becomes the row, and a deletion removes the key's row."""

from __future__ import annotations

import base64
from collections import defaultdict
from collections.abc import Iterator
from functools import partial
from typing import Any

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from kraft.sdk.arrow.decoders.avro import decimal_shape
from kraft.sdk.arrow.decoders.decoder import DecodedRows
from kraft.sdk.arrow.decoders.json_values import Declared, JsonDecoder, declared_object
from kraft.sdk.arrow.decoders.shapes import MAX_DEPTH, fields_of
from kraft.sdk.arrow.raw_columns import row_numbers

_KINDS = {"boolean": bool, "string": str, "bytes": str, "float": float, "double": float}
_KINDS |= dict.fromkeys(("int8", "int16", "int32", "int64"), int)


class _WithSchema(msgspec.Struct, forbid_unknown_fields=True):
    """The default output of Kafka Connect's JsonConverter."""

    schema: msgspec.Raw
    payload: msgspec.Raw


def open_envelopes(envelopes: pa.Array, keys: pa.Array) -> Iterator[DecodedRows]:
    """The new rows, the deletions, which have neither values nor an error, and the other records."""
    fields, count = fields_of(envelopes), len(envelopes)
    after, operations = fields.get("after"), fields.get("op")
    if operations is None or operations.type != pa.string():
        operations = pa.nulls(count, pa.string())
    if after is None or not pa.types.is_struct(after.type):
        after = pa.nulls(count)
    is_row = pc.and_(pc.is_in(operations, pa.array(["c", "r", "u"])), after.is_valid())
    is_deletion = pc.and_(pc.is_in(operations, pa.array(["d"])), keys.is_valid())
    numbers, reason = row_numbers(count), "the value is no insert, update or deletion by key of Debezium"
    parts = (
        DecodedRows(numbers.filter(is_row), after.filter(is_row)),
        DecodedRows(numbers.filter(is_deletion)),
        DecodedRows(numbers.filter(pc.invert(pc.or_(is_row, is_deletion))), error=reason),
    )
    return (part for part in parts if len(part.rows))


def decode_connect_json(bodies: pa.Array) -> Iterator[DecodedRows]:
    """Decode JSON whose values may each carry a schema of Kafka Connect."""
    groups: defaultdict[bytes, dict[int, bytes]] = defaultdict(dict)
    for row, body in enumerate(bodies.to_pylist()):
        try:
            wrapped = msgspec.json.decode(body, type=_WithSchema)
            groups[bytes(wrapped.schema)][row] = bytes(wrapped.payload)
        except (ValueError, RecursionError, msgspec.DecodeError):
            groups[b"null"][row] = body
    for schema, payloads in groups.items():
        try:
            declared = _declared(msgspec.json.decode(schema), 0)
        except (ValueError, LookupError, OverflowError, TypeError, AttributeError, RecursionError):
            declared = Declared()  # the values give the types
        rows = pa.array(list(payloads), pa.int64())
        for part in JsonDecoder(declared).decode(pa.array(payloads.values(), pa.binary()), is_careful=True):
            yield part._replace(rows=rows.take(part.rows))


def _declared(schema: Any, depth: int) -> Declared:
    if depth >= MAX_DEPTH:
        return Declared()
    if schema["type"] == "struct":
        return declared_object(
            {str(field["field"]): _declared(field, depth + 1) for field in schema["fields"]}
        )
    if schema["type"] == "array":
        item = _declared(schema["items"], depth + 1)
        return Declared([item.kind], [item.meanings])
    if schema.get("name") == "org.apache.kafka.connect.data.Decimal":
        given = schema["parameters"]
        shape = decimal_shape(int(given.get("connect.decimal.precision", 38)), int(given["scale"]))
        return Declared(None, partial(_decimals, shape))
    return Declared(_KINDS.get(schema["type"]), str(schema.get("name")))


def _decimals(shape: Any, values: pa.Array) -> pa.Array:
    if values.type != pa.string():  # nulls, or decimal.format=NUMERIC
        return values
    return pa.array(
        [text and shape.plain(base64.b64decode(text)) for text in values.to_pylist()], shape.stored
    )
