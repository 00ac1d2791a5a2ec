"""The controller call that AlterConfigs and IncrementalAlterConfigs share."""

from __future__ import annotations

from kafkawire.errors import KafkaError
from kraft.broker.peers.controller_channel import ControllerChannel
from metadata.controller.commands.all_commands import (
    AlterConfigsResult,
    IncrementalAlterConfigs,
    IncrementalAlterConfigsReply,
)

TIMEOUT = 30.0
"""Seconds to wait for the controller; these requests carry no timeout."""


async def change_configs(
    controller: ControllerChannel, command: IncrementalAlterConfigs
) -> tuple[AlterConfigsResult, ...]:
    """Forward the command to the controller. If the call fails, each resource gets the error."""
    try:
        reply = await controller.call(command, TIMEOUT)
    except KafkaError as error:
        return tuple(
            AlterConfigsResult(each.type, each.name, error.code, error.message) for each in command.resources
        )
    assert isinstance(reply, IncrementalAlterConfigsReply)
    return reply.resources
