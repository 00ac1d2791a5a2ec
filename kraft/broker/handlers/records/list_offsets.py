"""ListOffsets (key 2): a partition's start, end, or offset for a timestamp. Versions 1-11.

Negative timestamps mean positions: -1 the end, -2 the start, -3 the largest timestamp (KIP-734). Without
tiered storage, -4 (local start) is the start and -5 (tiered end) finds nothing (KIP-405). A position that the
request's version lacks gets UNSUPPORTED_VERSION. A repeated partition gets INVALID_REQUEST.
"""

from __future__ import annotations

from typing import NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.records.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from kafkawire.versions.offset_positions import (
    EARLIEST,
    EARLIEST_LOCAL,
    EARLIEST_PENDING_UPLOAD,
    LATEST,
    LATEST_TIERED,
    MAX_TIMESTAMP,
    known_code,
    means_something,
)
from kraft.broker.context import BrokerContext
from kraft.broker.handlers.records.fetched import READ_COMMITTED
from kraft.broker.network.dispatch import Request
from kraft.broker.network.turns import Steps
from replication.partition import LocalReplica

_AskedPartition = ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition
_Partition = ListOffsetsResponse.ListOffsetsTopicResponse.ListOffsetsPartitionResponse

_UNKNOWN = -1


class _Found(NamedTuple):
    timestamp: int
    offset: int
    epoch: int


_NOTHING = _Found(_UNKNOWN, _UNKNOWN, _UNKNOWN)


class ListOffsetsHandler:
    """Handles ListOffsets requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    def __call__(self, request: Request, message: ListOffsetsRequest) -> Steps[ListOffsetsResponse]:
        read_committed = message.isolation_level == READ_COMMITTED
        make = ListOffsetsResponse.ListOffsetsTopicResponse
        topics: dict[str, dict[int, _Partition]] = {}
        for topic in message.topics:
            partitions = topics.setdefault(topic.name, {})
            for asked in topic.partitions:
                index = asked.partition_index
                partitions[index] = (
                    self._partition(index, ErrorCode.INVALID_REQUEST, _NOTHING)
                    if index in partitions
                    else self._answer(request, topic.name, asked, read_committed)
                )
                yield
        return ListOffsetsResponse(
            topics=[make(name=name, partitions=list(told.values())) for name, told in topics.items()],
        )

    def _answer(
        self, request: Request, topic: str, asked: _AskedPartition, read_committed: bool
    ) -> _Partition:
        code = ErrorCode.NONE
        found = _NOTHING
        try:
            _check(request.version, asked.timestamp)
            partition = self._context.replicas.find(topic, asked.partition_index)
            found = _find(partition, asked.timestamp, asked.current_leader_epoch, read_committed)
            request.connection.position_told(partition.key)
        except KafkaError as error:
            code = known_code(request.version, error.code)
        return self._partition(asked.partition_index, code, found)

    @staticmethod
    def _partition(index: int, code: ErrorCode, found: _Found) -> _Partition:
        return _Partition(
            partition_index=index,
            error_code=code,
            timestamp=found.timestamp,
            offset=found.offset,
            leader_epoch=found.epoch,
        )


def _check(version: int, timestamp: int) -> None:
    if not means_something(version, timestamp):
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION)


def _find(partition: LocalReplica, timestamp: int, claimed_epoch: int, read_committed: bool) -> _Found:
    partition.check_epoch(claimed_epoch)
    leader = partition.leads()
    log = partition.log
    if timestamp == LATEST:
        end = partition.latest_offset(read_committed=read_committed)
        return _Found(_UNKNOWN, end, leader.epoch)
    if timestamp in (EARLIEST, EARLIEST_LOCAL):
        return _Found(_UNKNOWN, log.start_offset, log.epoch_at(log.start_offset))
    if timestamp in (LATEST_TIERED, EARLIEST_PENDING_UPLOAD):
        return _NOTHING
    end = partition.latest_offset(read_committed=read_committed)
    found = (
        log.max_timestamp(end) if timestamp == MAX_TIMESTAMP else log.offset_for_time(timestamp, up_to=end)
    )
    return _NOTHING if found is None else _Found(found.timestamp, found.offset, found.epoch)
