"""The client's types of Heartbeat and OffsetCommit, translated to and from the declared messages."""

from typing import NamedTuple
from uuid import UUID

from kafkawire.apis import ApiKey
from kafkawire.frequent.group_traffic import HeartbeatRequest, OffsetCommitRequest
from kafkawire.messages import decode_response, encode_request
from kafkawire.protocol.groups import heartbeat, offset_commit

_Topic = offset_commit.OffsetCommitRequest.OffsetCommitRequestTopic


class HeartbeatResponse(NamedTuple):
    """Reports whether the member is still in its group."""

    error_code: int


class CommitResult(NamedTuple):
    """The result for one partition. The topic name is empty in versions with topic ids."""

    topic: str
    topic_id: UUID | None
    partition: int
    error_code: int


class OffsetCommitResponse(NamedTuple):
    """A result for each partition, in the order of the response."""

    results: list[CommitResult]


def encode_heartbeat_request(
    version: int, correlation_id: int, request: HeartbeatRequest, client_id: str | None = None
) -> bytes:
    """Encode the whole request frame."""
    message = heartbeat.HeartbeatRequest(*request)
    return encode_request(ApiKey.HEARTBEAT, version, correlation_id, message, client_id)


def encode_offset_commit_request(
    version: int, correlation_id: int, request: OffsetCommitRequest, client_id: str | None = None
) -> bytes:
    """Encode the whole request frame."""
    topics = [
        _Topic(
            name,
            topic_id,
            [
                _Topic.OffsetCommitRequestPartition(index, offset, epoch, committed_metadata=metadata)
                for index, offset, epoch, metadata in partitions
            ],
        )
        for name, topic_id, partitions in request.topics
    ]
    message = offset_commit.OffsetCommitRequest(*request[:5], topics)
    return encode_request(ApiKey.OFFSET_COMMIT, version, correlation_id, message, client_id)


def decode_heartbeat_response(version: int, payload: memoryview) -> HeartbeatResponse:
    """The response in a frame's payload; raises KafkaError(INVALID_REQUEST) for malformed bytes."""
    return HeartbeatResponse(decode_response(ApiKey.HEARTBEAT, version, payload).error_code)


def decode_offset_commit_response(version: int, payload: memoryview) -> OffsetCommitResponse:
    """The response in a frame's payload; raises KafkaError(INVALID_REQUEST) for malformed bytes."""
    response: offset_commit.OffsetCommitResponse = decode_response(ApiKey.OFFSET_COMMIT, version, payload)
    return OffsetCommitResponse(
        [
            CommitResult(topic.name, topic.topic_id, partition.partition_index, partition.error_code)
            for topic in response.topics
            for partition in topic.partitions
        ]
    )
