"""InitProducerId (key 22): assigns a producer id. Versions 0-5.

The controller allocates ids in blocks, so the broker can usually respond alone. For a transactional id, the
coordinator keeps the producer id and bumps its epoch (KIP-98, KIP-360).
"""

from typing import Final

from coordinator.decision import NO_PRODUCER_ID, TransactionOwner
from coordinator.transaction.commands import InitProducer
from coordinator.transaction.states import NO_EPOCH
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.transactions.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from kafkawire.versions.transactions import known_code
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Eventually, Request
from kraft.server.broker.transactions.producer_ids import ProducerIds

_NO_PRODUCER: Final = TransactionOwner(NO_PRODUCER_ID, NO_EPOCH)


class InitProducerIdHandler:
    """Handles InitProducerId requests."""

    def __init__(self, context: BrokerContext, producer_ids: ProducerIds) -> None:
        self._context = context
        self._producer_ids = producer_ids

    def __call__(
        self, request: Request, message: InitProducerIdRequest
    ) -> Eventually[InitProducerIdResponse]:
        expected = TransactionOwner(message.producer_id, message.producer_epoch)
        if expected != _NO_PRODUCER and NO_PRODUCER_ID in (expected.producer_id, expected.producer_epoch):
            return self._response(_NO_PRODUCER, ErrorCode.INVALID_REQUEST)
        if message.transactional_id is not None:
            previous = None if expected == _NO_PRODUCER else expected
            command = InitProducer(message.transactional_id, message.transaction_timeout_ms, previous)
            return self._transactional(request, command)
        producer_id = self._producer_ids.take()
        if producer_id is not None:
            return self._response(TransactionOwner(producer_id, 0), ErrorCode.NONE)
        return self._allocate_and_respond()

    async def _allocate_and_respond(self) -> InitProducerIdResponse:
        try:
            producer_id = await self._producer_ids.next()
        except KafkaError as error:
            return self._response(_NO_PRODUCER, _retriable(error.code))
        return self._response(TransactionOwner(producer_id, 0), ErrorCode.NONE)

    async def _transactional(self, request: Request, command: InitProducer) -> InitProducerIdResponse:
        try:
            producer = await self._context.transactions.coordinator.init_producer(command)
        except KafkaError as error:
            code = known_code(ApiKey.INIT_PRODUCER_ID, request.version, error.code)
            return self._response(_NO_PRODUCER, code)
        return self._response(producer, ErrorCode.NONE)

    def _response(self, producer: TransactionOwner, code: ErrorCode) -> InitProducerIdResponse:
        return InitProducerIdResponse(
            error_code=code,
            producer_id=producer.producer_id,
            producer_epoch=producer.producer_epoch,
        )


def _retriable(code: ErrorCode) -> ErrorCode:
    """Map a failed id allocation to a retriable error, as Kafka does."""
    return code if code.retriable else ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
