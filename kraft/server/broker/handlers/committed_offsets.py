"""Separates the offsets of OffsetCommit and TxnOffsetCommit requests by whether their partitions exist."""

from collections.abc import Callable, Iterable

from coordinator.group.commands import NewOffset
from kafkawire.errors import ErrorCode
from kafkawire.protocol.groups.offset_commit import OffsetCommitRequest
from kafkawire.protocol.transactions.txn_offset_commit import TxnOffsetCommitRequest
from kafkawire.steps import Steps
from kraft.server.broker.handlers.topic_names import find_topic, why_unknown
from metadata.image import TopicImage, TopicsImage


def existing_offsets(
    message: OffsetCommitRequest | TxnOffsetCommitRequest, known: TopicsImage, *, by_id: bool
) -> Steps[list[NewOffset]]:
    """The offsets of the partitions that exist."""
    offsets = []
    for topic in message.topics:
        found = find_topic(known, topic.name, topic.topic_id, by_id=by_id)
        for part in topic.partitions:
            if found is not None and found.partition(part.partition_index) is not None:
                offsets.append(
                    NewOffset(
                        found.name,
                        part.partition_index,
                        part.committed_offset,
                        part.committed_leader_epoch,
                        part.committed_metadata or "",
                    )
                )
            yield
        yield
    return offsets


def partition_error(topic: TopicImage | None, index: int, *, by_id: bool) -> ErrorCode | None:
    """The error code of a partition that `existing_offsets` omits; None for any other partition."""
    if topic is None:
        return why_unknown(by_id=by_id)
    return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if topic.partition(index) is None else None


def response_topics[T](
    message: OffsetCommitRequest | TxnOffsetCommitRequest,
    known: TopicsImage,
    codes: Iterable[ErrorCode],
    make_topic: Callable[..., T],
    make_partition: Callable[[int, ErrorCode], object],
    *,
    by_id: bool,
) -> Steps[list[T]]:
    """The topics of the response. `codes` are the results of `existing_offsets`, in the same order."""
    remaining = iter(codes)
    topics = []
    for topic in message.topics:
        found = find_topic(known, topic.name, topic.topic_id, by_id=by_id)
        partitions = []
        for part in topic.partitions:
            code = partition_error(found, part.partition_index, by_id=by_id) or next(remaining)
            partitions.append(make_partition(part.partition_index, code))
            yield
        topics.append(make_topic(name=topic.name, topic_id=topic.topic_id, partitions=partitions))
        yield
    return topics
