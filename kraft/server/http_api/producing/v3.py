"""Version 3: a stream of records, each with its own types and headers, and a result for each record.

The records that have arrived together are a round. A round's results leave before more bytes are read.
"""

import asyncio
from datetime import UTC, datetime, timedelta
from typing import Annotated, Final, Literal

import msgspec
from aiohttp import web
from msgspec import Meta
from msgspec.structs import astuple

from kraft.client.cluster import CachedTopic
from kraft.client.producing.batches import Delivery
from kraft.process.http_requests import refuse_compressed
from kraft.server.http_api.call import HEADERS, JSON, RestCall, parsed
from kraft.server.http_api.clients import check_partition
from kraft.server.http_api.errors import FAILURES, RestError, RestFailure, failure_of
from kraft.server.http_api.producing.json_stream import ObjectSplitter
from kraft.server.http_api.producing.schemas import (
    SCHEMA_TYPES,
    ChosenSchema,
    NameStrategy,
    SchemaChoice,
    SchemaNumber,
    SchemaWriters,
)
from kraft.server.http_api.producing.sending import NULL, OutgoingRecord, plain_bytes, send
from kraft.server.http_api.shown import RestHeader
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import Pace

SILENT_SECONDS: Final = 60.0
ROUND_BYTES: Final = 64 * 1024
ROUND_RECORDS: Final = 1000
_STEP_BYTES: Final = 2048
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)
_END_MS: Final = (datetime.max.replace(tzinfo=UTC) - _EPOCH) // _MILLISECOND


