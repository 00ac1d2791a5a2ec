"""Collects fetched records, and builds one Arrow table of them."""

from collections.abc import Callable, Iterable
from itertools import repeat
from typing import Any, NamedTuple

import pyarrow as pa

from kafkawire.batches.columns import RecordHeaders
from kafkawire.errors import KafkaError
from kraft.client.consuming.lazy_records import LazyRecords
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.sdk.arrow.column_types import ColumnType, UnfitDecimalError, column_type
from kraft.sdk.arrow.own_avro import own_avro_array
from kraft.sdk.arrow.parsing import parsed_array
from kraft.sdk.arrow.raw_columns import RawColumns, Span, decoded_columns, raw_columns, spans_since
from kraft.sdk.arrow.untyped import UNFIT, NamedArrays, inferred_columns, joined, without_empty_structs
from kraft.sdk.errors import DeserializationError
from kraft.sdk.reading.decoded import DecodedTopic, declared_types
from kraft.sdk.typed_topic import TypedTopic

type RecordSource[K, V] = TypedTopic[K, V] | DecodedTopic[K, V]

_CHUNK_BYTES = 2 << 20
_CHUNK_RECORDS = 20_000
"""A partition's records are converted when they reach either limit. The event loop waits meanwhile."""

_HEADERS = pa.list_(pa.struct([("name", pa.string()), ("value", pa.binary())]))
_TIMESTAMP = pa.timestamp("ms", "UTC")


class _Chunk(NamedTuple):
    """Consecutive rows: the columns of the values, and the records' other columns."""

    rows: int
    values: NamedArrays
    others: NamedArrays


class _Waiting:
    """The batches of one partition that are not converted yet."""

    def __init__(self) -> None:
        self.spans: list[Span] = []
        self.records = 0
        self.size = 0


