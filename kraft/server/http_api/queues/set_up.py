"""Gives the queue of an HTTP worker the settings that the SDK's workers give theirs."""

from typing import Final

from kafkawire.access.acls import AclOperation, ResourceType
from kraft.server.http_api.call import RestCall
from kraft.server.security.audit import AuditedAction
from metadata.levels import SHARE_VERSION, level_of

_ISOLATION: Final = "share.isolation.level"
"""The key that each of the project's ways to a queue sets."""


def needs_set_up(call: RestCall, queue: str) -> bool:
    """Whether nobody has set up the queue, and the caller may see its settings."""
    if _ISOLATION in call.context.metadata.image.configs.group(queue):
        return False
    reading = AuditedAction(AclOperation.DESCRIBE_CONFIGS, ResourceType.GROUP, queue)
    return call.callers.would_allow(call.caller, reading)


async def set_up_queue(call: RestCall, queue: str, topic: str) -> None:
    """Store the settings with the caller's permissions. Raises one of FAILURES."""
    from kraft.sdk.queues.group_settings import configure_group

    share_version = level_of(call.context.metadata.image, SHARE_VERSION)
    async with call.client.runtime() as runtime:
        await configure_group(runtime, topic, queue, {}, share_version)
