"""Reads a topic from its start to its present end, without a group."""

from collections.abc import Callable, Collection
from datetime import datetime

from kraft.sdk.reading.options import ReadOptions
from kraft.sdk.reading.reader import TopicReader
from kraft.sdk.reading.records import ConsumerRecords
from kraft.sdk.typed_topic import TypedTopic

_BATCH_RECORDS = 10_000


def whole_topic_options() -> ReadOptions:
    """The keywords of a reader that sees every record and changes nothing, whatever the client's settings."""
    return ReadOptions(
        group=None, auto_offset_reset="earliest", deliver_delayed=False, max_poll_records=_BATCH_RECORDS
    )


async def read_whole[K, V](
    topic: TypedTopic[K, V],
    take: Callable[[ConsumerRecords[K, V]], object],
    since: datetime | int | None = None,
    partitions: Collection[int] | None = None,
) -> None:
    """Pass each batch to `take`; raises UnknownTopicError or UnreachableError."""
    options = whole_topic_options()
    options["until_end"] = True
    if partitions is not None:
        options["partitions"] = partitions
    async with TopicReader(topic.runtime, [topic.name], lambda _: topic, options) as reader:
        assert reader._until_end is not None
        if since is not None and reader.assignment:
            await reader.seek_time(since)
        batches = reader.batches()
        ends = reader._until_end.ends
        while (batch := await ends.while_advancing(lambda: anext(batches, None))) is not None:
            take(batch)


async def values_of[K, V](topic: TypedTopic[K, V]) -> list[V]:
    """All values, ordered by partition and offset."""
    found: dict[int, list[V]] = {}
    await read_whole(
        topic, lambda batch: found.setdefault(batch.topic_partition[1], []).extend(batch.values())
    )
    return [value for partition in sorted(found) for value in found[partition]]
