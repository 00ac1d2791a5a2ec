"""DescribeTopicPartitions (key 75): pages of topics, with eligible leader replicas. Version 0 (KIP-966).

Topics are sorted by name, and a cursor marks the next page. The lists of eligible leader replicas are never
null, because null crashes Java's admin client.
"""

import heapq
from bisect import bisect_left
from collections.abc import Iterable
from itertools import groupby

from kafkawire.authorized_operations import ON_TOPIC, bits
from kafkawire.errors import ErrorCode
from kafkawire.protocol.topics.describe_topic_partitions import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.topic_names import why_missing
from kraft.server.broker.network.dispatch import Request
from kraft.server.stepping.steps import collect, in_chunks
from metadata.image import MetadataImage, PartitionImage
from metadata.levels import ELR_VERSION, level_of
from metadata.records import NO_LEADER

_Topic = DescribeTopicPartitionsResponse.DescribeTopicPartitionsResponseTopic
_Partition = _Topic.DescribeTopicPartitionsResponsePartition

MAX_PARTITIONS = 2000


class DescribeTopicPartitionsHandler:
    """Handles DescribeTopicPartitions requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    def __call__(
        self, request: Request, message: DescribeTopicPartitionsRequest
    ) -> Steps[DescribeTopicPartitionsResponse]:
        image = self._context.metadata.image
        listener = request.connection.session.listener
        asked = (topic.name for topic in message.topics) if message.topics else image.topics.by_name
        names = yield from _sorted_distinct(asked)
        first_index = 0
        if message.cursor is not None:
            names = names[bisect_left(names, message.cursor.topic_name) :]
            at_cursor = names[:1] == [message.cursor.topic_name]
            if message.cursor.partition_index < 0 or (message.topics and not at_cursor):
                return (yield from self._refuse(message))
            if at_cursor:
                first_index = message.cursor.partition_index
        room = min(max(message.response_partition_limit, 1), MAX_PARTITIONS)
        topics = []
        cursor = None
        for name in names:
            if room <= 0:
                cursor = DescribeTopicPartitionsResponse.Cursor(topic_name=name, partition_index=0)
                break
            described, count, more = self._topic(image, listener, name, first_index, room)
            yield
            topics.append(described)
            room -= count
            if more is not None:
                cursor = DescribeTopicPartitionsResponse.Cursor(topic_name=name, partition_index=more)
                break
            first_index = 0
        return DescribeTopicPartitionsResponse(topics=topics, next_cursor=cursor)

    def _refuse(self, message: DescribeTopicPartitionsRequest) -> Steps[DescribeTopicPartitionsResponse]:
        """Reject a cursor that points outside the requested topics."""
        topics = yield from collect(
            self._failed(topic.name, ErrorCode.INVALID_REQUEST) for topic in message.topics
        )
        return DescribeTopicPartitionsResponse(topics=topics, next_cursor=None)

    def _failed(self, name: str, code: ErrorCode) -> _Topic:
        return _Topic(error_code=code, name=name, topic_id=None, is_internal=False, partitions=[])

    def _topic(
        self, image: MetadataImage, listener: str, name: str, first: int, room: int
    ) -> tuple[_Topic, int, int | None]:
        """Describe partitions from `first` on. Also returns their count and the next page's first index."""
        topic = image.topics.get(name)
        if topic is None:
            return self._failed(name, why_missing(name)), 0, None
        last = min(len(topic.partitions), first + room)
        partitions = [
            describe_partition(image, listener, index, topic.partitions[index])
            for index in range(first, last)
        ]
        described = _Topic(
            error_code=0,
            name=name,
            topic_id=topic.topic_id,
            is_internal=topic.internal,
            partitions=partitions,
            topic_authorized_operations=bits(ON_TOPIC),
        )
        return described, len(partitions), last if last < len(topic.partitions) else None


def describe_partition(
    image: MetadataImage, listener: str, index: int, partition: PartitionImage
) -> _Partition:
    """Describe a partition to a client of `listener`. A broker without that listener counts as offline."""
    offline = [
        broker_id
        for broker_id in partition.replicas
        if broker_id in partition.offline or not _serves(image, broker_id, listener)
    ]
    has_elr = level_of(image, ELR_VERSION) > 0
    return _Partition(
        error_code=0 if partition.has_leader else ErrorCode.LEADER_NOT_AVAILABLE,
        partition_index=index,
        leader_id=partition.leader if _serves(image, partition.leader, listener) else NO_LEADER,
        leader_epoch=partition.leader_epoch,
        replica_nodes=list(partition.replicas),
        isr_nodes=list(partition.isr),
        eligible_leader_replicas=list(partition.elr) if has_elr else [],
        last_known_elr=list(partition.last_known_elr) if has_elr else [],
        offline_replicas=offline,
    )


def _serves(image: MetadataImage, broker_id: int, listener: str) -> bool:
    broker = image.brokers.get(broker_id)
    return broker is not None and not broker.fenced and broker.endpoint(listener) is not None


def _sorted_distinct(names: Iterable[str]) -> Steps[list[str]]:
    runs: list[list[str]] = []
    yield from in_chunks(lambda some: runs.append(sorted(set(some))), names)
    return (yield from collect(name for name, _ in groupby(heapq.merge(*runs))))
