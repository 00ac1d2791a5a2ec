"""Turns stored records into the JSON of an instance's format.

Child processes decode the formats that have a schema, since a few bytes can stand for a huge value.
"""

import re
from collections.abc import Sequence
from itertools import takewhile
from typing import Final, Literal, NamedTuple
from urllib.parse import quote

import msgspec

from coordinator.schemas.errors import RegistryError
from coordinator.schemas.values import Source
from kafkawire.private.registry import RegistryRequest
from kafkawire.records import DecodedRecord
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.schemas import prefix
from kraft.schemas.reading import checked_json
from kraft.schemas.writing import MISFITS
from kraft.server.broker.registry.parser import Parser
from kraft.server.http_api.call import RestCall
from kraft.server.http_api.consumers.bodies import ConsumedRecord
from kraft.server.http_api.errors import RestCode, RestError, RestFailure
from kraft.server.http_api.producing.schemas import SCHEMA_TYPES, registry_refusal
from kraft.server.http_api.producing.v2 import KINDS
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import in_turns

MEDIA_TYPES: Final = {kind: media_type for media_type, kind in KINDS.items()}
"""The content type of each format."""
_KEPT_SCHEMAS: Final = 16
_ID_HEADERS: Final = {"key": prefix.KEY_ID_HEADER, "value": prefix.VALUE_ID_HEADER}
_NULL: Final = b"null"
_OTHER: Final = b"?"
"""Stands for the JSON of a key that is not in the instance's format."""


class _Column(NamedTuple):
    """The JSON of some first keys or values. `misfit` is the reason why the next cannot be decoded."""

    documents: list[bytes]
    misfit: str = ""


def _plain_key(key: bytes) -> tuple[bytes, Literal["string", "binary"]]:
    """The JSON of a key as text, or else in base64."""
    try:
        return msgspec.json.encode(key.decode()), "string"
    except UnicodeError:
        return msgspec.json.encode(key), "binary"


