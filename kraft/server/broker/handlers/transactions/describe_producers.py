"""DescribeProducers (key 61): the idempotent producers that a replica knows. Version 0 (KIP-664).

Followers respond too, so an operator can compare them with the leader.
"""

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.transactions.describe_producers import (
    DescribeProducersRequest,
    DescribeProducersResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request
from metadata.controller.topics.topic_names import check_name
from replication.partition import LocalReplica

_Partition = DescribeProducersResponse.TopicResponse.PartitionResponse
_Producer = _Partition.ProducerState


class DescribeProducersHandler:
    """Handles DescribeProducers requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    def __call__(
        self, request: Request, message: DescribeProducersRequest
    ) -> Steps[DescribeProducersResponse]:
        topics = []
        for topic in message.topics:
            make = DescribeProducersResponse.TopicResponse
            partitions = []
            for index in topic.partition_indexes:
                partitions.append((yield from self._result(topic.name, index)))
                yield
            topics.append(make(name=topic.name, partitions=partitions))
        return DescribeProducersResponse(topics=topics)

    def _result(self, topic: str, index: int) -> Steps[_Partition]:
        code = ErrorCode.NONE
        text = None
        producers: list[_Producer] = []
        try:
            check_name(topic)
            partition = self._context.replicas.find(topic, index)
            producers = yield from self._producers(partition)
        except KafkaError as error:
            code = error.code
            text = error.message or None
        return _Partition(
            partition_index=index, error_code=code, error_message=text, active_producers=producers
        )

    def _producers(self, partition: LocalReplica) -> Steps[list[_Producer]]:
        producers = []
        for producer in tuple(partition.log.producers):
            if self._context.replicas.by_key(partition.key) is not partition:  # removed between two steps
                raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            start = producer.transaction_start
            producers.append(
                _Producer(
                    producer_id=producer.producer_id,
                    producer_epoch=producer.epoch,
                    last_sequence=producer.last_sequence,
                    last_timestamp=partition.log.last_timestamp_of(producer),
                    coordinator_epoch=producer.coordinator_epoch,
                    current_txn_start_offset=-1 if start is None else start,
                )
            )
            yield
        return producers
