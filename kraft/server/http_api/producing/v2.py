"""Version 2: a list of records in one format. No record is sent unless all records can be encoded."""

import re
from collections.abc import Sequence
from typing import Annotated, Final

import msgspec
from aiohttp import web
from msgspec import Meta

from kafkawire.errors import KafkaError
from kraft.client.producing.batches import Delivery
from kraft.server.http_api.call import RestCall
from kraft.server.http_api.clients import check_partition
from kraft.server.http_api.errors import RestCode, RestError, failure_of
from kraft.server.http_api.producing.schemas import SCHEMA_TYPES, SchemaChoice, SchemaNumber, SchemaWriters
from kraft.server.http_api.producing.sending import NULL, OutgoingRecord, fixed_partition, plain_bytes, send
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import in_turns

RESPONSE_TYPE: Final = "application/vnd.kafka.v2+json"
KINDS: Final = {
    f"application/vnd.kafka.{kind.lower()}.v2+json": kind for kind in ("JSON", "BINARY", *SCHEMA_TYPES)
}
MAX_RECORDS: Final = 10_000
_WRONG_TYPE: Final = re.compile(r"Expected `[^`]+`, got `(?!null)")


class RecordV2(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A record. Key and value are base64 in the binary format, and JSON in all other formats."""

    key: msgspec.Raw = msgspec.field(default_factory=NULL.copy)
    value: msgspec.Raw = msgspec.field(default_factory=NULL.copy)
    partition: Annotated[
        int | None, Meta(description="By default, the key determines the partition, as in the Java client.")
    ] = None


class ProduceV2(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Records. A schema's text is registered under TOPIC-key or TOPIC-value."""

    records: Annotated[list[RecordV2], Meta(min_length=1, max_length=MAX_RECORDS)]
    key_schema: str | None = None
    key_schema_id: SchemaNumber | None = None
    value_schema: str | None = None
    value_schema_id: SchemaNumber | None = None


class OffsetV2(msgspec.Struct, frozen=True):
    """The position of one record, or its error."""

    partition: int | None
    offset: int | None
    error_code: int | None = None
    error: str | None = None


class ProducedV2(msgspec.Struct, frozen=True):
    """The results, in the order of the records."""

    offsets: list[OffsetV2]
    key_schema_id: int | None
    value_schema_id: int | None


async def produce_v2(writers: SchemaWriters, call: RestCall) -> web.StreamResponse:
    """Serve a request, with or without a partition in its path."""
    if (kind := KINDS.get(call.request.content_type)) is None:
        raise RestError(415, f"Set Content-Type to one of {', '.join(KINDS)}.")
    body = await _body(call)
    clock = call.context.clock
    topic = await call.client.topic(call.path["topic"], may_create=True)
    usual = int(call.path["partition"]) if "partition" in call.path else None
    partitions = [usual if record.partition is None else record.partition for record in body.records]
    for partition in filter(None, {usual, *partitions}):
        check_partition(topic, partition)
    key_schema = SchemaChoice(kind, schema=body.key_schema, schema_id=body.key_schema_id)
    value_schema = SchemaChoice(kind, schema=body.value_schema, schema_id=body.value_schema_id)
    key_id, keys = await _column(writers, call, "key", key_schema, [record.key for record in body.records])
    value_id, values = await _column(
        writers, call, "value", value_schema, [record.value for record in body.records]
    )
    now_ms = clock.wall_ms()
    partitions = [
        await fixed_partition(topic, *partition_and_key)
        async for partition_and_key in in_turns(
            zip(partitions, keys, strict=True), clock, WorkClass.RESPONSES
        )
    ]
    sent = {
        n: await send(call, topic, OutgoingRecord(partitions[n], keys[n], values[n], now_ms))
        async for n in in_turns(_sending_order(partitions), clock, WorkClass.RESPONSES)
    }
    offsets = [await _result(*sent[n]) async for n in in_turns(range(len(sent)), clock, WorkClass.RESPONSES)]
    status = 403 if any(offset.error_code == RestCode.DENIED for offset in offsets) else 200
    return await call.reply(ProducedV2(offsets, key_id, value_id), status, RESPONSE_TYPE)


def _sending_order(partitions: list[int | None]) -> Sequence[int]:
    """The records' indexes by partition. Each turn's records leave at once, and should share few batches.

    A record without a partition may go to any partition, so no other record may overtake it.
    """
    fixed = [partition for partition in partitions if partition is not None]
    indexes = range(len(partitions))
    return sorted(indexes, key=fixed.__getitem__) if len(fixed) == len(partitions) else indexes


async def _body(call: RestCall) -> ProduceV2:
    """As in Confluent's proxy, a value of the wrong JSON type is malformed, and a broken limit is invalid."""
    try:
        return await call.body(ProduceV2, takes_quoted_numbers=True)
    except RestError as error:
        if _WRONG_TYPE.search(str(error)):
            raise RestError(400, str(error)) from None
        raise


async def _column(
    writers: SchemaWriters, call: RestCall, side: str, choice: SchemaChoice, data: list[msgspec.Raw]
) -> tuple[int | None, list[bytes | None]]:
    """The schema id and the bytes of all keys, or of all values."""
    if choice.type in SCHEMA_TYPES:
        if choice.schema is not None or choice.schema_id is not None:
            schema = await writers.find(call, side, choice)
            return schema.schema_id, await writers.write(call, side, schema, data)
        if any(raw != NULL for raw in data):
            code = RestCode.NO_KEY_SCHEMA if side == "key" else RestCode.NO_VALUE_SCHEMA
            raise RestError(code, f"The records have {side}s. Add {side}_schema or {side}_schema_id.")
    column: list[bytes | None] = []
    async for raw in in_turns(data, call.context.clock, WorkClass.RESPONSES):
        try:
            column.append(plain_bytes(choice.type or "", raw, is_key=side == "key"))
        except ValueError as error:
            raise RestError(400, f"The {side} of record {len(column)} is invalid: {error}") from None
    return None, column


async def _result(partition: int, delivery: Delivery) -> OffsetV2:
    try:
        return OffsetV2(partition, await delivery)
    except KafkaError as error:
        failure = failure_of(error.with_traceback(None))  # the records of a batch share the error
        is_named = failure.error_code in (RestCode.DENIED, RestCode.RETRIABLE)
        return OffsetV2(None, None, failure.error_code if is_named else RestCode.KAFKA_ERROR, failure.message)
