"""AddPartitionsToTxn (key 24): adds partitions to a transaction before the first write. Versions 0-5.

Producers send versions up to 3. Later versions are for a party that writes on behalf of producers, as Kafka's
brokers do: they list several transactions, and may only verify their partitions (KIP-890).

Each transaction is atomic: if one partition is unknown or internal, the others get OPERATION_NOT_ATTEMPTED.
The coordinator first waits for the metadata of unknown partitions.
"""

import asyncio
from collections.abc import Collection, Iterator, Mapping
from functools import partial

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
from kraft.server.broker.network.dispatch import Eventually, Request
from kraft.server.broker.transactions.verification import METADATA_TIMEOUT
from kraft.server.stepping.later import Later
from metadata.image import INTERNAL_TOPICS, MetadataImage

_Transaction = AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction
_Result = AddPartitionsToTxnResponse.AddPartitionsToTxnResult
_Codes = dict[PartitionName, ErrorCode]


class AddPartitionsToTxnHandler:
    """Handles AddPartitionsToTxn requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    def __call__(
        self, request: Request, message: AddPartitionsToTxnRequest
    ) -> Eventually[AddPartitionsToTxnResponse]:
        if adds_for_producers(request.version):
            return self._add_each(request, message)
        asked = message.v3_and_below_topics
        partitions = [(topic.name, index) for topic in asked for index in topic.partitions]
        producer = TransactionOwner(message.v3_and_below_producer_id, message.v3_and_below_producer_epoch)
        command = AddPartitions(message.v3_and_below_transactional_id, producer, frozenset(partitions))
        reasons = self._reasons(command)
        if ErrorCode.UNKNOWN_TOPIC_OR_PARTITION in reasons.values():
            return self._add_after_metadata(request, message, command)
        return self._add(request, command, reasons).map(partial(_response, message))

    async def _add_after_metadata(
        self, request: Request, message: AddPartitionsToTxnRequest, command: AddPartitions
    ) -> AddPartitionsToTxnResponse:
        await self._await_metadata(command.partitions)
        return _response(message, await self._add(request, command, self._reasons(command)))

    async def _add_each(
        self, request: Request, message: AddPartitionsToTxnRequest
    ) -> AddPartitionsToTxnResponse:
        """Decide the transactions one after the other. They share one wait for the metadata."""
        turns = self._context.turns
        results = []
        named = (name for transaction in message.transactions for name in _partitions(transaction))
        await self._await_metadata(await turns.collect(named))
        for transaction in message.transactions:
            producer = TransactionOwner(transaction.producer_id, transaction.producer_epoch)
            partitions = frozenset(await turns.collect(_partitions(transaction)))
            command = AddPartitions(transaction.transactional_id, producer, partitions, TRANSACTION_V2)
            decide = self._verify if transaction.verify_only else self._add
            codes = await decide(request, command, self._reasons(command))
            results.append(_result(transaction, codes))
            await asyncio.sleep(0)
        return AddPartitionsToTxnResponse(results_by_transaction=results)

    async def _await_metadata(self, partitions: Collection[PartitionName]) -> None:
        def knows_all(_: MetadataImage) -> bool:
            topics = self._context.replicas.topics
            return all(topics.partition(*partition) is not None for partition in partitions)

        # The producer may have learned of a new topic from a broker with newer metadata. Some clients abandon
        # the transaction when a partition is reported unknown.
        if not knows_all(self._context.metadata.image):
            await self._context.metadata.wait_until(knows_all, METADATA_TIMEOUT)

    def _add(self, request: Request, command: AddPartitions, reasons: _Codes) -> Later[_Codes]:
        """Add the partitions, unless one has a reason against that."""
        if any(reasons.values()):
            return Later.of(_not_attempted(reasons))
        try:
            added = self._context.transactions.coordinator.add_partitions(command)
        except KafkaError as error:
            return Later.of(_refused(request, reasons, error))
        return added.map(lambda error: reasons if error is None else _refused(request, reasons, error))

    async def _verify(self, request: Request, command: AddPartitions, reasons: _Codes) -> _Codes:
        if any(reasons.values()):
            return _not_attempted(reasons)
        question = VerifyPartitions(command.transactional_id, command.producer, tuple(reasons))
        try:
            return dict(
                zip(reasons, await self._context.transactions.coordinator.verify(question), strict=True)
            )
        except KafkaError as error:
            return _refused(request, reasons, error)

    def _reasons(self, command: AddPartitions) -> _Codes:
        return {partition: self._partition_error(partition) for partition in command.partitions}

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


def _not_attempted(reasons: _Codes) -> _Codes:
    return {partition: reason or ErrorCode.OPERATION_NOT_ATTEMPTED for partition, reason in reasons.items()}


def _refused(request: Request, partitions: Collection[PartitionName], error: KafkaError) -> _Codes:
    return dict.fromkeys(partitions, known_code(ApiKey.ADD_PARTITIONS_TO_TXN, request.version, error.code))


def _response(message: AddPartitionsToTxnRequest, codes: _Codes | KafkaError) -> AddPartitionsToTxnResponse:
    """The response to a producer."""
    assert not isinstance(codes, KafkaError), "an error has become the code of each partition"
    make = AddPartitionsToTxnResponse.AddPartitionsToTxnTopicResult
    result = make.AddPartitionsToTxnPartitionResult
    topics = [
        make(topic.name, [result(index, codes[topic.name, index]) for index in topic.partitions])
        for topic in message.v3_and_below_topics
    ]
    return AddPartitionsToTxnResponse(results_by_topic_v3_and_below=topics)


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