class DataV3(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A key or a value. Without a type and a schema, the subject's latest version encodes the data."""

    type: Literal["BINARY", "STRING", "JSON", "AVRO", "PROTOBUF", "JSONSCHEMA"] | None = None
    schema: Annotated[str | None, Meta(description="A text to register. Needs a type.")] = None
    schema_id: SchemaNumber | None = None
    schema_version: SchemaNumber | None = None
    subject: Annotated[str | None, Meta(description="By default TOPIC-key or TOPIC-value.")] = None
    subject_name_strategy: NameStrategy | None = None
    data: msgspec.Raw = msgspec.field(default_factory=NULL.copy)


class RecordV3(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A record."""

    partition_id: Annotated[
        int | None, Meta(description="By default, the key determines the partition, as in the Java client.")
    ] = None
    headers: Annotated[list[RestHeader], Meta(max_length=1000)] | None = None
    key: DataV3 | None = None
    value: DataV3 | None = None
    timestamp: Annotated[datetime, Meta(tz=True)] | None = None


class StoredV3(msgspec.Struct, frozen=True, omit_defaults=True):
    """The encoding of a stored key or value, and its size in bytes."""

    type: str
    size: int
    subject: str | None = None
    schema_id: int | None = None
    schema_version: int | None = None


class ProducedV3(msgspec.Struct, omit_defaults=True):
    """A stored record. Its error_code is 200."""

    error_code: int
    cluster_id: str
    topic_name: str
    partition_id: int
    offset: int
    timestamp: datetime
    key: StoredV3 | None = None
    value: StoredV3 | None = None


async def produce_v3(writers: SchemaWriters, call: RestCall, stopping: asyncio.Event) -> web.StreamResponse:
    """Serve one record, or a stream of records."""
    refuse_compressed(call.request)
    if not call.request.body_exists:
        raise RestError(422, "The request has no record.")
    await call.client.topic(call.path["topic"], may_create=True)
    return await _Stream(writers, call).serve(stopping)


class _Stream:
    def __init__(self, writers: SchemaWriters, call: RestCall) -> None:
        self._writers = writers
        self._call = call
        self._splitter = ObjectSplitter(call.max_bytes)
        self._pace = Pace(call.context.clock.monotonic, WorkClass.RESPONSES)
        self._response = web.StreamResponse(headers=HEADERS | {"Content-Type": JSON})
        self._round: list[tuple[ProducedV3, Delivery] | RestFailure] = []
        self._schemas: dict[tuple[str, SchemaChoice], ChosenSchema] = {}

    async def serve(self, stopping: asyncio.Event) -> web.StreamResponse:
        call = self._call
        pending = self._splitter.pending
        await self._response.prepare(call.request)
        try:
            while True:
                call.memory.check(call.principal)
                with call.memory.holding(call.principal, len(pending) + ROUND_BYTES):
                    if not (data := await self._read()):
                        break
                    if stopping.is_set():
                        raise RestError(
                            503, "The broker is shutting down. Send the remaining records to another broker."
                        )
                    await self._take(data)
                    await self._end_round()
            if pending:
                self._round.append(RestFailure(400, "The body ends within a record."))
        except FAILURES as error:
            self._round.append(failure_of(error))
        await self._end_round()
        return self._response

    async def _read(self) -> bytes:
        try:
            async with asyncio.timeout(SILENT_SECONDS):
                return await self._call.request.content.read(ROUND_BYTES)
        except TimeoutError:
            raise RestError(408, f"The stream was silent for {SILENT_SECONDS:g} s.") from None
        except web.RequestPayloadError:
            raise RestError(400, "The body did not arrive intact.") from None

    async def _take(self, data: bytes) -> None:
        self._call.check_login()
        topic = await self._call.client.topic(self._call.path["topic"])
        for start in range(0, len(data), _STEP_BYTES):
            for document in self._splitter.feed(data[start : start + _STEP_BYTES]):
                try:
                    self._round.append(await self._send(topic, parsed(document, RecordV3, 400)))
                except FAILURES as error:
                    self._round.append(failure_of(error))
                if len(self._round) >= ROUND_RECORDS:
                    await self._end_round()
                await self._pace.pause()
            await self._pace.pause()

    async def _send(self, topic: CachedTopic, record: RecordV3) -> tuple[ProducedV3, Delivery]:
        context = self._call.context
        given = record.timestamp
        check_partition(topic, record.partition_id or 0)
        time_ms = context.clock.wall_ms() if given is None else (given - _EPOCH) // _MILLISECOND
        if not 0 <= time_ms <= _END_MS:
            raise RestError(400, "The timestamp must be in the years 1970 to 9999.")
        key, of_key = await self._encoded("key", record.key)
        value, of_value = await self._encoded("value", record.value)
        headers = [(header.name, header.value) for header in record.headers or ()]
        outgoing = OutgoingRecord(record.partition_id, key, value, time_ms, headers)
        partition, delivery = await send(self._call, topic, outgoing)
        time = _EPOCH + time_ms * _MILLISECOND
        return ProducedV3(
            error_code=200,
            cluster_id=context.cluster_id,
            topic_name=topic.name,
            partition_id=partition,
            offset=-1,
            timestamp=time,
            key=of_key,
            value=of_value,
        ), delivery

    async def _encoded(self, side: str, given: DataV3 | None) -> tuple[bytes | None, StoredV3 | None]:
        if given is None or given.data == NULL:
            return None, None
        choice = SchemaChoice(*astuple(given)[:-1])
        if given.type is None or given.type in SCHEMA_TYPES:
            if (schema := self._schemas.get((side, choice))) is None:
                schema = await self._writers.find(self._call, side, choice)
                self._schemas[side, choice] = schema
            (data,) = await self._writers.write(self._call, side, schema, [given.data])
            return data, StoredV3(
                schema.kind, len(data or b""), schema.subject, schema.schema_id, schema.version
            )
        if choice != SchemaChoice(given.type):
            raise RestError(400, f"A {side} of type {given.type} takes no schema or subject.")
        try:
            data = plain_bytes(given.type, given.data, is_key=side == "key")
        except ValueError as error:
            raise RestError(400, f"The {side} is not valid {given.type} data: {error}") from None
        return data, StoredV3(given.type, len(data or b""))

    async def _end_round(self) -> None:
        sent = self._round
        self._round = []
        self._schemas = {}
        results = [
            outcome if isinstance(outcome, RestFailure) else await _result(*outcome) for outcome in sent
        ]
        self._call.held.close()  # the bytes that schemas have made
        if results:
            lines = b"".join(msgspec.json.encode(result) + b"\r\n" for result in results)
            await self._call.write(self._response, lines)


async def _result(produced: ProducedV3, delivery: Delivery) -> ProducedV3 | RestFailure:
    try:
        produced.offset = await delivery
    except FAILURES as error:
        return failure_of(error.with_traceback(None))  # the records of a batch share the error
    return produced
