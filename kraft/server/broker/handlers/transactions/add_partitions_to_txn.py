"""AddPartitionsToTxn (key 24): adds partitions to a transaction before the first write. Versions 0-3.

Kafka's brokers use later versions among themselves; these brokers use their own links. The request is atomic:
if one partition is unknown or internal, the others get OPERATION_NOT_ATTEMPTED. The coordinator first waits
for the metadata of unknown partitions.
"""

from __future__ import annotations

from coordinator.decision import TransactionOwner
from coordinator.transaction.commands import AddPartitions
from kafkawire.aliases import PartitionName
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.transactions.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
)
from kafkawire.versions.transactions import known_code
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request
from kraft.server.broker.transactions.verification import METADATA_TIMEOUT
from metadata.image import INTERNAL_TOPICS, MetadataImage


class AddPartitionsToTxnHandler:
    """Handles AddPartitionsToTxn requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(
        self, request: Request, message: AddPartitionsToTxnRequest
    ) -> AddPartitionsToTxnResponse:
        partitions = [
            (topic.name, index) for topic in message.v3_and_below_topics for index in topic.partitions
        ]
        return self._response(message, await self._codes(request, message, partitions))

    async def _codes(
        self, request: Request, message: AddPartitionsToTxnRequest, partitions: list[PartitionName]
    ) -> dict[PartitionName, ErrorCode]:
        def knows_all(_: MetadataImage) -> bool:
            topics = self._context.replicas.topics
            return all(topics.partition(*each) is not None for each in partitions)

        # The producer may have learned of a new topic from a broker with newer metadata. Some clients abandon
        # the transaction when a partition is reported unknown.
        if not knows_all(self._context.metadata.image):
            await self._context.metadata.wait_until(knows_all, METADATA_TIMEOUT)
        reasons = {each: self._partition_error(each) for each in partitions}
        if any(reasons.values()):
            return {each: reason or ErrorCode.OPERATION_NOT_ATTEMPTED for each, reason in reasons.items()}
        command = AddPartitions(
            message.v3_and_below_transactional_id,
            TransactionOwner(message.v3_and_below_producer_id, message.v3_and_below_producer_epoch),
            frozenset(partitions),
        )
        try:
            await self._context.transactions.coordinator.add_partitions(command)
        except KafkaError as error:
            code = known_code(ApiKey.ADD_PARTITIONS_TO_TXN, request.version, error.code)
            return dict.fromkeys(partitions, code)
        return dict.fromkeys(partitions, ErrorCode.NONE)

    def _partition_error(self, partition: PartitionName) -> ErrorCode:
        """NONE if a client may write to the partition.

        Internal topics are forbidden, because a marker there would bypass the topic's coordinator.
        """
        name, index = partition
        if name in INTERNAL_TOPICS:
            return ErrorCode.TOPIC_AUTHORIZATION_FAILED
        if self._context.replicas.topics.partition(name, index) is None:
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        return ErrorCode.NONE

    def _response(
        self, message: AddPartitionsToTxnRequest, codes: dict[PartitionName, ErrorCode]
    ) -> AddPartitionsToTxnResponse:
        make = AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult
        topics = [
            make(
                name=topic.name,
                results_by_partition=[
                    make.AddPartitionsToTxnPartitionResult(
                        partition_index=index, partition_error_code=codes[topic.name, index]
                    )
                    for index in topic.partitions
                ],
            )
            for topic in message.v3_and_below_topics
        ]
        return AddPartitionsToTxnResponse(results_by_topic_v3_and_below=topics)
