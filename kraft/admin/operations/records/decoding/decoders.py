"""Decodes the keys and values of one search. A value that cannot be decoded is marked, and never raises."""

from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple, Self

import msgspec

from kafkawire.records import DecodedRecord
from kafkawire.task_errors import dead_letter_error
from kraft.admin.operations.errors import FailureKind, OperationError, invalid, translated
from kraft.admin.operations.records.decoding import values
from kraft.admin.operations.records.decoding.group_records import GROUPS_FORMAT, translated_record
from kraft.admin.operations.records.decoding.values import MALFORMED, NULL, DecodedValue, plain_value
from kraft.admin.operations.records.query import Decoding, RecordQuery, ValueFormat
from kraft.admin.operations.safe_text import shortened
from kraft.admin.operations.target import REGISTRY_URL, Target
from kraft.admin.operations.topics.lookup import OFFSETS_TOPIC
from kraft.schemas.prefix import (
    KEY_ID_HEADER,
    VALUE_ID_HEADER,
    HeaderFramed,
    SchemaKey,
    schema_key_of,
    with_header_prefix,
)
from kraft.sdk.flows.dead_letters import origin_of

MAX_SCHEMAS: Final = 1000
"""The maximum number of schemas that one search fetches."""
MAX_UNKNOWN_SCHEMAS: Final = 100
"""A search stops asking the registry after this many unusable ids. Big-endian integers look like ids too."""
_MAX_PROBLEM: Final = 200
_LONG_BYTES: Final = 8

_WITHOUT_SCHEMA: Final[dict[ValueFormat, Callable[[bytes], str]]] = {
    ValueFormat.TEXT: bytes.decode,
    ValueFormat.JSON: values.json_text,
    ValueFormat.MSGPACK: values.msgpack_text,
    ValueFormat.INT: values.integer_text,
    ValueFormat.HEX: bytes.hex,
    ValueFormat.RAW: bytes.hex,
}


class DecodedHeader(msgspec.Struct, frozen=True):
    """A record's header. Names may repeat."""

    name: str
    value: DecodedValue


class FoundRecord(msgspec.Struct, frozen=True):
    """A decoded record. `timestamp` is in milliseconds since the epoch.

    Only a dead letter has an `error`, and a topic as its `origin`. `replayed` is None where it is not known.
    """

    topic: str
    partition: int
    offset: int
    timestamp: int
    key: DecodedValue
    value: DecodedValue
    headers: tuple[DecodedHeader, ...]
    error: str | None = None
    origin: str | None = None
    replayed: bool | None = None


def _error_of(record: DecodedRecord, max_text: int | None) -> str | None:
    error = dead_letter_error(record.headers) if record.headers else None
    return error if error is None or max_text is None else shortened(error, max_text)


def _origin_of(record: DecodedRecord, topic: str) -> str | None:
    origin = origin_of(record.headers) if record.headers else None
    return None if origin is None or origin.topic == topic else origin.topic


class _Reader(NamedTuple):
    format: ValueFormat
    read: Callable[[bytes], str]
    schema_id: int | None = None

    def decode(self, data: bytes) -> DecodedValue:
        stored = _stored(data)
        if self.format is ValueFormat.RAW:
            return plain_value(stored)
        try:
            text = self.read(stored if self.format in _WITHOUT_SCHEMA else data)
        except MALFORMED as error:
            return plain_value(stored, shortened(f"not {self.format}: {error}", _MAX_PROBLEM))
        return DecodedValue(str(self.format), text, len(stored), schema_id=self.schema_id)


def _stored(payload: bytes) -> bytes:
    return payload.stored if isinstance(payload, HeaderFramed) else payload


def key_payload(record: DecodedRecord) -> bytes | None:
    """The key for a decoder, with the schema's prefix from the headers."""
    return with_header_prefix(record.key, record.headers, KEY_ID_HEADER) if record.headers else record.key


def value_payload(record: DecodedRecord) -> bytes | None:
    """The value for a decoder, with the schema's prefix from the headers."""
    return (
        with_header_prefix(record.value, record.headers, VALUE_ID_HEADER) if record.headers else record.value
    )


