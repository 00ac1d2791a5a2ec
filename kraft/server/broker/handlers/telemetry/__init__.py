"""Requests by which clients push their metrics (KIP-714)."""

from collections.abc import Mapping
from functools import partial

from kafkawire.apis import ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.telemetry.get_telemetry_subscriptions import get_telemetry_subscriptions
from kraft.server.broker.handlers.telemetry.push_telemetry import PushTelemetryHandler
from kraft.server.broker.network.dispatch import MessageHandler


def message_handlers(context: BrokerContext) -> Mapping[ApiKey, MessageHandler]:
    """Requests that are decoded as messages."""
    return {
        ApiKey.GET_TELEMETRY_SUBSCRIPTIONS: partial(get_telemetry_subscriptions, context),
        ApiKey.PUSH_TELEMETRY: PushTelemetryHandler(context),
    }
