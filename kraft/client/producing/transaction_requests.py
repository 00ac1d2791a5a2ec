"""Builds a transactional producer's requests to coordinators, and extracts the responses' errors."""

from collections.abc import Mapping
from itertools import groupby

from kafkawire.errors import ErrorCode
from kafkawire.frequent.transaction_client import (
    EndTxnRequest,
    TxnOffset,
    TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
)
from kafkawire.protocol.transactions.add_offsets_to_txn import AddOffsetsToTxnRequest
from kafkawire.protocol.transactions.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
)
from kafkawire.protocol.transactions.init_producer_id import InitProducerIdRequest
from kraft.client.consuming.membership import GroupMetadata
from kraft.client.consuming.offset_lookup import Found, TopicPartition
from kraft.client.producing.batches import Producer

NOBODY = Producer(-1, -1)


def init_request(transactional_id: str, timeout: float, producer: Producer = NOBODY) -> InitProducerIdRequest:
    """Take over a transactional id. With a `producer`, bump that producer's epoch (KIP-360)."""
    return InitProducerIdRequest(
        transactional_id=transactional_id,
        transaction_timeout_ms=int(timeout * 1000),
        producer_id=producer.producer_id,
        producer_epoch=producer.epoch,
    )


def add_partition_request(
    transactional_id: str, producer: Producer, partition: TopicPartition, *more: TopicPartition
) -> AddPartitionsToTxnRequest:
    """Add partitions to the transaction; needed below `transaction.version` 2."""
    topics = [
        AddPartitionsToTxnRequest.AddPartitionsToTxnTopic(name, [added.partition for added in run])
        for name, run in groupby(sorted((partition, *more)), lambda added: added.topic)
    ]
    return AddPartitionsToTxnRequest(
        v3_and_below_transactional_id=transactional_id,
        v3_and_below_producer_id=producer.producer_id,
        v3_and_below_producer_epoch=producer.epoch,
        v3_and_below_topics=topics,
    )


def add_partition_error(response: AddPartitionsToTxnResponse) -> ErrorCode:
    """The first error. The other partitions of a refused request have OPERATION_NOT_ATTEMPTED."""
    topics = response.results_by_topic_v3_and_below
    codes = [result.partition_error_code for topic in topics for result in topic.results_by_partition]
    errors = [ErrorCode.of(code) for code in codes if code]
    return min(errors, key=lambda code: code is ErrorCode.OPERATION_NOT_ATTEMPTED, default=ErrorCode.NONE)


def add_offsets_request(transactional_id: str, producer: Producer, group_id: str) -> AddOffsetsToTxnRequest:
    """Add a group's offsets to the transaction; needed below `transaction.version` 2."""
    return AddOffsetsToTxnRequest(
        transactional_id=transactional_id,
        producer_id=producer.producer_id,
        producer_epoch=producer.epoch,
        group_id=group_id,
    )


def offsets_request(
    transactional_id: str,
    producer: Producer,
    group: GroupMetadata,
    offsets: Mapping[TopicPartition, Found],
    metadata: Mapping[TopicPartition, str] | None = None,
) -> TxnOffsetCommitRequest:
    """Commit a group's offsets when the transaction is committed."""
    texts = metadata or {}
    return TxnOffsetCommitRequest(
        transactional_id,
        group.group_id,
        *producer,
        group.generation,
        group.member_id,
        group.instance_id,
        [
            TxnOffset(*partition, *found, texts.get(partition, ""))
            for partition, found in sorted(offsets.items())
        ],
    )


def offsets_error(response: TxnOffsetCommitResponse) -> ErrorCode:
    """The first error of any partition."""
    return ErrorCode.of(next((code for _, _, code in response.results if code), 0))


def end_request(transactional_id: str, producer: Producer, *, commit: bool) -> EndTxnRequest:
    """Commit or abort."""
    return EndTxnRequest(transactional_id, *producer, commit)
