"""The client's types of EndTxn and TxnOffsetCommit, translated to and from the declared messages."""

from itertools import groupby
from typing import NamedTuple

from kafkawire.apis import ApiKey
from kafkawire.messages import decode_response, encode_request
from kafkawire.protocol.transactions import end_txn, txn_offset_commit

_Topic = txn_offset_commit.TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic


class EndTxnRequest(NamedTuple):
    """Commits or aborts a transaction."""

    transactional_id: str
    producer_id: int
    producer_epoch: int
    commit: bool


class EndTxnResponse(NamedTuple):
    """The producer id and epoch for the next transaction; both -1 in versions without them."""

    error_code: int
    producer_id: int
    producer_epoch: int


class TxnOffset(NamedTuple):
    """A partition's offset to commit. `leader_epoch` is -1 if unknown."""

    topic: str
    partition: int
    offset: int
    leader_epoch: int
    metadata: str = ""


class TxnOffsetCommitRequest(NamedTuple):
    """Group offsets that take effect when the transaction commits.

    Consecutive offsets of a topic share one topic entry.
    """

    transactional_id: str
    group_id: str
    producer_id: int
    producer_epoch: int
    generation: int
    member_id: str
    instance_id: str | None
    offsets: list[TxnOffset]


class TxnOffsetCommitResponse(NamedTuple):
    """(topic, partition, error code) of each offset."""

    results: list[tuple[str, int, int]]


def encode_end_txn_request(
    version: int, correlation_id: int, request: EndTxnRequest, client_id: str | None = None
) -> bytes:
    """Encode the whole request frame."""
    return encode_request(ApiKey.END_TXN, version, correlation_id, end_txn.EndTxnRequest(*request), client_id)


def decode_end_txn_response(version: int, payload: memoryview) -> EndTxnResponse:
    """The response in a frame's payload; raises KafkaError(INVALID_REQUEST) for malformed bytes."""
    response: end_txn.EndTxnResponse = decode_response(ApiKey.END_TXN, version, payload)
    return EndTxnResponse(response.error_code, response.producer_id, response.producer_epoch)


def encode_txn_offsets_request(
    version: int, correlation_id: int, request: TxnOffsetCommitRequest, client_id: str | None = None
) -> bytes:
    """Encode the whole request frame."""
    topics = [
        _Topic(name, partitions=[_Topic.TxnOffsetCommitRequestPartition(*offset[1:]) for offset in offsets])
        for name, offsets in groupby(request.offsets, lambda offset: offset[0])
    ]
    message = txn_offset_commit.TxnOffsetCommitRequest(*request[:7], topics)
    return encode_request(ApiKey.TXN_OFFSET_COMMIT, version, correlation_id, message, client_id)


def decode_txn_offsets_response(version: int, payload: memoryview) -> TxnOffsetCommitResponse:
    """The response in a frame's payload; raises KafkaError(INVALID_REQUEST) for malformed bytes."""
    response = decode_response(ApiKey.TXN_OFFSET_COMMIT, version, payload)
    return TxnOffsetCommitResponse(
        [
            (topic.name, partition.partition_index, partition.error_code)
            for topic in response.topics
            for partition in topic.partitions
        ]
    )
