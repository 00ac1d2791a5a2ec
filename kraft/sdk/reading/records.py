"""Records as a reader hands them out. Keys and values are deserialized on access."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from copy import deepcopy
from itertools import chain, repeat
from typing import TYPE_CHECKING, Any, cast, overload

import msgspec
from msgspec import UNSET, UnsetType

from kafkawire.batches.columns import Columns
from kafkawire.errors import KafkaError
from kafkawire.task_errors import dead_letter_error
from kraft.client.consuming.lazy_records import LazyRecords
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.sdk.arrow.decimals import DECIMAL_SCALE
from kraft.sdk.arrow.extra import frame_builder
from kraft.sdk.errors import DeserializationError, UsageError
from kraft.sdk.reading.decoded import DecodedTopic
from kraft.sdk.serializers import BYTES
from kraft.sdk.typed_topic import TypedTopic

if TYPE_CHECKING:
    import pyarrow

_SHOWN = 200
"""Characters of a key or value that a notebook shows."""


class ConsumerRecord[K, V](msgspec.Struct, eq=False):
    """A record that was read. `timestamp` is milliseconds since 1970; `headers` are (name, bytes) pairs.

    `raw_key` and `raw_value` are the stored bytes. A record can be pickled, as for a process pool, if its key
    and value can. `kraft.testing.record` makes a record for a unit test.
    """

    _source: TypedTopic[K, V] | DecodedTopic[K, V]
    topic_partition: TopicPartition
    offset: int
    timestamp: int
    raw_key: bytes | None
    raw_value: bytes | None
    headers: Sequence[tuple[str, bytes | None]]
    _value: V | UnsetType = UNSET

    def __repr__(self) -> str:
        return f"<Record {self.topic}-{self.partition} at offset {self.offset}>"

    def _repr_pretty_(self, printer: Any, _: bool) -> None:
        """Show key and value in a notebook. `repr` omits both, because logs and errors use `repr`."""
        shown = []
        for part in ("key", "value"):
            try:
                text = f"{part}={getattr(self, part)!r}"
            except DeserializationError:
                text = f"raw_{part}={getattr(self, f'raw_{part}')!r}"
            shown.append(text if len(text) <= _SHOWN else f"{text[:_SHOWN]}…")
        printer.text(f"{repr(self)[:-1]}: {', '.join(shown)}>")

    def __reduce__(self) -> tuple[Any, ...]:
        source: DecodedTopic[K, V] = DecodedTopic()
        source.add(self.offset, self)
        return ConsumerRecord, (source, *msgspec.structs.astuple(self)[1:7])

    def __deepcopy__(self, memo: dict[int, Any]) -> ConsumerRecord[K, V]:
        return ConsumerRecord(*deepcopy(self.__reduce__()[1], memo))

    @property
    def topic(self) -> str:
        """The name of the record's topic."""
        return self.topic_partition.topic

    @property
    def partition(self) -> int:
        """The number of the record's partition."""
        return self.topic_partition.partition

    @property
    def key(self) -> K | None:
        """The key, or None without a key; raises DeserializationError."""
        return self._source.decode_key(self.raw_key, self.partition, self.offset, self.headers)

    @property
    def value(self) -> V:
        """The value, deserialized on first use; raises DeserializationError."""
        if self._value is UNSET:
            self._value = self._source.decode_value(
                self.raw_value, self.topic_partition[1], self.offset, self.headers
            )
        return self._value

    def header(self, name: str) -> bytes | None:
        """The content of the last header with this name, or None."""
        return dict(self.headers).get(name)

    @property
    def dead_letter_error(self) -> str | None:
        """The error that has made this record a dead letter, of a queue or of a reader; otherwise None."""
        return dead_letter_error(self.headers)

    @property
    def delivery_count(self) -> int:
        """The number of the handler's attempt, from 1. A reader counts anew after a restart or rebalance."""
        return 1

    def reject(self, error: BaseException | str | None = None) -> None:  # noqa: ARG002
        """In a handler, fail the record without another attempt. Raises UsageError elsewhere.

        The dead letter gets `error`, which is by default the exception that is being handled.
        """
        raise UsageError(f"{self!r} is not in a handler. Call reject() on the record that handle() passes.")


class ConsumerRecords[K, V](Sequence[ConsumerRecord[K, V]]):
    """Consecutive records of `topic_partition`, whose log ended at `high_watermark` when they were fetched.

    `len` decodes nothing, and `values` makes no record objects. A batch can be pickled like a record.
    """

    def __init__(
        self,
        source: TypedTopic[K, V] | DecodedTopic[K, V],
        partition: TopicPartition,
        records: LazyRecords,
        high_watermark: int,
    ) -> None:
        self.topic_partition = partition
        self.high_watermark = high_watermark
        self._source = source
        self._records = records

    def __repr__(self) -> str:
        topic, partition = self.topic_partition
        return f"<Batch of {len(self)} records from {topic}-{partition}>"

    def __reduce__(self) -> tuple[Any, ...]:
        source: DecodedTopic[K, V] = DecodedTopic()
        source.keep_types(self._source)
        for record in self:
            source.add(record.offset, record)
        return ConsumerRecords, (source, self.topic_partition, self._records, self.high_watermark)

    def __len__(self) -> int:
        return len(self._records)

    def __iter__(self) -> Iterator[ConsumerRecord[K, V]]:
        return chain.from_iterable(map(self._rows, self._columns()))

    @overload
    def __getitem__(self, index: int) -> ConsumerRecord[K, V]: ...
    @overload
    def __getitem__(self, index: slice) -> Sequence[ConsumerRecord[K, V]]: ...
    def __getitem__(self, index: int | slice) -> ConsumerRecord[K, V] | Sequence[ConsumerRecord[K, V]]:
        if isinstance(index, slice):
            return list(self)[index]
        record = self._records[index]
        return ConsumerRecord(self._source, self.topic_partition, *record[:4], tuple(record.headers))

    @property
    def offset(self) -> int:
        """The offset of the first record."""
        return self._records.offset(0)

    def values(self) -> list[V]:
        """Deserialize all values; raises DeserializationError."""
        source = self._source
        values = list[V]()
        for columns in self._columns():
            if source.value_serializer is BYTES and all(columns.values):
                values += cast("list[V]", columns.values)
            else:
                partitions = repeat(self.topic_partition.partition)
                values += map(
                    source.decode_value,
                    columns.values,
                    partitions,
                    columns.offsets,
                    columns.headers,
                    strict=False,
                )
        return values

    def to_arrow(self, *, headers: bool = False, decimal_scale: int = DECIMAL_SCALE) -> pyarrow.Table:
        """The batch as a table with the columns of `Topic.to_arrow`. Needs the extra `arrow`."""
        frame = frame_builder(self._source, headers=headers, decimal_scale=decimal_scale)
        frame.add(self.topic_partition, self._records)
        return frame.table()

    def _columns(self) -> Iterator[Columns]:
        try:
            yield from self._records.columns()
        except KafkaError as error:
            topic, partition = self.topic_partition
            raise DeserializationError(
                f"Cannot decode {topic}-{partition}: {error.message}. Call seek() to skip the batch.",
                topic,
                partition,
            ) from error

    def _rows(self, columns: Columns) -> Iterator[ConsumerRecord[K, V]]:
        fields: list[Sequence[object]] = list(columns)
        if self._source.value_serializer is BYTES and all(columns.values):
            fields.append(columns.values)  # bytes need no deserializing
        return map(ConsumerRecord, repeat(self._source), repeat(self.topic_partition), *fields)


Record = ConsumerRecord
Batch = ConsumerRecords
