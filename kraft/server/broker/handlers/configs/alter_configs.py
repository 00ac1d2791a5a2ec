"""AlterConfigs (key 33): replaces a resource's configuration; forwarded to the controller. Versions 0-2.

Omitted keys return to their defaults. IncrementalAlterConfigs avoids this (KIP-339).
"""

from kafkawire.protocol.configs.alter_configs import AlterConfigsRequest, AlterConfigsResponse
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.configs.config_changes import change_configs
from kraft.server.broker.network.dispatch import Request
from kraft.server.stepping.steps import collect, collect_nested
from metadata.controller.commands.all_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    ConfigAlteration,
    IncrementalAlterConfigs,
)


class AlterConfigsHandler:
    """Handles AlterConfigs requests."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(self, request: Request, message: AlterConfigsRequest) -> AlterConfigsResponse:
        resources = await self._context.turns.finish(collect_nested(map(_resource, message.resources)))
        command = IncrementalAlterConfigs(tuple(resources), message.validate_only, replace=True)
        results = await change_configs(self._context, request, command)
        make = AlterConfigsResponse.AlterConfigsResourceResponse
        return AlterConfigsResponse(
            responses=await self._context.turns.collect(
                make(result.error_code, result.error_message, result.type, result.name) for result in results
            )
        )


def _resource(asked: AlterConfigsRequest.AlterConfigsResource) -> Steps[AlterConfigsResource]:
    ops = yield from collect(
        ConfigAlteration(config.name, AlterConfigOp.SET, config.value) for config in asked.configs
    )
    return AlterConfigsResource(asked.resource_type, asked.resource_name, tuple(ops))
