"""The controller call that AlterConfigs and IncrementalAlterConfigs share."""

from __future__ import annotations

import asyncio

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kraft.broker.context import BrokerContext
from kraft.broker.handlers.configs.listener_changes import changes_listeners, checked_listeners
from kraft.broker.handlers.long_lists import split_in_steps
from metadata.controller.commands.all_commands import (
    AlterConfigsResult,
    IncrementalAlterConfigs,
    IncrementalAlterConfigsReply,
)
from metadata.controller.decision import brief

TIMEOUT = 30.0
"""Seconds to wait for the controller; these requests carry no timeout."""


async def change_configs(
    context: BrokerContext, command: IncrementalAlterConfigs
) -> tuple[AlterConfigsResult, ...]:
    """Forward the resources that pass the broker's own checks. Returns a result for every resource."""
    passed, unchecked = await context.turns.finish(split_in_steps(changes_listeners, command.resources))
    refused = []
    for each in unchecked:
        try:
            passed.append(await checked_listeners(context, each, replace=command.replace))
        except KafkaError as error:
            refused.append(AlterConfigsResult(each.type, each.name, error.code, brief(error)))
        await asyncio.sleep(0)  # a long list must not hold the event loop
    return (*await _forward(context, replace(command, resources=tuple(passed))), *refused)


async def _forward(
    context: BrokerContext, command: IncrementalAlterConfigs
) -> tuple[AlterConfigsResult, ...]:
    """Forward the command to the controller. If the call fails, each resource gets the error."""
    try:
        reply = await context.controller.call(command, TIMEOUT)
    except KafkaError as error:
        return tuple(
            await context.turns.collect(
                AlterConfigsResult(each.type, each.name, error.code, error.message)
                for each in command.resources
            )
        )
    assert isinstance(reply, IncrementalAlterConfigsReply)
    return reply.resources
