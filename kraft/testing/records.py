"""Makes records, tasks and batches for the unit tests of handlers, without a cluster."""

from collections.abc import Iterable
from datetime import datetime

from msgspec import ValidationError, structs

from kafkawire.records import BATCH_OVERHEAD, build_batch, read_header
from kraft.client.consuming.lazy_records import FetchedBatch, LazyRecords
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.sharing.priorities import priority_topic
from kraft.sdk.errors import SerializationError, UsageError
from kraft.sdk.outgoing import HeadersLike, checked_partition, encode_headers, epoch_ms
from kraft.sdk.queues.priority_topics import checked_priority
from kraft.sdk.queues.tasks import Task
from kraft.sdk.reading.decoded import DecodedTopic
from kraft.sdk.reading.records import Batch, Record
from kraft.sdk.serializers import serializer_for
from kraft.sdk.typed_topic import checked_name


def record[V, K](
    value: V,
    *,
    key: K | None = None,
    headers: HeadersLike | None = None,
    topic: str = "test-topic",
    partition: int = 0,
    offset: int = 0,
    timestamp: datetime | int = 0,
) -> Record[K, V]:
    """Make a record as a handler gets it: `charge(kraft.testing.record(Order("A-1", 1250), key="A-1"))`.

    `raw_key` and `raw_value` are the bytes that a topic of the key's and the value's own class would store.
    They are empty for a class that needs a serializer. A value that `send` would refuse is refused here too.
    """
    if not isinstance(offset, int) or offset < 0:
        raise UsageError(f"offset={offset!r} is wrong. Pass an int of at least 0.")
    source: DecodedTopic[K, V] = DecodedTopic()
    source.keys[offset] = key
    source.values[offset] = value
    place = TopicPartition(checked_name(topic), checked_partition(partition) or 0)
    pairs = tuple(encode_headers(headers or ()))
    return Record(
        source, place, offset, epoch_ms(timestamp), _stored("key", key), _stored("value", value), pairs
    )


def task[K, V](record: Record[K, V], *, delivery_count: int = 1, priority: int = 0) -> Task[K, V]:
    """Make a task as a queue's handler gets it: `kraft.testing.task(kraft.testing.record("cat.png"))`.

    The task's `outcome` shows a call of `accept`, `release` or `reject`.
    """
    if not isinstance(record, Record) or not isinstance(delivery_count, int) or delivery_count < 1:
        raise UsageError(
            "A task needs a record of kraft.testing.record(), and a delivery_count of at least 1."
        )
    made: Task[K, V] = Task(*structs.astuple(record)[:7])
    made.delivery_count = delivery_count
    made.topic_partition = TopicPartition(
        priority_topic(made.topic, checked_priority(priority)), made.partition
    )
    return made


def _stored(part: str, content: object) -> bytes | None:
    if content is None:
        return None
    try:
        serializer = serializer_for(type(content))
    except UsageError:
        return b""
    try:
        return serializer.encode(content)
    except (TypeError, ValueError, OverflowError, ValidationError) as error:
        raise SerializationError(f"Cannot serialize the {part}: {error}. Correct the {part}.") from error


def batch[K, V](records: Iterable[Record[K, V]]) -> Batch[K, V]:
    """Make a batch as `Reader.batches` gives it: `kraft.testing.batch(map(kraft.testing.record, orders))`.

    The batch has the first record's topic and partition. Offsets count up from the first record's offset.
    """
    listed = list(records)
    if not listed or not all(isinstance(record, Record) for record in listed):
        raise UsageError("A batch needs one record or more. Make the records with kraft.testing.record().")
    first = listed[0]
    source: DecodedTopic[K, V] = DecodedTopic()
    for offset, record in enumerate(listed, first.offset):
        source.add(offset, record)
    rows = [(record.timestamp, record.raw_key, record.raw_value, record.headers) for record in listed]
    data = build_batch(rows, base_offset=first.offset)
    fetched = FetchedBatch(read_header(data, 0), data[BATCH_OVERHEAD:], 0)
    return Batch(
        source, first.topic_partition, LazyRecords([fetched], range(len(listed))), first.offset + len(listed)
    )
