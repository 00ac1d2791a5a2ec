"""Looks up partitions of several topics, and waits until the brokers show a change of partitions."""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Final

from kafkawire.apis import ApiKey
from kafkawire.frequent.metadata_client import MetadataRequest, MetadataResponse
from kraft.admin.operations.requests import wait_until_visible
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey, fetch_topics, require_topics
from kraft.client.cluster import CachedTopic, Partition, describe_topics

CHANGES_AT_ONCE: Final = 1000


async def named_or_all_topics(target: Target, names: Sequence[str]) -> list[CachedTopic]:
    """The named topics, which must exist, or else all topics."""
    return await (require_topics(target, names) if names else fetch_topics(target))


def partitions_by_key(topics: Iterable[CachedTopic]) -> dict[PartitionKey, Partition]:
    """All partitions of the topics."""
    return {(topic.name, partition.index): partition for topic in topics for partition in topic.partitions}


def indexes_by_topic(keys: Iterable[PartitionKey]) -> dict[str, list[int]]:
    """Group partitions as requests list them."""
    grouped: dict[str, list[int]] = {}
    for topic, index in keys:
        grouped.setdefault(topic, []).append(index)
    return grouped


def decision_batches[T](changes: Sequence[T]) -> Iterator[Sequence[T]]:
    """Split changes of partitions or ACLs into requests. A controller limits the records of one decision."""
    for first in range(0, len(changes), CHANGES_AT_ONCE):
        yield changes[first : first + CHANGES_AT_ONCE]


async def wait_for_partitions(
    target: Target, keys: Collection[PartitionKey], shows: Callable[[PartitionKey, Partition], bool]
) -> None:
    """Wait, within the timeout, until each broker `shows` the change of each partition that still exists."""

    def is_shown(response: MetadataResponse) -> bool:
        current = partitions_by_key(describe_topics(response))
        return all(shows(key, current[key]) for key in keys if key in current)

    request = MetadataRequest(tuple(indexes_by_topic(keys)))
    await wait_until_visible(target, ApiKey.METADATA, request, MetadataResponse, is_shown)
