"""GetTelemetrySubscriptions (key 71): the metrics that a client should push. Version 0.

Kafka asks for deltas. This broker asks for cumulative sums, which are Prometheus's counters. Such sums stay
right after a lost push, and when the client moves to another broker.
"""

from typing import Final
from uuid import uuid4

from kafkawire.compression import Compression
from kafkawire.errors import KafkaError
from kafkawire.protocol.telemetry.get_telemetry_subscriptions import (
    GetTelemetrySubscriptionsRequest,
    GetTelemetrySubscriptionsResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.telemetry.senders import sender_of
from kraft.server.broker.network.dispatch import Request

_BY_PREFERENCE: Final = (Compression.ZSTD, Compression.LZ4, Compression.GZIP, Compression.SNAPPY)


def get_telemetry_subscriptions(
    context: BrokerContext, request: Request, message: GetTelemetrySubscriptionsRequest
) -> Steps[GetTelemetrySubscriptionsResponse]:
    """Respond with the union of the subscriptions that match the client."""
    instance = yield from sender_of(context, request, message.client_instance_id or uuid4())
    try:
        instance.admit_get(instance.seen_at)
    except KafkaError as error:
        return GetTelemetrySubscriptionsResponse(error_code=error.code)
    return GetTelemetrySubscriptionsResponse(
        client_instance_id=instance.instance_id,
        subscription_id=instance.wanted.subscription_id(instance.instance_id),
        accepted_compression_types=list(_BY_PREFERENCE),
        push_interval_ms=instance.wanted.interval_ms,
        telemetry_max_bytes=context.configuration.number("telemetry.max.bytes"),
        delta_temporality=False,
        requested_metrics=list(instance.wanted.prefixes),
    )
