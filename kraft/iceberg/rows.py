"""Decodes fetched records to rows. A record that cannot be decoded becomes a row with an error."""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple
from uuid import UUID

import pyarrow as pa
import pyarrow.compute as pc

from kafkawire.errors import KafkaError
from kafkawire.private.iceberg import TableSettings
from kraft.iceberg.columns import OWN_COLUMNS
from kraft.iceberg.connect_json import Payloads, by_schema
from kraft.iceberg.debezium import Events, open_events
from kraft.iceberg.upserts.identity import KeyDecoder
from kraft.schemas.prefix import PREFIX_BYTES, VALUE_ID_HEADER, HeaderFramed, SchemaKey, schema_key_of
from kraft.sdk.arrow.decoders.decoder import DecodedRows, Decoder, SchemaDecoder
from kraft.sdk.arrow.decoders.json_values import JsonDecoder
from kraft.sdk.arrow.decoders.registered import MessageChooser, registered_decoder
from kraft.sdk.arrow.decoders.shapes import MOMENT
from kraft.sdk.arrow.raw_columns import Span, decoded_columns, raw_columns, row_numbers
from kraft.sdk.schemas.api import RegistryApi

_MAX_DECODERS: Final = 100
_MAX_MISSING: Final = 200
"""Missing schemas of one round. Binary values that begin with a zero byte would each cost a request."""
_LAST_MS: Final = (2**63 - 1) // 1000
_NO_HEADERS: Final = pa.array([], OWN_COLUMNS["_headers"].value_type)
_NO_PREFIX: Final = pa.scalar(b"", pa.binary())


class Rows(NamedTuple):
    """Records of one kind: their own columns, their stored values, and the decoded values as structs."""

    own: dict[str, pa.Array]
    stored: pa.Array
    values: pa.Array | None = None
    is_deletion: bool = False
    is_plain_json: bool = False
    """Whether no schema has declared the types of the values."""
    events: Events | None = None


class _FailedRows(NamedTuple):
    """The numbers of the records that could not be decoded, and the error of each."""

    rows: pa.Array
    errors: pa.Array


class Chunk:
    """Some records of one partition. Raises KafkaError for a malformed batch."""

    def __init__(self, partition: int, spans: Sequence[Span]) -> None:
        raw = raw_columns(spans)
        fits = pc.and_(pc.greater_equal(raw.timestamps, -_LAST_MS), pc.less_equal(raw.timestamps, _LAST_MS))
        has_time = pc.and_(pc.not_equal(raw.timestamps, -1), fits)
        self.stored = raw.values
        self.bodies = self.stored
        self.own = {
            "_key": raw.keys,
            "_kafka_partition": pa.repeat(pa.scalar(partition, pa.int32()), len(raw.offsets)),
            "_offset": raw.offsets,
            "_timestamp": pc.multiply(pc.if_else(has_time, raw.timestamps, None), 1000).cast(MOMENT),
        }
        is_framed = pc.and_(
            pc.starts_with(self.stored, "\0"), pc.greater_equal(pc.binary_length(self.stored), PREFIX_BYTES)
        )
        self.prefixes = pc.if_else(is_framed, pc.binary_slice(self.stored, 0, PREFIX_BYTES), _NO_PREFIX)
        """The bytes that name each value's schema: empty without a schema, and null without a value."""
        if is_framed.true_count:
            self.bodies = pc.if_else(is_framed, pc.binary_replace_slice(self.stored, 0, 5, b""), self.stored)
        if raw.may_have_headers:
            self.own["_headers"] = pa.array(self._take_headers(spans), OWN_COLUMNS["_headers"])
        else:
            self.own["_headers"] = pa.ListArray.from_arrays(pa.repeat(0, len(self.stored) + 1), _NO_HEADERS)

    def _take_headers(self, spans: Sequence[Span]) -> list[list[tuple[str, bytes | None]]]:
        """A header may name the value's schema, in place of a prefix."""
        headers = [list(pairs) for columns in decoded_columns(spans) for pairs in columns.headers]
        named = [dict(pairs).get(VALUE_ID_HEADER) for pairs in headers]
        if any(named):
            prefixes = pa.array(
                [header if header and _schema_key(header) is not None else None for header in named], "binary"
            )
            is_named = pc.and_(prefixes.is_valid(), self.stored.is_valid())
            self.prefixes = pc.if_else(is_named, prefixes, self.prefixes)
            self.bodies = pc.if_else(is_named, self.stored, self.bodies)
        return headers

    def unframe(self, decoder: SchemaDecoder) -> None:
        """Take a value as having no id if the decoder reads all of it, with its seeming prefix.

        Avro without an id begins with a zero byte whenever its first field is 0, false, empty or null.
        """
        has_prefix = pc.not_equal(pc.binary_length(self.bodies), pc.binary_length(self.stored))
        rows = pc.indices_nonzero(has_prefix).to_pylist()
        parts = decoder.decode(self.stored.take(pa.array(rows, pa.int64())), is_careful=True)
        bare = [rows[at] for part in parts if part.error is None for at in part.rows.to_pylist()]
        is_bare = pc.is_in(row_numbers(len(self.stored)), pa.array(bare, pa.int64()))
        self.prefixes = pc.if_else(is_bare, _NO_PREFIX, self.prefixes)
        self.bodies = pc.if_else(is_bare, self.stored, self.bodies)

    def select(self, rows: pa.Array) -> Rows:
        """Some of the records, by their ascending numbers."""
        if len(rows) == len(self.stored):
            return Rows(dict(self.own), self.stored)
        return Rows({name: column.take(rows) for name, column in self.own.items()}, self.stored.take(rows))


