"""AddPartitionsToTxn (key 24): adds partitions to a transaction before the first write. Versions 0-5.

Producers send versions up to 3. Later versions are for a party that writes on behalf of producers, as Kafka's
brokers do: they list several transactions, and may only verify their partitions (KIP-890).

Each transaction is atomic: if one partition is unknown or internal, the others get OPERATION_NOT_ATTEMPTED.
The coordinator first waits for the metadata of unknown partitions.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence

from coordinator.decision import TransactionOwner
from coordinator.transaction.commands import AddPartitions, VerifyPartitions
from coordinator.transaction.states import TRANSACTION_V2
from kafkawire.aliases import PartitionName
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.transactions.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
)
from kafkawire.versions.transactions import adds_for_producers, known_code
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request
from kraft.server.broker.transactions.verification import METADATA_TIMEOUT
from metadata.image import INTERNAL_TOPICS, MetadataImage

_Transaction = AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction
_Result = AddPartitionsToTxnResponse.AddPartitionsToTxnResult


class AddPartitionsToTxnHandler:
    """Handles AddPartitionsToTxn requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(
        self, request: Request, message: AddPartitionsToTxnRequest
    ) -> AddPartitionsToTxnResponse:
        if adds_for_producers(request.version):
            return AddPartitionsToTxnResponse(results_by_transaction=await self._add_each(request, message))
        asked = message.v3_and_below_topics
        partitions = [(topic.name, index) for topic in asked for index in topic.partitions]
        producer = TransactionOwner(message.v3_and_below_producer_id, message.v3_and_below_producer_epoch)
        command = AddPartitions(message.v3_and_below_transactional_id, producer, frozenset(partitions))
        await self._await_metadata(partitions)
        codes = await self._codes(request, command)
        make = AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult
        result = make.AddPartitionsToTxnPartitionResult
        topics = [
            make(it.name, [result(index, codes[it.name, index]) for index in it.partitions]) for it in asked
        ]
        return AddPartitionsToTxnResponse(results_by_topic_v3_and_below=topics)

    async def _add_each(self, request: Request, message: AddPartitionsToTxnRequest) -> list[_Result]:
        """Decide the transactions one after the other. They share one wait for the metadata."""
        turns, results = self._context.turns, []
        named = (name for each in message.transactions for name in _partitions(each))
        await self._await_metadata(await turns.collect(named))
        for each in message.transactions:
            producer = TransactionOwner(each.producer_id, each.producer_epoch)
            partitions = frozenset(await turns.collect(_partitions(each)))
            command = AddPartitions(each.transactional_id, producer, partitions, TRANSACTION_V2)
            codes = await self._codes(request, command, verify_only=each.verify_only)
            results.append(_result(each, codes))
            await asyncio.sleep(0)
        return results

    async def _await_metadata(self, partitions: Sequence[PartitionName]) -> None:
        def knows_all(_: MetadataImage) -> bool:
            topics = self._context.replicas.topics
            return all(topics.partition(*each) is not None for each in partitions)

        # The producer may have learned of a new topic from a broker with newer metadata. Some clients abandon
        # the transaction when a partition is reported unknown.
        if not knows_all(self._context.metadata.image):
            await self._context.metadata.wait_until(knows_all, METADATA_TIMEOUT)

    async def _codes(
        self, request: Request, command: AddPartitions, *, verify_only: bool = False
    ) -> dict[PartitionName, ErrorCode]:
        reasons = {each: self._partition_error(each) for each in command.partitions}
        if any(reasons.values()):
            return {each: reason or ErrorCode.OPERATION_NOT_ATTEMPTED for each, reason in reasons.items()}
        coordinator = self._context.transactions.coordinator
        try:
            if verify_only:
                question = VerifyPartitions(command.transactional_id, command.producer, tuple(reasons))
                return dict(zip(reasons, await coordinator.verify(question), strict=True))
            await coordinator.add_partitions(command)
        except KafkaError as error:
            code = known_code(ApiKey.ADD_PARTITIONS_TO_TXN, request.version, error.code)
            return dict.fromkeys(reasons, code)
        return reasons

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


def _partitions(transaction: _Transaction) -> Iterator[PartitionName]:
    return ((topic.name, index) for topic in transaction.topics for index in topic.partitions)


def _result(transaction: _Transaction, codes: Mapping[PartitionName, ErrorCode]) -> _Result:
    make = _Result.AddPartitionsToTxnTopicResult
    partition = make.AddPartitionsToTxnPartitionResult
    topics = [
        make(topic.name, [partition(index, codes[topic.name, index]) for index in topic.partitions])
        for topic in transaction.topics
    ]
    return _Result(transaction.transactional_id, topics)
