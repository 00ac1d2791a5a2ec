"""Tells the replicas that a reassignment is still copying from the replicas that have fallen behind."""

from collections.abc import Iterable
from typing import Final, NamedTuple

from kafkawire.apis import ApiKey
from kafkawire.protocol.topics.list_partition_reassignments import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)
from kraft.client.admin import Admin
from kraft.client.cluster import CachedTopic, describe_topics

MOST_CHECKED_AGAIN: Final = 1000
"""If more replicas are behind without a move, the end of some moves is not the cause."""


class Replica(NamedTuple):
    """One broker's copy of a partition."""

    topic: str
    partition: int
    broker: int


async def arriving_replicas(admin: Admin, topics: Iterable[CachedTopic]) -> frozenset[Replica]:
    """The replicas that `topics` show outside the ISR, and that a move adds, or has added since."""
    added = await _added_by_moves(admin)
    unexplained = _out_of_sync(topics) - added
    if not 0 < len(unexplained) <= MOST_CHECKED_AGAIN:
        return added
    # A short move may have ended between the list of the topics and the list of the moves.
    listed_again = await admin.cluster.metadata(sorted({replica.topic for replica in unexplained}))
    still_behind = _out_of_sync(describe_topics(listed_again))
    return added | (unexplained - still_behind)


async def _added_by_moves(admin: Admin) -> frozenset[Replica]:
    """Empty if the moves cannot be listed, so that each replica outside the ISR counts as behind."""
    request = ListPartitionReassignmentsRequest(int(admin.timeout * 1000))
    response = await admin.cluster.call_any(ApiKey.LIST_PARTITION_REASSIGNMENTS, request)
    assert isinstance(response, ListPartitionReassignmentsResponse)
    return frozenset(
        Replica(topic.name, partition.partition_index, broker)
        for topic in response.topics
        for partition in topic.partitions
        for broker in partition.adding_replicas
    )


def _out_of_sync(topics: Iterable[CachedTopic]) -> frozenset[Replica]:
    return frozenset(
        Replica(topic.name, partition.index, broker)
        for topic in topics
        for partition in topic.partitions
        if partition.isr != partition.replicas
        for broker in partition.replicas
        if broker not in partition.isr
    )
