"""The controller call that AlterConfigs and IncrementalAlterConfigs share."""

from msgspec.structs import replace

from coordinator.work import in_steps
from kafkawire.errors import KafkaError
from kraft.server.broker.context import AdminContext
from kraft.server.broker.handlers.configs.cordon_changes import changes_cordons, check_cordons
from kraft.server.broker.handlers.configs.listener_changes import changes_listeners, checked_listeners
from kraft.server.broker.handlers.long_lists import split_in_steps
from kraft.server.broker.monitoring.subscriptions import check_patterns
from kraft.server.broker.network.dispatch import Request
from metadata.configs.sponsors import Sponsor
from metadata.controller.commands.all_commands import (
    AlterConfigOp,
    AlterConfigsResource,
    AlterConfigsResult,
    IncrementalAlterConfigs,
    IncrementalAlterConfigsReply,
)
from metadata.controller.decision import shorten_message
from metadata.controller.settings.configs import check_distinct_keys, check_length
from metadata.records import ConfigResourceType

TIMEOUT = 30.0
"""Seconds to wait for the controller; these requests carry no timeout."""


async def change_configs(
    context: AdminContext, request: Request, command: IncrementalAlterConfigs
) -> tuple[AlterConfigsResult, ...]:
    """Forward the resources that pass the broker's own checks. Returns a result for every resource."""
    if context.rights.enabled:
        session = request.connection.session
        command = replace(command, client=Sponsor(session.address[0], session.principal).text())
    passed, unchecked = await context.turns.finish(split_in_steps(_needs_check, command.resources))
    refused = []
    for resource in unchecked:
        try:
            passed.append(await _checked(context, resource, replace=command.replace))
        except KafkaError as error:
            refused.append(
                AlterConfigsResult(resource.type, resource.name, error.code, shorten_message(error))
            )
        await context.turns.lane.next_turn()  # a long list must not hold the event loop
    return (*await _forward(context, replace(command, resources=tuple(passed))), *refused)


def _needs_check(resource: AlterConfigsResource) -> bool:
    is_subscription = resource.type == ConfigResourceType.CLIENT_METRICS
    return is_subscription or changes_listeners(resource) or changes_cordons(resource)


async def _checked(
    context: AdminContext, resource: AlterConfigsResource, *, replace: bool
) -> AlterConfigsResource:
    """The resource to forward. Raises KafkaError."""
    if changes_cordons(resource):
        check_cordons(context, resource)
    if changes_listeners(resource):
        return await checked_listeners(context, resource, replace=replace)
    check_distinct_keys(resource)
    for name, op, text in resource.ops:
        if name == "match" and text and op in (AlterConfigOp.SET, AlterConfigOp.APPEND):
            check_length(name, text)
            await context.turns.finish(in_steps(check_patterns(text)))
    return resource


async def _forward(context: AdminContext, command: IncrementalAlterConfigs) -> tuple[AlterConfigsResult, ...]:
    """Forward the command to the controller. If the call fails, each resource gets the error."""
    try:
        reply = await context.controller.call(command, TIMEOUT)
    except KafkaError as error:
        return tuple(
            await context.turns.collect(
                AlterConfigsResult(resource.type, resource.name, error.code, error.message)
                for resource in command.resources
            )
        )
    assert isinstance(reply, IncrementalAlterConfigsReply)
    return reply.resources
