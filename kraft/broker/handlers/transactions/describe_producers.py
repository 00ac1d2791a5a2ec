"""DescribeProducers (key 61): which idempotent producers a replica remembers. Version 0 (KIP-664).

Followers answer as well: who compares what they say with the leader's finds a replica that went astray.
"""

from __future__ import annotations

from typing import Any

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.messages import response_class
from kraft.broker.context import BrokerContext
from kraft.broker.network.dispatch import Request
from kraft.broker.network.turns import Steps
from metadata.controller.topics.topic_names import check_name
from replication.partition import LocalReplica


class DescribeProducersHandler:
    """See the module."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context
        self._response = response_class(ApiKey.DESCRIBE_PRODUCERS)

    def __call__(self, request: Request, message: Any) -> Steps[Any]:
        topics = []
        for topic in message.topics:
            make = self._response.TopicResponse
            partitions = []
            for index in topic.partition_indexes:
                partitions.append((yield from self._answer(make, topic.name, index)))
                yield
            topics.append(make(name=topic.name, partitions=partitions))
        return self._response(throttle_time_ms=0, topics=topics)

    def _answer(self, make: Any, topic: str, index: int) -> Steps[Any]:
        code, text = ErrorCode.NONE, None
        producers: list[Any] = []
        try:
            check_name(topic)
            partition = self._context.replicas.find(topic, index)
            producers = yield from self._producers(make.PartitionResponse, partition)
        except KafkaError as error:
            code, text = error.code, error.message or None
        return make.PartitionResponse(
            partition_index=index, error_code=code, error_message=text, active_producers=producers
        )

    def _producers(self, make: Any, partition: LocalReplica) -> Steps[list[Any]]:
        told = []
        for producer in tuple(partition.log.producers):
            start = producer.transaction_start
            told.append(
                make.ProducerState(
                    producer_id=producer.producer_id,
                    producer_epoch=producer.epoch,
                    last_sequence=producer.last_sequence,
                    last_timestamp=producer.last_timestamp,
                    coordinator_epoch=producer.coordinator_epoch,
                    current_txn_start_offset=-1 if start is None else start,
                )
            )
            yield
        return told
