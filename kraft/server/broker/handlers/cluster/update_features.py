"""UpdateFeatures (key 57): forwarded to the controller. Versions 0-2 (KIP-584, KIP-1022).

The update is atomic, so an error applies to the whole request.
"""

from kafkawire.errors import KafkaError
from kafkawire.protocol.cluster.update_features import UpdateFeaturesRequest, UpdateFeaturesResponse
from kraft.server.broker.context import AdminContext
from kraft.server.broker.handlers.request_timeouts import request_timeout
from kraft.server.broker.network.dispatch import Request
from metadata.controller.commands.feature_commands import FeatureUpdate, FinalizeFeatures


class UpdateFeaturesHandler:
    """Handles UpdateFeatures requests."""

    def __init__(self, context: AdminContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: UpdateFeaturesRequest) -> UpdateFeaturesResponse:
        updates = await self._context.turns.collect(
            FeatureUpdate(update.feature, update.max_version_level, update.upgrade_type)
            for update in message.feature_updates
        )
        command = FinalizeFeatures(tuple(updates), bool(message.validate_only))
        try:
            await self._context.controller.call(command, request_timeout(message.timeout_ms))
        except KafkaError as error:
            return UpdateFeaturesResponse(
                error_code=error.code, error_message=error.message or None, results=[]
            )
        make = UpdateFeaturesResponse.UpdatableFeatureResult
        results = [make(feature=update.name, error_code=0, error_message=None) for update in updates]
        return UpdateFeaturesResponse(error_code=0, error_message=None, results=results)
