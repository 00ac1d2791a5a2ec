"""EndTxn (key 26): commits or aborts a transaction. Versions 0-5.

The response is sent when the coordinator's replicas have the decision; markers are written afterwards. From
version 5 the response has the producer's next epoch (KIP-890).
"""

from functools import partial

from coordinator.decision import NO_PRODUCER_ID, TransactionOwner
from coordinator.transaction.commands import EndTransaction
from kafkawire.apis import ApiKey
from kafkawire.errors import KafkaError
from kafkawire.protocol.transactions.end_txn import EndTxnRequest, EndTxnResponse
from kafkawire.records import ControlType
from kafkawire.versions.transactions import end_bumps_epoch, known_code
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Eventually, Request


class EndTxnHandler:
    """Handles EndTxn requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    def __call__(self, request: Request, message: EndTxnRequest) -> Eventually[EndTxnResponse]:
        command = EndTransaction(
            message.transactional_id,
            TransactionOwner(message.producer_id, message.producer_epoch),
            ControlType.COMMIT if message.committed else ControlType.ABORT,
            end_bumps_epoch(request.version),
        )
        try:
            successor = self._context.transactions.coordinator.end(command)
        except KafkaError as error:
            return _response(request.version, error)
        return successor.map(partial(_response, request.version))


def _response(version: int, outcome: TransactionOwner | KafkaError) -> EndTxnResponse:
    if isinstance(outcome, KafkaError):
        code = known_code(ApiKey.END_TXN, version, outcome.code)
        return EndTxnResponse(error_code=code, producer_id=NO_PRODUCER_ID, producer_epoch=-1)
    return EndTxnResponse(producer_id=outcome.producer_id, producer_epoch=outcome.producer_epoch)