def _schema_key(prefix: bytes) -> SchemaKey | None:
    return schema_key_of(HeaderFramed(prefix))


def _without_schema(key: SchemaKey | None, subject: str) -> str:
    """The error of a row whose schema is unknown. A small binary integer seems to have the id 0."""
    if key == 0:
        return "the value is not JSON, and has no schema id"
    return f"the registry has no schema {key or subject}"


def chunks_of(partition: int, spans: Sequence[Span]) -> Iterator[Chunk | Rows]:
    """One chunk, unless a batch is malformed. Such a batch becomes a row with the batch's bytes."""
    try:
        yield Chunk(partition, spans)
    except (KafkaError, UnicodeError, OverflowError) as error:
        if len(spans) > 1:
            for span in spans:
                yield from chunks_of(partition, [span])
            return
        batch, wanted = spans[0]
        own = {"_key": None, "_kafka_partition": partition, "_offset": batch.offsets[wanted.start]}
        cells = own | {"_error": f"the batch of {len(wanted)} records is malformed: {error}"}
        columns = {name: pa.array([cell], OWN_COLUMNS[name]) for name, cell in cells.items()}
        yield Rows(columns, pa.array([bytes(batch.payload)]))


class RowDecoder:
    """The decoders of one topic. With `is_careful`, only the reference decoders run."""

    def __init__(self, topic: str, registry: RegistryApi, *, is_careful: bool = False) -> None:
        self._topic = topic
        self._subject = f"{topic}-value"
        self._registry = registry
        self.is_careful = is_careful
        self._decoders: dict[bytes, Decoder | MessageChooser | str] = {}
        """By prefix. The entry of an unusable schema is the reason."""
        self._keys: KeyDecoder | None = None
        self.missing: set[bytes] = set()
        """The prefixes whose schemas the registry has lacked in this round."""

    def begin_round(self) -> None:
        """Forget what may have changed: missing schemas, and a subject's latest version."""
        self.missing.clear()
        self._keys = None
        self._decoders.pop(b"", None)
        if len(self._decoders) > _MAX_DECODERS:
            self._decoders.clear()

    def key_decoder(self, settings: TableSettings) -> KeyDecoder | None:
        """This round's decoder of keys, or None if keys are compared as bytes."""
        if settings.opens_envelopes and self._keys is None:
            self._keys = KeyDecoder(
                self._topic, self._registry, asyncio.get_running_loop(), is_careful=self.is_careful
            )
        return self._keys

    async def prepare(self, chunk: Chunk, settings: TableSettings) -> None:
        """Fetch the chunk's schemas. Raises RegistryError if the registry does not answer."""
        if settings.uses_latest_schema and not chunk.bodies.equals(chunk.stored):
            await self._fetch([b""], settings)
            if isinstance(latest := self._decoders.get(b""), SchemaDecoder):
                await asyncio.to_thread(chunk.unframe, latest)
        await self._fetch(chunk.prefixes.drop_null().unique().to_pylist(), settings)

    async def _fetch(self, prefixes: Sequence[bytes], settings: TableSettings) -> None:
        for prefix in prefixes:
            if prefix in self._decoders or prefix in self.missing:
                continue
            if not prefix and not settings.uses_latest_schema:
                self._decoders[prefix] = JsonDecoder()
                continue
            key = _schema_key(prefix)
            stored = None
            if not prefix:
                stored = await self._registry.version(self._subject)
            elif len(self.missing) >= _MAX_MISSING:
                continue
            elif key is not None:
                stored = await self._registry.by_id(key, None if isinstance(key, UUID) else self._subject)
            if stored is None:
                self.missing.add(prefix)
                continue
            try:
                self._decoders[prefix] = await registered_decoder(self._registry, stored)
            except (ValueError, RecursionError) as error:
                self._decoders[prefix] = f"the schema {key or self._subject} is unusable: {error}"
            await asyncio.sleep(0)

    def rows(self, chunk: Chunk, settings: TableSettings) -> Iterator[Rows]:
        """The rows of a prepared chunk, in groups."""
        numbers = row_numbers(len(chunk.stored))
        if chunk.stored.null_count:
            is_tombstone = chunk.stored.is_null()
            yield chunk.select(numbers.filter(is_tombstone))._replace(is_deletion=settings.has_upserts)
        prefixes = chunk.prefixes.drop_null().unique().to_pylist()
        unknown = [prefix for prefix in prefixes if prefix not in self._decoders]
        if unknown:
            chosen = numbers.filter(pc.is_in(chunk.prefixes, pa.array(unknown, pa.binary())))
            rows = chunk.select(chosen)
            keys = map(_schema_key, chunk.prefixes.take(chosen).to_pylist())
            rows.own["_error"] = pa.array([_without_schema(key, self._subject) for key in keys])
            yield rows
        for prefix in prefixes:
            if prefix in self._decoders:
                chosen = numbers.filter(pc.equal(chunk.prefixes, pa.scalar(prefix, pa.binary())))
                for parts, json in self._decode(prefix, chunk.bodies.take(chosen), settings):
                    for part in _with_failures_joined(parts):
                        yield from _completed(
                            chunk, part._replace(rows=chosen.take(part.rows)), settings, json
                        )

    def _decode(
        self, prefix: bytes, bodies: pa.Array, settings: TableSettings
    ) -> Iterator[tuple[Iterable[DecodedRows], Payloads | None]]:
        """The decoded values of each schema, with their origin if they are Kafka Connect's JSON."""
        decoder = self._decoders[prefix]
        if isinstance(decoder, str):
            yield [DecodedRows(row_numbers(len(bodies)), error=decoder)], None
        elif isinstance(decoder, MessageChooser):
            yield decoder.decode(bodies, has_indexes=bool(prefix), is_careful=self.is_careful), None
        elif settings.opens_envelopes and not prefix and isinstance(decoder, JsonDecoder):
            yield from ((json.decode(is_careful=self.is_careful), json) for json in by_schema(bodies))
        else:
            yield decoder.decode(bodies, is_careful=self.is_careful), None


