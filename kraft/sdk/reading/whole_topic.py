"""Reads a topic from its start to its present end, without a group."""

from collections.abc import Callable, Collection
from datetime import datetime

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.sdk.reading.options import ReadOptions
from kraft.sdk.reading.reader import TopicReader
from kraft.sdk.reading.records import ConsumerRecords
from kraft.sdk.typed_topic import TypedTopic

_BATCH_RECORDS = 10_000


def whole_topic_options(*, stable_only: bool = False) -> ReadOptions:
    """The keywords of a reader that sees every record and changes nothing, whatever the client's settings."""
    return ReadOptions(
        group=None,
        auto_offset_reset="earliest",
        deliver_delayed=False,
        max_poll_records=_BATCH_RECORDS,
        stable_only=stable_only,
    )


async def read_whole[K, V](
    topic: TypedTopic[K, V],
    take: Callable[[ConsumerRecords[K, V]], object],
    *,
    since: datetime | int | None = None,
    partitions: Collection[int] | None = None,
    stable_only: bool,
) -> None:
    """Pass each batch to `take`; raises UnknownTopicError, UnreachableError or OpenTransactionError.

    `since` only shortens the read: older records may follow the first record of that time.
    """
    options = whole_topic_options(stable_only=stable_only)
    options["until_end"] = True
    if partitions is not None:
        options["partitions"] = partitions
    async with TopicReader(topic.runtime, [topic.name], lambda _: topic, options) as reader:
        assert reader._until_end is not None
        ends = reader._until_end.ends
        await ends.wait_until_stable()  # first, because a search by time ends at an open transaction
        if since is not None and reader.assignment:
            await reader.seek_time(since)
        batches = reader.batches()
        first_offsets: dict[TopicPartition, int] = {}
        while (batch := await ends.while_advancing(lambda: anext(batches, None))) is not None:
            first_offsets.setdefault(batch.topic_partition, batch._records.offset(0))
            take(batch)
        # A jump before the first record leaves no hole: the result is that of a slightly later read.
        for partition, offset in reader._fetcher.jumped_from.items():
            if first_offsets.get(partition, offset) < offset < ends.offsets.get(partition, 0):
                raise KafkaError(
                    ErrorCode.OFFSET_OUT_OF_RANGE,
                    f"{topic.name}-{partition.partition} has lost records during the read, at offset "
                    f"{offset}. Read the topic again.",
                )


async def values_of[K, V](topic: TypedTopic[K, V], *, stable_only: bool) -> list[V]:
    """All values, ordered by partition and offset."""
    found: dict[int, list[V]] = {}
    await read_whole(
        topic,
        lambda batch: found.setdefault(batch.topic_partition.partition, []).extend(batch.values()),
        stable_only=stable_only,
    )
    return [value for partition in sorted(found) for value in found[partition]]
