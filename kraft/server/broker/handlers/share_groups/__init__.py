"""Requests about share groups and their offsets. A handler is imported with its first request."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from importlib import import_module
from typing import Any

from kafkawire.apis import APIS, ApiKey
from kraft.server.broker.context import BrokerContext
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
    return {key: _on_first_use(context, key) for key in _KEYS}


def _on_first_use(context: BrokerContext, key: ApiKey) -> MessageHandler:
    @cache
    def handler() -> Any:
        return getattr(import_module(f"{__name__}.{key.name.lower()}"), f"{APIS[key].name}Handler")(context)

    def handle(*arguments: Any) -> Any:
        return handler()(*arguments)

    return handle