def _with_failures_joined(parts: Iterable[DecodedRows]) -> Iterator[DecodedRows | _FailedRows]:
    bad: list[tuple[int, str]] = []
    for part in parts:  # one by one, since all parts together may take much memory
        if part.error is None:
            yield part
        else:
            bad += ((row, part.error) for row in part.rows.to_pylist())
    if bad:
        rows, errors = zip(*sorted(bad), strict=True)
        yield _FailedRows(pa.array(rows, pa.int64()), pa.array(errors, pa.string()))


def _completed(
    chunk: Chunk, part: DecodedRows | _FailedRows, settings: TableSettings, json: Payloads | None
) -> Iterator[Rows]:
    rows = chunk.select(part.rows)
    if isinstance(part, _FailedRows):
        rows.own["_error"] = part.errors
        yield rows
    elif not settings.opens_envelopes:
        has_schema = settings.uses_latest_schema or chunk.prefixes[part.rows[0].as_py()] != _NO_PREFIX
        yield rows._replace(values=part.values, is_plain_json=not has_schema)
    else:
        for change, events in open_events(part.values, rows.own["_key"], json):
            changed = chunk.select(part.rows.take(change.rows))
            if change.error is not None:
                changed.own["_error"] = pa.repeat(change.error, len(change.rows))
            is_deletion = change.values is None and change.error is None
            yield changed._replace(values=change.values, is_deletion=is_deletion, events=events)