class RecordFormat:
    """The format of one instance. `kind` is a key of MEDIA_TYPES."""

    def __init__(self, kind: str, parser: Parser) -> None:
        self.media_type = MEDIA_TYPES[kind]
        self._kind = kind
        self._parser = parser
        self._sources: dict[tuple[str, prefix.SchemaKey], Source] = {}

    def check_accepted(self, accept: str) -> None:
        """Raise RestError if an Accept header names only other formats. Formats with schemas are alike."""
        named = {KINDS[word] for word in re.split(r"[,;\s]+", accept.lower()) if word in KINDS}
        alike = SCHEMA_TYPES.keys() if self._kind in SCHEMA_TYPES else {self._kind}
        if named and named.isdisjoint(alike):
            reason = f"The requested format does not match the instance's. Accept {self.media_type}."
            raise RestError(RestCode.OTHER_FORMAT, reason)

    async def show(
        self, call: RestCall, partition: TopicPartition, records: Sequence[DecodedRecord], max_bytes: int
    ) -> list[ConsumedRecord]:
        """The first records, up to a misfit or about `max_bytes` of JSON from a schema.

        Raises RestError if the very first value cannot be decoded. A key in another format is shown plainly,
        because most producers write keys as text or numbers, whatever the format of their values is.
        """
        values = await self._column(call, "value", partition.topic, records, max_bytes)
        if not values.documents:
            place = f"offset {records[0].offset} of {partition.topic}-{partition.partition}"
            reason = f"The value at {place} is not {self._kind.lower()}: {values.misfit}."
            raise RestError(RestCode.UNDECODABLE, f"{reason} To skip the record, set the position.")
        records = records[: len(values.documents)]
        keys = (await self._column(call, "key", partition.topic, records, max_bytes)).documents or [_OTHER]
        shown = []
        for record, document, value in zip(records, keys, map(msgspec.Raw, values.documents), strict=False):
            key, key_format = _plain_key(record.key or b"") if document == _OTHER else (document, None)
            shown.append(
                ConsumedRecord(
                    partition.topic, msgspec.Raw(key), value, partition.partition, record.offset, key_format
                )
            )
        return shown

    async def _column(
        self, call: RestCall, side: str, topic: str, records: Sequence[DecodedRecord], max_bytes: int
    ) -> _Column:
        if self._kind in SCHEMA_TYPES:
            return await self._with_schemas(call, side, topic, records, max_bytes)
        as_json = checked_json if self._kind == "JSON" else msgspec.json.encode
        documents: list[bytes] = []
        async for record in in_turns(records, call.context.clock, WorkClass.RESPONSES):
            data = getattr(record, side)
            try:
                documents.append(_NULL if data is None else as_json(data))
            except MISFITS as error:
                if side == "value":
                    return _Column(documents, str(error))
                documents.append(_OTHER)
        return _Column(documents)

    async def _with_schemas(
        self, call: RestCall, side: str, topic: str, records: Sequence[DecodedRecord], max_bytes: int
    ) -> _Column:
        """Decode with one job for each schema, also if the records alternate between schemas."""
        framed = [
            prefix.with_header_prefix(getattr(record, side), record.headers, _ID_HEADERS[side])
            for record in records
        ]
        documents = [_NULL if data is None else b"" for data in framed]
        places_by_schema: dict[prefix.SchemaKey, list[int]] = {}
        bodies: dict[int, bytes] = {}
        for place, data in enumerate(framed):
            if data is None:
                continue
            key = prefix.schema_key_of(data)
            if side == "key" and not key:  # a small integer begins like the schema id 0
                documents[place] = _OTHER
                continue
            if key is None:
                break
            if key not in places_by_schema and len(places_by_schema) == _KEPT_SCHEMAS:
                break
            places_by_schema.setdefault(key, []).append(place)
            bodies[place] = data[prefix.prefix_length(data) :]
        misfit = "the bytes do not begin with a schema id"
        for key, places in places_by_schema.items():
            try:
                share = max_bytes // len(places_by_schema)
                read = await self._read(call, side, topic, key, [bodies[place] for place in places], share)
            except RestError:
                if places[0] == 0:
                    raise
                break  # the read that begins with this record reports the failure
            for place, document in zip(places, read.documents, strict=False):
                documents[place] = document
            if places[0] == 0:
                misfit = read.misfit
        return _Column(list(takewhile(bool, documents)), misfit)

    async def _read(
        self, call: RestCall, side: str, topic: str, key: prefix.SchemaKey, bodies: list[bytes], limit: int
    ) -> _Column:
        try:
            source = await self._source(call, side, f"{topic}-{side}", key)
            if source is None:
                return _Column([], f"the registry has no schema {key}")
            if source.schema_type != SCHEMA_TYPES[self._kind]:
                return _Column([], f"schema {key} has the type {source.schema_type}")
            read = await self._parser.read(source, bodies, limit)
        except RegistryError as error:
            raise registry_refusal(side, error.code, error.message) from None
        return _Column(read.documents, read.misfit)

    async def _source(self, call: RestCall, side: str, subject: str, key: prefix.SchemaKey) -> Source | None:
        """Look up a schema with the caller's rights, and keep the schema as a deserializer does."""
        if (subject, key) in self._sources:
            return self._sources[subject, key]
        registry = call.context.registry.service
        path = f"ids/{key}?subject={quote(subject, safe='')}" if isinstance(key, int) else f"guids/{key}"
        response = await registry.request(call.caller.audited, RegistryRequest("GET", f"/schemas/{path}"))
        if response.status not in (200, 404):
            failure = msgspec.json.decode(response.body, type=RestFailure)
            raise registry_refusal(side, failure.error_code, failure.message)
        found = await registry.find(key if isinstance(key, int) else str(key), subject)
        if response.status == 404 or found is None:
            return None
        if len(self._sources) >= _KEPT_SCHEMAS:
            del self._sources[next(iter(self._sources))]
        self._sources[subject, key] = found.source
        return found.source
