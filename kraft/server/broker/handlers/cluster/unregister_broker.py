"""UnregisterBroker (key 64): removes a broker for good; forwarded to the controller. Version 0 (KIP-631)."""

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.cluster.unregister_broker import UnregisterBrokerRequest, UnregisterBrokerResponse
from kraft.server.broker.context import AdminContext
from kraft.server.broker.network.dispatch import Request
from metadata.controller.commands.all_commands import UnregisterBroker

TIMEOUT = 30.0


class UnregisterBrokerHandler:
    """Handles UnregisterBroker requests."""

    def __init__(self, context: AdminContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: UnregisterBrokerRequest) -> UnregisterBrokerResponse:
        code = ErrorCode.NONE
        text = None
        try:
            await self._context.controller.call(UnregisterBroker(message.broker_id), TIMEOUT)
        except KafkaError as error:
            code = error.code
            text = error.message or None
        return UnregisterBrokerResponse(error_code=code, error_message=text)
