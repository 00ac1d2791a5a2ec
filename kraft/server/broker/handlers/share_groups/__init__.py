"""Requests about share groups and their offsets."""

from __future__ import annotations

from collections.abc import Mapping

from kafkawire.apis import APIS, ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.at_first_use import AtFirstUse
from kraft.server.broker.network.dispatch import MessageHandler

_KEYS = (
    ApiKey.SHARE_GROUP_HEARTBEAT,
    ApiKey.SHARE_GROUP_DESCRIBE,
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS,
    ApiKey.ALTER_SHARE_GROUP_OFFSETS,
    ApiKey.DELETE_SHARE_GROUP_OFFSETS,
)


def message_handlers(context: BrokerContext) -> Mapping[ApiKey, MessageHandler]:
    """Requests that are decoded as messages."""
    return {
        key: AtFirstUse(f"share_groups.{key.name.lower()}:{APIS[key].name}Handler", context) for key in _KEYS
    }
