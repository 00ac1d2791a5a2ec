"""Decodes the output of Kafka Connect's JsonConverter, in which each key or value carries its own schema."""

import base64
from collections import defaultdict
from collections.abc import Iterator
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from kraft.sdk.arrow.decoders.avro import decimal_shape
from kraft.sdk.arrow.decoders.decoder import DecodedRows
from kraft.sdk.arrow.decoders.json_values import Declared, JsonDecoder, MapOf, declared_object
from kraft.sdk.arrow.decoders.shapes import MAX_DEPTH, Shape
from kraft.sdk.arrow.raw_columns import row_numbers

_KINDS: Final = {"boolean": bool, "string": str, "float": float, "double": float} | dict.fromkeys(
    ("int8", "int16", "int32", "int64"), int
)
_MALFORMED: Final = (ValueError, LookupError, OverflowError, TypeError, AttributeError, RecursionError)
_SCHEMAS_IN_BULK: Final = 8


class _WithSchema(msgspec.Struct, forbid_unknown_fields=True):
    schema: msgspec.Raw
    payload: msgspec.Raw


class Payloads(NamedTuple):
    """Documents with one schema, by their ascending numbers. `schema` is None if they have no valid one."""

    rows: pa.Array
    texts: pa.Array
    schema: Any
    declared: Declared

    def decode(self, *, is_careful: bool) -> Iterator[DecodedRows]:
        """The documents as structs."""
        for part in JsonDecoder(self.declared).decode(self.texts, is_careful=is_careful):
            yield part._replace(rows=self.rows.take(part.rows))


def by_schema(bodies: pa.Array) -> Iterator[Payloads]:
    """Split documents into schemas and payloads. Most documents repeat the first one up to its payload."""
    rows = row_numbers(len(bodies))
    for _ in range(_SCHEMAS_IN_BULK):
        first = bodies[0].as_py() if len(bodies) else b""
        schema, payload = _split(first)
        if not schema or not first.endswith(payload + b"}"):
            break
        head = first[: -len(payload) - 1]
        is_alike = pc.and_(pc.starts_with(bodies, head), pc.ends_with(bodies, "}"))
        yield _payloads(
            rows.filter(is_alike), pc.binary_slice(bodies.filter(is_alike), len(head), -1), schema
        )
        rows = rows.filter(pc.invert(is_alike))
        bodies = bodies.filter(pc.invert(is_alike))
    groups: defaultdict[bytes, dict[int, bytes]] = defaultdict(dict)
    for row, body in zip(rows.to_pylist(), bodies.to_pylist(), strict=True):
        schema, payload = _split(body)
        groups[schema][row] = payload
    for schema, texts in groups.items():
        yield _payloads(pa.array(list(texts), pa.int64()), pa.array(texts.values(), pa.binary()), schema)


def _split(body: bytes) -> tuple[bytes, bytes]:
    try:
        wrapped = msgspec.json.decode(body, type=_WithSchema)
    except (*_MALFORMED, msgspec.DecodeError):
        return b"", body
    return bytes(wrapped.schema), bytes(wrapped.payload)


def _payloads(rows: pa.Array, texts: pa.Array, schema_text: bytes) -> Payloads:
    try:
        schema = msgspec.json.decode(schema_text)
        return Payloads(rows, texts, schema, _declared(schema, 0))
    except (*_MALFORMED, msgspec.DecodeError):
        return Payloads(rows, texts, None, Declared())


def _declared(schema: Any, depth: int) -> Declared:
    kind = schema["type"]
    name = str(schema.get("name"))
    if depth >= MAX_DEPTH:
        return Declared()
    if kind == "struct":
        return declared_object(
            {str(field["field"]): _declared(field, depth + 1) for field in schema["fields"]}
        )
    if kind == "array":
        item = _declared(schema["items"], depth + 1)
        return Declared([item.kind], [item.meanings])
    if kind == "map":
        item = _declared(schema["values"], depth + 1)
        if schema["keys"]["type"] == "string":
            return Declared(MapOf(item.kind), [item.meanings])
        return Declared([[item.kind]])  # a list of pairs, as in a sparse vector
    if name == "org.apache.kafka.connect.data.Decimal":
        given = schema["parameters"]
        shape = decimal_shape(int(given.get("connect.decimal.precision", 38)), int(given["scale"]))
        return Declared(None, partial(_decimals, shape))
    return Declared(str, _bytes) if kind == "bytes" else Declared(_KINDS.get(kind), name)


def _bytes(texts: pa.Array) -> pa.Array:
    decoded = [None if text is None else base64.b64decode(text, validate=True) for text in texts.to_pylist()]
    return pa.array(decoded, pa.binary())


def _decimals(shape: Shape, values: pa.Array) -> pa.Array:
    if pa.types.is_string(values.type):
        return pa.array([shape.item(data) for data in _bytes(values).to_pylist()], shape.stored)
    # With decimal.format=NUMERIC, the parser has made doubles, which keep 15 digits for certain.
    if pa.types.is_floating(values.type) and any(
        float(f"{number:.15g}") != number for number in values.drop_null().to_pylist()
    ):
        raise ValueError("a decimal has lost digits")
    return values.cast(pa.string()).cast(shape.stored)
