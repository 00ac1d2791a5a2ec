"""Reads the sizes of topics on the disks and in the bucket, and the configs that qualify the sizes."""

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.protocol.topics.describe_log_dirs import DescribeLogDirsRequest, DescribeLogDirsResponse
from kraft.admin.operations.backups.status import visible_status
from kraft.admin.operations.configs.reading import RESOURCES_PER_REQUEST, topic_values
from kraft.admin.operations.errors import OperationError, refusal
from kraft.admin.operations.requests import BrokerResponses, ask_brokers
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey
from kraft.client.cluster import CachedTopic

_POLICY: Final = "cleanup.policy"
_TIERED: Final = "remote.storage.enable"
_NamedTopic = DescribeLogDirsRequest.DescribableLogDirTopic


class TopicStorage(msgspec.Struct, frozen=True):
    """The way in which one incarnation of a topic is stored. `cleanup_policy` is None if it is unknown."""

    topic_id: bytes = b""
    cleanup_policy: str | None = None
    is_tiered: bool = False


class ReplicaSizes(msgspec.Struct, frozen=True):
    """Bytes by partition and broker."""

    sizes: dict[PartitionKey, dict[int, int]]
    gaps: tuple[str, ...]


async def ask_log_dirs(
    target: Target, topics: Iterable[CachedTopic] | None = None
) -> BrokerResponses[DescribeLogDirsResponse]:
    """Each broker's directories, with the replicas of `topics` or of all topics. A refusal is a failure."""
    named = None if topics is None else _by_broker(topics, target.cluster.brokers)
    requests = {
        broker: DescribeLogDirsRequest(topics=None if named is None else named[broker])
        for broker in target.cluster.brokers
    }
    asked = await ask_brokers(target, ApiKey.DESCRIBE_LOG_DIRS, requests, DescribeLogDirsResponse)
    for broker_id, response in list(asked.responses.items()):
        if response.error_code:
            del asked.responses[broker_id]
            asked.failures[broker_id] = refusal(
                response.error_code, "the sizes of logs are not available", needs="DESCRIBE"
            )
    return asked


def _by_broker(topics: Iterable[CachedTopic], brokers: Collection[int]) -> dict[int, list[_NamedTopic]]:
    """The partitions that each broker holds. Any broker may hold a partition whose replicas are hidden."""
    named: dict[int, list[_NamedTopic]] = {broker: [] for broker in brokers}
    for topic in topics:
        held: dict[int, list[int]] = {}
        for partition in topic.partitions:
            for broker in partition.replicas or brokers:
                held.setdefault(broker, []).append(partition.index)
        for broker in held.keys() & named.keys():
            named[broker].append(_NamedTopic(topic=topic.name, partitions=held[broker]))
    return named


async def replica_sizes(target: Target, topics: Iterable[CachedTopic] | None = None) -> ReplicaSizes:
    """The sizes of the replicas of `topics`, or of all topics."""
    asked = await ask_log_dirs(target, topics)
    sizes: dict[PartitionKey, dict[int, int]] = {}
    for broker_id, response in asked.responses.items():
        for topic in (topic for directory in response.results for topic in directory.topics):
            for partition in topic.partitions:
                if not partition.is_future_key:
                    sizes.setdefault((topic.name, partition.partition_index), {})[broker_id] = (
                        partition.partition_size
                    )
    return ReplicaSizes(sizes, asked.gaps)


async def bucket_sizes(target: Target, on_disks: ReplicaSizes) -> dict[str, int]:
    """The bytes in the bucket by topic, from a broker that has told its sizes. Empty if they are unknown."""
    if not on_disks.sizes:
        return {}
    try:
        status = await visible_status(target, min(map(min, on_disks.sizes.values())), is_glance=True)
    except OperationError:
        return {}
    return {topic.name: topic.size for topic in status.topics if status.url or topic.needs_origin}


async def topic_storage(
    target: Target, topics: Sequence[CachedTopic], known: Mapping[str, TopicStorage]
) -> dict[str, TopicStorage]:
    """The storage by topic. Only topics that are not `known` are asked for; a failure leaves them out."""
    kept = {
        topic.name: known[topic.name]
        for topic in topics
        if topic.name in known and known[topic.name].topic_id == topic.topic_id
    }
    missing = [topic for topic in topics if topic.name not in kept]
    for first in range(0, len(missing), RESOURCES_PER_REQUEST):
        part = missing[first : first + RESOURCES_PER_REQUEST]
        try:
            async with asyncio.timeout(target.broker_timeout):
                described = await topic_values(target, [topic.name for topic in part], (_POLICY, _TIERED))
        except OperationError, TimeoutError:
            break
        configs = {resource.name: resource.values() for resource in described.resources}
        for topic in part:
            values = configs.get(topic.name, {})
            kept[topic.name] = TopicStorage(
                topic.topic_id, values.get(_POLICY), values.get(_TIERED) == "true"
            )
    return kept
