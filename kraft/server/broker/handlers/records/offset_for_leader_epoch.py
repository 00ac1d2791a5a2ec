"""OffsetForLeaderEpoch (key 23): the end offset of a leader epoch. Versions 2-4.

Consumers ask after a leader change, to detect the truncation of records that they have read (KIP-320).
"""

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.records.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request

_AskedPartition = OffsetForLeaderEpochRequest.OffsetForLeaderTopic.OffsetForLeaderPartition
_EpochEnd = OffsetForLeaderEpochResponse.OffsetForLeaderTopicResult.EpochEndOffset


class OffsetForLeaderEpochHandler:
    """Handles OffsetForLeaderEpoch requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    def __call__(
        self, request: Request, message: OffsetForLeaderEpochRequest
    ) -> Steps[OffsetForLeaderEpochResponse]:
        topics = []
        for topic in message.topics:
            make = OffsetForLeaderEpochResponse.OffsetForLeaderTopicResult
            partitions = []
            for asked in topic.partitions:
                partitions.append(self._epoch_end(topic.topic, asked))
                yield
            topics.append(make(topic=topic.topic, partitions=partitions))
            yield
        return OffsetForLeaderEpochResponse(topics=topics)

    def _epoch_end(self, topic: str, asked: _AskedPartition) -> _EpochEnd:
        code = ErrorCode.NONE
        epoch = -1
        end_offset = -1
        try:
            partition = self._context.replicas.find(topic, asked.partition)
            partition.check_epoch(asked.current_leader_epoch)
            partition.leads()
            known = self._context.replicas.topics.get(topic)
            if known is not None and known.is_source_epoch(asked.leader_epoch):  # the offsets are the same
                epoch = asked.leader_epoch
                end_offset = partition.log.end_offset
            else:
                epoch, end_offset = partition.log.end_offset_for_epoch(asked.leader_epoch)
        except KafkaError as error:
            code = error.code
        return _EpochEnd(
            error_code=code, partition=asked.partition, leader_epoch=epoch, end_offset=end_offset
        )
