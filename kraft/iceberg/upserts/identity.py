"""Decodes Debezium's keys, so that a row keeps its identity when the encoding of its key changes.

The bytes of a key include its schema or the id of its schema, and so change with `ALTER TABLE`. An identity
has only the values of the key's columns, as text. Identities are not stored, but computed from `_key`, so
they also work for the rows of older releases. A key that cannot be decoded is compared as bytes.
"""

import asyncio
from collections.abc import Iterator
from decimal import MAX_PREC, Context, Decimal
from typing import Any, Final

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from kraft.iceberg.connect_json import by_schema
from kraft.iceberg.debezium import numeric_texts
from kraft.schemas.prefix import PREFIX_BYTES
from kraft.sdk.arrow.decoders.decoder import DecodedRows, Decoder
from kraft.sdk.arrow.decoders.misfits import split_misfits
from kraft.sdk.arrow.decoders.registered import MessageChooser, registered_decoder
from kraft.sdk.arrow.decoders.shapes import fields_of
from kraft.sdk.arrow.raw_columns import row_numbers
from kraft.sdk.schemas.api import RegistryApi

_MAX_SCHEMAS: Final = 200
"""Ids of key schemas in one round. Binary keys that begin with a zero byte would each cost a request."""


class KeyDecoder:
    """The keys of one topic in one round. The methods block, run outside `loop`, and raise RegistryError."""

    def __init__(
        self, topic: str, registry: RegistryApi, loop: asyncio.AbstractEventLoop, *, is_careful: bool
    ) -> None:
        self._subject = f"{topic}-key"
        self._registry = registry
        self._loop = loop
        self._is_careful = is_careful
        self._decoders: dict[bytes, Decoder | MessageChooser | None] = {}

    def identities(self, keys: pa.Array) -> pa.Array:
        """Bytes that are equal for keys with equal values, and null without a key."""
        identities = pa.nulls(len(keys), pa.binary())
        if parts := [part for part in self._decoded(keys) if part.values.type.num_fields]:
            rows = pa.concat_arrays([part.rows for part in parts])
            identities = pa.concat_arrays([_joined(part.values) for part in parts])
            if not rows.equals(numbers := row_numbers(len(keys))):
                identities = identities.take(pc.index_in(numbers, rows))
        if identities.null_count:
            return pc.coalesce(identities, pc.binary_join_element_wise(b"raw", keys, b":"))
        return identities

    def column_names(self, key: bytes | None) -> tuple[str, ...]:
        """The names of a key's columns, or none if the key cannot be decoded."""
        parts = self._decoded(pa.array([key], pa.binary()))
        return tuple(field.name for part in parts for field in part.values.type)

    def _decoded(self, keys: pa.Array) -> Iterator[Any]:
        numbers = row_numbers(len(keys))
        for first_byte, decode in (("{", self._from_json), ("\0", self._from_registry)):
            rows = numbers.filter(pc.starts_with(keys, first_byte))
            if len(rows):
                for part in decode(keys.take(rows)):
                    if part.error is None:
                        yield part._replace(rows=rows.take(part.rows))

    def _from_json(self, keys: pa.Array) -> Iterator[DecodedRows]:
        for payloads in by_schema(keys):
            if payloads.schema is None:
                yield from _without_schema(payloads.rows, payloads.texts)
            else:
                yield from payloads.decode(is_careful=self._is_careful)

    def _from_registry(self, keys: pa.Array) -> Iterator[DecodedRows]:
        prefixes = pc.binary_slice(keys, 0, PREFIX_BYTES)
        numbers = row_numbers(len(keys))
        for prefix in prefixes.unique().to_pylist():
            if (
                prefix not in self._decoders
                and len(prefix) == PREFIX_BYTES
                and len(self._decoders) < _MAX_SCHEMAS
            ):
                self._decoders[prefix] = asyncio.run_coroutine_threadsafe(
                    self._fetch(prefix), self._loop
                ).result()
            if (decoder := self._decoders.get(prefix)) is None:
                continue
            rows = numbers.filter(pc.equal(prefixes, pa.scalar(prefix)))
            bodies = pc.binary_replace_slice(keys.take(rows), 0, PREFIX_BYTES, b"")
            if isinstance(decoder, MessageChooser):
                parts = decoder.decode(bodies, has_indexes=True, is_careful=self._is_careful)
            else:
                parts = decoder.decode(bodies, is_careful=self._is_careful)
            yield from (part._replace(rows=rows.take(part.rows)) for part in parts)

    async def _fetch(self, prefix: bytes) -> Decoder | MessageChooser | None:
        stored = await self._registry.by_id(int.from_bytes(prefix[1:], signed=True), self._subject)
        try:
            return None if stored is None else await registered_decoder(self._registry, stored)
        except ValueError, RecursionError:
            return None


def _without_schema(rows: pa.Array, texts: pa.Array) -> Iterator[DecodedRows]:
    """Each column as text. Inferred types would make a key's identity depend on its neighbours."""
    groups: dict[tuple[str, ...], dict[int, dict[str, bytes | None]]] = {}
    for row, text in zip(rows.to_pylist(), texts.to_pylist(), strict=True):
        try:
            key = msgspec.json.decode(text, type=dict)
        except ValueError, RecursionError, msgspec.DecodeError:
            continue
        groups.setdefault(tuple(key), {})[row] = {name: _text_of(value) for name, value in key.items()}
    for names, keys in groups.items():
        kind = pa.struct([(name, pa.binary()) for name in names])
        yield DecodedRows(pa.array(list(keys), pa.int64()), pa.array(list(keys.values()), kind))


def _text_of(value: object) -> bytes | None:
    if value is None:
        return None
    return value.encode() if isinstance(value, str) else msgspec.json.encode(value)


def _joined(keys: pa.Array) -> pa.Array:
    """The length and the text of each column. Null if a column is null, or has no text."""
    parts = []
    for values in fields_of(keys).values():
        texts = _texts(values).cast(pa.binary())
        parts += [pc.binary_length(texts).cast(pa.string()).cast(pa.binary()), texts]
    return pc.binary_join_element_wise(*parts, b":")


def _texts(values: pa.Array) -> pa.Array:
    values, _ = split_misfits(values)
    digits, _ = split_misfits(numeric_texts(values))
    if digits is not values or pa.types.is_decimal(values.type):
        exact = Context(prec=MAX_PREC)
        numbers = digits.to_pylist()
        return pa.array(
            [None if number is None else f"{Decimal(number).normalize(exact):f}" for number in numbers],
            pa.string(),
        )
    if pa.types.is_nested(values.type):
        return pa.nulls(len(values), pa.binary())
    if pa.types.is_timestamp(values.type):
        values = values.cast(pa.int64())
    return values if pa.types.is_binary(values.type) else values.cast(pa.string())