class FrameBuilder:
    """Takes each partition's records in their order. The methods raise DeserializationError."""

    def __init__(self, source: RecordSource[Any, Any], *, headers: bool, decimal_scale: int) -> None:
        self._source = source
        self._has_headers = headers
        self.since_ms: int | None = None
        """Records with an earlier timestamp are left out, and are not decoded."""
        key_type, value_type = declared_types(source)
        self._key = column_type(key_type, decimal_scale)
        self._value = column_type(value_type, decimal_scale)
        self._waiting: dict[TopicPartition, _Waiting] = {}
        self._chunks: dict[TopicPartition, list[_Chunk]] = {}

    def add(self, partition: TopicPartition, records: LazyRecords) -> None:
        """Add the records that follow the partition's earlier records."""
        for batch, wanted in records.spans():
            if (waiting := self._waiting.get(partition)) is None:
                waiting = _Waiting()
                self._waiting[partition] = waiting
            if waiting.spans and waiting.spans[-1][0] is batch:  # a poll has split the batch
                waiting.spans[-1] = batch, range(waiting.spans[-1][1].start, wanted.stop)
            elif wanted:
                waiting.spans.append((batch, wanted))
                waiting.size += len(batch.payload)
            waiting.records += len(wanted)
            if waiting.size >= _CHUNK_BYTES or waiting.records >= _CHUNK_RECORDS:
                self._convert(partition)

    def table(self) -> pa.Table:
        """All rows, ordered by partition. Without rows, the table has the columns that the types name."""
        for partition in list(self._waiting):
            self._convert(partition)
        chunks = [chunk for partition in sorted(self._chunks) for chunk in self._chunks[partition]]
        chunks = chunks or [self._chunk(TopicPartition("", 0), [])]
        columns = {
            name: joined(
                [chunk.values[name] if name in chunk.values else pa.nulls(chunk.rows) for chunk in chunks]
            )
            for name in dict.fromkeys(name for chunk in chunks for name in chunk.values)
        }
        for name in chunks[0].others:
            free = name
            while free in columns:
                free = f"_{free}"
            columns[free] = joined([chunk.others[name] for chunk in chunks])
        return pa.table({name: without_empty_structs(column) for name, column in columns.items()})

    def _convert(self, partition: TopicPartition) -> None:
        if not (spans := self._waiting.pop(partition).spans):
            return
        where = f"{partition.topic}-{partition.partition}"
        try:
            if self.since_ms is None or (spans := spans_since(spans, self.since_ms)):
                self._chunks.setdefault(partition, []).append(self._chunk(partition, spans))
        except DeserializationError:
            raise
        except KafkaError as error:
            raise DeserializationError(f"Cannot decode {where}: {error.message}.", *partition) from error
        except (pa.ArrowException, OverflowError) as error:
            raise DeserializationError(
                f"A value of {where} does not fit its Arrow column: {error}. Read the topic with "
                "value=kraft.JSON, or as records.",
                *partition,
            ) from error

    def _chunk(self, partition: TopicPartition, spans: list[Span]) -> _Chunk:
        raw = raw_columns(spans)
        others = {
            "_key": self._keys(raw, partition, spans),
            "_partition": pa.repeat(pa.scalar(partition.partition, pa.int32()), len(raw.offsets)),
            "_offset": raw.offsets,
            "_timestamp": raw.timestamps.view(_TIMESTAMP),
        }
        if self._has_headers:
            pairs = [list(headers) for columns in decoded_columns(spans) for headers in columns.headers]
            others["_headers"] = pa.array(pairs, _HEADERS)
        return _Chunk(len(raw.offsets), self._values(raw, partition, spans), others)

    def _id_headers(self, spans: list[Span]) -> Iterable[RecordHeaders]:
        """Each record's headers, if a serializer may find its schema there."""
        if self._source.key_serializer._reads_id_header or self._source.value_serializer._reads_id_header:
            return (headers for columns in decoded_columns(spans) for headers in columns.headers)
        return repeat(())

    def _keys(self, raw: RawColumns, partition: TopicPartition, spans: list[Span]) -> pa.Array:
        if raw.keys.null_count == len(raw.keys):
            return pa.nulls(len(raw.keys), None if self._key is None else self._key.arrow)
        if (keys := parsed_array(self._source.key_serializer, self._key, raw.keys)) is not None:
            return keys
        decoded = _decoded(self._source.decode_key, raw.keys, partition, raw, self._id_headers(spans))
        if self._key is None:
            return inferred_columns([{"key": key} for key in decoded])["key"]
        return _typed("key", self._key, decoded, partition, raw)

    def _values(self, raw: RawColumns, partition: TopicPartition, spans: list[Span]) -> NamedArrays:
        serializer = self._source.value_serializer
        values = None
        if serializer.nullable or not raw.values.null_count:
            values = parsed_array(serializer, self._value, raw.values)
        if values is None and not raw.may_have_headers:  # a header may name another schema
            values = own_avro_array(serializer, self._value, raw.values)
        if values is None:
            decoded = _decoded(self._source.decode_value, raw.values, partition, raw, self._id_headers(spans))
            if self._value is None:
                return inferred_columns(list(decoded))
            values = _typed("value", self._value, decoded, partition, raw)
        if not pa.types.is_struct(values.type):
            return {"value": values}
        return {field.name: part for field, part in zip(values.type, values.flatten(), strict=True)}


def _decoded(
    decode: Callable[[bytes | None, int, int, RecordHeaders], object],
    stored: pa.Array,
    partition: TopicPartition,
    raw: RawColumns,
    headers: Iterable[RecordHeaders],
) -> Iterable[object]:
    return map(decode, stored.to_pylist(), repeat(partition.partition), raw.offsets.to_pylist(), headers)


def _typed(
    part: str, column: ColumnType, values: Iterable[object], partition: TopicPartition, raw: RawColumns
) -> pa.Array:
    items: list[object] = []
    try:
        items.extend(map(column.item, values))  # keeps the items before a failure
    except UnfitDecimalError as error:
        offset = raw.offsets[len(items)].as_py()
        raise DeserializationError(
            f"The {part} at offset {offset} of {partition.topic}-{partition.partition} has the decimal "
            f"{error}, which does not fit its Arrow column. Choose the digits after the point with "
            "decimal_scale=, or read the topic as records.",
            *partition,
            offset,
        ) from None
    try:
        return pa.array(items, column.arrow)
    except UNFIT:
        for item, offset in zip(items, raw.offsets.to_pylist(), strict=True):
            try:
                pa.array([item], column.arrow)
            except UNFIT as error:
                raise DeserializationError(
                    f"The {part} at offset {offset} of {partition.topic}-{partition.partition} does not fit "
                    f"its Arrow column: {error}. Read the topic with {part}=kraft.JSON, or as records.",
                    *partition,
                    offset,
                ) from error
        raise
