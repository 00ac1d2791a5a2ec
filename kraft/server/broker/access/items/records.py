"""Checks the topics of requests about offsets in logs."""

from operator import attrgetter

from msgspec.structs import replace

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest, DeleteRecordsResponse
from kafkawire.protocol.records.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from kafkawire.protocol.records.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
)
from kraft.server.broker.access.screening import Denial, Screening, partition_indexes, refuse_partitions

_SHOWN_PARTITIONS = 10


async def list_offsets(call: Screening, message: ListOffsetsRequest) -> ListOffsetsResponse:
    """Need DESCRIBE on each topic."""
    allowed, refused = await call.split(
        message.topics, lambda topic: call.check_topic(AclOperation.DESCRIBE, topic.name)
    )
    response: ListOffsetsResponse = await call.handle(replace(message, topics=allowed))
    make = ListOffsetsResponse.ListOffsetsTopicResponse
    response.topics += await call.finish(
        refuse_partitions(
            refused,
            partition_indexes,
            lambda index, denial: make.ListOffsetsPartitionResponse(index, denial.code),
            lambda topic, partitions: make(topic.name, partitions),
        )
    )
    return response


async def offset_for_leader_epoch(
    call: Screening, message: OffsetForLeaderEpochRequest
) -> OffsetForLeaderEpochResponse:
    """Need CLUSTER_ACTION on the cluster, or else DESCRIBE on each topic."""
    as_broker = (AclOperation.CLUSTER_ACTION, ResourceType.CLUSTER, CLUSTER_NAME)
    is_broker = call.would_allow(*as_broker)
    allowed, refused = await call.split(
        message.topics,
        lambda topic: None if is_broker else call.check_topic(AclOperation.DESCRIBE, topic.topic),
    )
    response: OffsetForLeaderEpochResponse = await call.handle(replace(message, topics=allowed))
    make = OffsetForLeaderEpochResponse.OffsetForLeaderTopicResult
    response.topics += await call.finish(
        refuse_partitions(
            refused,
            lambda topic: map(attrgetter("partition"), topic.partitions),
            lambda index, denial: make.EpochEndOffset(denial.code, index),
            lambda topic, partitions: make(topic.topic, partitions),
        )
    )
    return response


async def delete_records(call: Screening, message: DeleteRecordsRequest) -> DeleteRecordsResponse:
    """Need DELETE on each topic."""

    def check(topic: DeleteRecordsRequest.DeleteRecordsTopic) -> Denial | None:
        shown = topic.partitions[:_SHOWN_PARTITIONS]
        offsets = ",".join(f"{partition.partition_index}:{partition.offset}" for partition in shown)
        more = "..." if len(topic.partitions) > len(shown) else ""
        return call.check_topic(AclOperation.DELETE, topic.name, f"delete records before {offsets}{more}")

    allowed, refused = await call.split(message.topics, check)
    response: DeleteRecordsResponse = await call.handle(replace(message, topics=allowed))
    make = DeleteRecordsResponse.DeleteRecordsTopicResult
    response.topics += await call.finish(
        refuse_partitions(
            refused,
            partition_indexes,
            lambda index, denial: make.DeleteRecordsPartitionResult(index, -1, denial.code),
            lambda topic, partitions: make(topic.name, partitions),
        )
    )
    return response
