"""DescribeTransactions (key 65): the coordinator's state of transactional ids. Version 0 (KIP-664)."""

from coordinator.transaction.formats import by_topic
from coordinator.transaction.states import TransactionMetadata
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.transactions.describe_transactions import (
    DescribeTransactionsRequest,
    DescribeTransactionsResponse,
)
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.long_lists import process_each_id
from kraft.server.broker.network.dispatch import Request

_State = DescribeTransactionsResponse.TransactionState


class DescribeTransactionsHandler:
    """Handles DescribeTransactions requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(
        self, request: Request, message: DescribeTransactionsRequest
    ) -> DescribeTransactionsResponse:
        states = await process_each_id(message.transactional_ids, self._describe, request.connection)
        return DescribeTransactionsResponse(transaction_states=states)

    async def _describe(self, transactional_id: str) -> _State:
        try:
            found = await self._context.transactions.coordinator.describe(transactional_id)
        except KafkaError as error:
            return self._unknown(transactional_id, error.code)
        return self._known(found)

    def _unknown(self, transactional_id: str, code: ErrorCode) -> _State:
        return _State(
            error_code=code,
            transactional_id=transactional_id,
            transaction_state="",
            transaction_timeout_ms=0,
            transaction_start_time_ms=0,
            producer_id=0,
            producer_epoch=0,
            topics=[],
        )

    def _known(self, found: TransactionMetadata) -> _State:
        return _State(
            error_code=ErrorCode.NONE,
            transactional_id=found.transactional_id,
            transaction_state=found.status.title,
            transaction_timeout_ms=found.timeout_ms,
            transaction_start_time_ms=found.started_ms,
            producer_id=found.producer_id,
            producer_epoch=found.producer_epoch,
            topics=[
                _State.TopicData(topic=topic, partitions=indexes)
                for topic, indexes in by_topic(found.partitions).items()
            ],
        )