class ValueDecoder:
    """Decodes either keys or values. Await `prepare` for payloads before decoding them.

    Without a format and a URL, the decoder guesses with the cluster's registry. Any binary value may begin
    with a zero byte, so a wrong guess is no problem, and a failure of that registry ends no search.
    """

    def __init__(
        self, target: Target, form: ValueFormat, fixed: _Reader | None, subject: str | None = None
    ) -> None:
        self.first_problem: str | None = None
        """The first reason why a value could not be decoded for the filter."""
        self._format = form
        self._fixed = fixed
        self._subject = subject
        self._target = target
        self._guesses = form == ValueFormat.AUTO and not target.has_registry_url
        self._asks_registry = fixed is None
        self._schemas: dict[SchemaKey, _Reader] = {}
        self._problems: dict[SchemaKey, str | None] = {}
        self._ids_of_subject: set[SchemaKey] = set()

    @classmethod
    async def load(cls, target: Target, decoding: Decoding, subject: str | None = None) -> Self:
        """Load a local schema; raises OperationError if the format lacks its schema.

        The registry finds the context of a schema id by the `subject`.
        """
        form = decoding.format
        if decoding.schema_file is not None:
            from kraft.admin.operations.records.decoding.schemas import local_schema

            with translated():
                schema = await local_schema(Path(decoding.schema_file), form, decoding.message)
            return cls(target, form, _Reader(schema.format, schema.read_either))
        if form in _WITHOUT_SCHEMA:
            return cls(target, form, _Reader(form, _WITHOUT_SCHEMA[form]))
        if form != ValueFormat.AUTO and not await target.has_registry():
            raise invalid(f"{form} needs a schema", f"Name a schema file, or pass -X {REGISTRY_URL}=URL.")
        return cls(target, form, None, subject)

    @property
    def _is_full(self) -> bool:
        return len(self._schemas) >= MAX_SCHEMAS or len(self._problems) >= MAX_UNKNOWN_SCHEMAS

    async def prepare(self, payloads: Iterable[bytes | None]) -> None:
        """Fetch the schemas that the payloads name. A failure of a wanted registry raises OperationError."""
        if not self._asks_registry:
            return
        for key in dict.fromkeys(schema_key_of(data) for data in payloads if data and data[0] < 2):
            if not key or key in self._schemas or key in self._problems:
                continue
            if self._is_full or not self._asks_registry:
                return
            try:
                with translated():
                    await self._fetch(key)
            except MALFORMED as error:
                self._problems[key] = shortened(f"schema {key}: {error}", _MAX_PROBLEM)
            except OperationError as error:
                if not self._guesses:
                    raise
                self._problems[key] = shortened(f"schema {key}: {error.reason}", _MAX_PROBLEM)
                self._asks_registry = error.kind is FailureKind.DENIED  # each id would wait out an outage

    async def _fetch(self, key: SchemaKey) -> None:
        if not await self._target.has_registry():
            self._asks_registry = False
            return
        from kraft.admin.operations.records.decoding.schemas import registry_schema

        stored = await self._target.registry.by_id(key, self._subject)
        if stored is None:
            self._problems[key] = (
                None if self._guesses else f"schema {key}: the registry does not have this schema"
            )
            return
        if (stored.subject or "").rpartition(":")[2] == self._subject:
            self._ids_of_subject.add(key)
        schema = await registry_schema(self._target.registry, stored)
        number = key if isinstance(key, int) else stored.id
        self._schemas[key] = _Reader(schema.format, schema.read_framed, number if number > 0 else None)

    def decode(self, data: bytes | None) -> DecodedValue:
        """Decode a key or a value."""
        if data is None:
            return NULL
        if self._fixed:
            return self._fixed.decode(data)
        if data < b"\x02" and (key := schema_key_of(data)) and (decoded := self._by_schema(key, data)):
            return decoded
        if self._format != ValueFormat.AUTO:
            return plain_value(_stored(data), f"not {self._format}: no known schema id precedes the value")
        return values.recognised_value(_stored(data))

    def _by_schema(self, key: SchemaKey, data: bytes) -> DecodedValue | None:
        """The id of another topic's schema may be chance. So the value must fit, and be no long."""
        may_be_chance = self._guesses and key not in self._ids_of_subject and type(data) is not HeaderFramed
        if may_be_chance and len(data) == _LONG_BYTES:
            return None
        if reader := self._schemas.get(key):
            decoded = reader.decode(data)
            return None if may_be_chance and decoded.problem else decoded
        if problem := self._problems.get(key):
            return plain_value(_stored(data), problem)
        if self._is_full and not may_be_chance:
            return plain_value(_stored(data), f"schema {key}: the search has encountered too many schemas")
        return None

    def are_searchable(self, payloads: Sequence[bytes]) -> bool:
        """Whether the first bytes show that `searchable` changes no payload."""
        return not payloads or (self._is_plain(min(payloads)) and self._is_plain(max(payloads)))

    def _is_plain(self, data: bytes) -> bool:
        return self._fixed is None and b"\x02" <= data < b"\x80"  # neither a schema id nor MessagePack

    def searchable(self, data: bytes) -> bytes:
        """The decoded text in UTF-8, for filters. Text and binary values stay as they are."""
        if self._is_plain(data):
            return data
        decoded = self.decode(data)
        self.first_problem = self.first_problem or decoded.problem
        if self.first_problem is None and decoded.format == "binary" and schema_key_of(data):
            self.first_problem = f"some seem to have a schema id, and {REGISTRY_URL} is not set"
        return _stored(data) if decoded.format == "binary" else decoded.text.encode()


