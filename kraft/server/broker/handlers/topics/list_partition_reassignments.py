"""ListPartitionReassignments (key 46): reassignments in this broker's metadata. Version 0 (KIP-455).

A null list means all topics. Unknown partitions and partitions without a reassignment are omitted.
"""

from collections.abc import Iterator, Sequence

from kafkawire.protocol.topics.list_partition_reassignments import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import AdminContext
from kraft.server.broker.network.dispatch import Request
from metadata.image import MetadataImage, TopicImage
from metadata.topic_index import Trait

_Topic = ListPartitionReassignmentsResponse.OngoingTopicReassignment


class ListPartitionReassignmentsHandler:
    """Handles ListPartitionReassignments requests."""

    def __init__(self, context: AdminContext) -> None:
        self._context = context

    def __call__(
        self, request: Request, message: ListPartitionReassignmentsRequest
    ) -> Steps[ListPartitionReassignmentsResponse]:
        image = self._context.metadata.image
        topics = []
        for topic, indexes in _asked(image, message.topics):
            if topic is not None:
                topics.append((yield from self._topic(topic, indexes)))
            yield
        return ListPartitionReassignmentsResponse(
            error_code=0,
            error_message=None,
            topics=[topic for topic in topics if topic.partitions],
        )

    def _topic(self, topic: TopicImage, indexes: Sequence[int]) -> Steps[_Topic]:
        moving = []
        for index in indexes:
            yield
            partition = topic.partition(index)
            if partition is not None and (partition.adding or partition.removing):
                moving.append(
                    _Topic.OngoingPartitionReassignment(
                        partition_index=index,
                        replicas=list(partition.replicas),
                        adding_replicas=list(partition.adding),
                        removing_replicas=list(partition.removing),
                    )
                )
        return _Topic(name=topic.name, partitions=moving)


def _asked(
    image: MetadataImage,
    topics: list[ListPartitionReassignmentsRequest.ListPartitionReassignmentsTopics] | None,
) -> Iterator[tuple[TopicImage | None, Sequence[int]]]:
    if topics is None:
        return image.topics.under(Trait.REASSIGNING)
    return ((image.topics.get(topic.name), topic.partition_indexes) for topic in topics)
