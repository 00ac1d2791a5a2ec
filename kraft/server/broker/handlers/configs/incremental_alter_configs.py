"""IncrementalAlterConfigs (key 44): sent to the controller, except log levels. Versions 0-1 (KIP-339)."""

from kafkawire.protocol.configs.incremental_alter_configs import (
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import AdminContext
from kraft.server.broker.handlers.configs.broker_loggers import alter_loggers
from kraft.server.broker.handlers.configs.config_changes import change_configs
from kraft.server.broker.handlers.long_lists import split_in_steps
from kraft.server.broker.network.dispatch import Request
from kraft.server.stepping.steps import collect, collect_nested
from metadata.controller.commands.all_commands import (
    AlterConfigsResource,
    AlterConfigsResult,
    ConfigAlteration,
    IncrementalAlterConfigs,
)
from metadata.records import ConfigResourceType


class IncrementalAlterConfigsHandler:
    """Handles IncrementalAlterConfigs requests."""

    def __init__(self, context: AdminContext) -> None:
        self._context = context

    async def __call__(
        self, request: Request, message: IncrementalAlterConfigsRequest
    ) -> IncrementalAlterConfigsResponse:
        resources = await self._context.turns.finish(collect_nested(map(_resource, message.resources)))
        results: list[AlterConfigsResult] = []
        stored, loggers = await self._context.turns.finish(split_in_steps(_is_logger, resources))
        if stored:
            command = IncrementalAlterConfigs(tuple(stored), message.validate_only, replace=False)
            results += await change_configs(self._context, request, command)
        results += await self._context.turns.collect(
            alter_loggers(self._context.node_id, resource, validate_only=message.validate_only)
            for resource in loggers
        )
        make = IncrementalAlterConfigsResponse.AlterConfigsResourceResponse
        return IncrementalAlterConfigsResponse(
            responses=await self._context.turns.collect(
                make(result.error_code, result.error_message, result.type, result.name) for result in results
            )
        )


def _is_logger(resource: AlterConfigsResource) -> bool:
    return resource.type == ConfigResourceType.BROKER_LOGGER


def _resource(asked: IncrementalAlterConfigsRequest.AlterConfigsResource) -> Steps[AlterConfigsResource]:
    ops = yield from collect(
        ConfigAlteration(config.name, config.config_operation, config.value) for config in asked.configs
    )
    return AlterConfigsResource(asked.resource_type, asked.resource_name, tuple(ops))
