"""AddOffsetsToTxn (key 25): makes a group's committed offsets part of a transaction. Versions 0-4."""

from coordinator.decision import TransactionOwner
from coordinator.transaction.commands import AddPartitions
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.transactions.add_offsets_to_txn import AddOffsetsToTxnRequest, AddOffsetsToTxnResponse
from kafkawire.versions.transactions import known_code
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request
from metadata.image import CONSUMER_OFFSETS


class AddOffsetsToTxnHandler:
    """Handles AddOffsetsToTxn requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse:
        code = ErrorCode.NONE
        try:
            await self._add(message)
        except KafkaError as error:
            code = known_code(ApiKey.ADD_OFFSETS_TO_TXN, request.version, error.code)
        return AddOffsetsToTxnResponse(error_code=code)

    async def _add(self, message: AddOffsetsToTxnRequest) -> None:
        if not message.group_id:
            raise KafkaError(ErrorCode.INVALID_GROUP_ID)
        # The client may not have looked up the group's coordinator yet, which would create the topic.
        await self._context.internal_topics.ensure_for_client(CONSUMER_OFFSETS)
        index = self._context.groups.partition_of(message.group_id)
        if index < 0:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        command = AddPartitions(
            message.transactional_id,
            TransactionOwner(message.producer_id, message.producer_epoch),
            frozenset({(CONSUMER_OFFSETS, index)}),
        )
        await self._context.transactions.coordinator.add_partitions(command)
