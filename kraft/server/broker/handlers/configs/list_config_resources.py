"""ListConfigResources (key 74): the resources that can have configs. Versions 0-1 (KIP-1142).

Version 0 lists client metrics only. An empty list of types means all types.
"""

from collections.abc import Iterable
from typing import Final

from kafkawire.errors import ErrorCode
from kafkawire.protocol.configs.list_config_resources import (
    ListConfigResourcesRequest,
    ListConfigResourcesResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request
from metadata.image import MetadataImage
from metadata.records import ConfigResourceType

_KINDS: Final = (
    ConfigResourceType.TOPIC,
    ConfigResourceType.BROKER,
    ConfigResourceType.BROKER_LOGGER,
    ConfigResourceType.CLIENT_METRICS,
    ConfigResourceType.GROUP,
)


class ListConfigResourcesHandler:
    """Handles ListConfigResources requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    def __call__(
        self, request: Request, message: ListConfigResourcesRequest
    ) -> Steps[ListConfigResourcesResponse]:
        kinds = tuple(dict.fromkeys(message.resource_types)) or _KINDS
        if not set(kinds) <= set(_KINDS):
            return ListConfigResourcesResponse(error_code=ErrorCode.UNSUPPORTED_VERSION, config_resources=[])
        image = self._context.metadata.image
        resources = []
        for kind in kinds:
            for name in _names(image, ConfigResourceType(kind)):
                resources.append(
                    ListConfigResourcesResponse.ConfigResource(resource_name=name, resource_type=kind)
                )
                yield
        return ListConfigResourcesResponse(error_code=0, config_resources=resources)


def _names(image: MetadataImage, kind: ConfigResourceType) -> Iterable[str]:
    """All topics or active brokers; of other types, the resources that have a config."""
    if kind is ConfigResourceType.TOPIC:
        return image.topics.by_name
    if kind in (ConfigResourceType.BROKER, ConfigResourceType.BROKER_LOGGER):
        return [str(broker.broker_id) for broker in image.active_brokers()]
    return list(image.configs.names(kind))