class RecordDecoder(NamedTuple):
    """The decoders of a query."""

    query: RecordQuery
    keys: ValueDecoder
    values: ValueDecoder

    @classmethod
    async def load(cls, target: Target, query: RecordQuery) -> Self:
        """Load both decoders; raises OperationError."""
        keys = await ValueDecoder.load(target, query.key_decoding, f"{query.topic}-key")
        return cls(query, keys, await ValueDecoder.load(target, query.value_decoding, f"{query.topic}-value"))

    @property
    def reads_groups(self) -> bool:
        """Whether the records are those of the group coordinators, and the query names no format."""
        query = self.query
        return query.topic == OFFSETS_TOPIC and query.key_decoding == query.value_decoding == Decoding()

    @property
    def warnings(self) -> tuple[str, ...]:
        """Warnings about the keys and values that the filter could not decode so far."""
        if self.reads_groups:
            return ()  # a record of an unknown layout begins with a zero byte too, but has no schema
        return tuple(
            f"the filter may miss records: {decoder.first_problem}"
            for decoder in (self.keys, self.values)
            if decoder.first_problem
        )

    async def decode(self, records: Sequence[tuple[int, DecodedRecord]]) -> tuple[FoundRecord, ...]:
        """Decode records, each given with its partition."""
        if self.reads_groups:
            return tuple(self._group_record(*numbered) for numbered in records)
        await self.keys.prepare(key_payload(record) for _, record in records)
        await self.values.prepare(value_payload(record) for _, record in records)
        most = self.query.max_text
        return tuple(
            FoundRecord(
                self.query.topic,
                partition,
                record.offset,
                record.timestamp,
                self.keys.decode(key_payload(record)).cut(most),
                self.values.decode(value_payload(record)).cut(most),
                tuple(DecodedHeader(name, plain_value(data).cut(most)) for name, data in record.headers),
                _error_of(record, most),
                _origin_of(record, self.query.topic),
            )
            for partition, record in records
        )

    def _group_record(self, partition: int, record: DecodedRecord) -> FoundRecord:
        def decoded(data: bytes | None, document: bytes | None) -> DecodedValue:
            if data is None or document is None or document is data:
                return plain_value(data).cut(self.query.max_text)
            return DecodedValue(GROUPS_FORMAT, document.decode(), len(data)).cut(self.query.max_text)

        shown = translated_record(record)
        key = decoded(record.key, shown.key)
        value = decoded(record.value, shown.value)
        return FoundRecord(self.query.topic, partition, record.offset, record.timestamp, key, value, ())
