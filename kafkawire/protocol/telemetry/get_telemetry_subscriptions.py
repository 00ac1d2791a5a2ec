"""The messages of GetTelemetrySubscriptions (key 71)."""

from uuid import UUID

from kafkawire.codec.declarations import Int8, Int16, Int32, Message


class GetTelemetrySubscriptionsRequest(Message):
    """Asks which metrics to push. A client without an instance id gets a new id."""

    client_instance_id: UUID | None = None


class GetTelemetrySubscriptionsResponse(Message):
    """The prefixes of the wanted metrics, and the terms of a push."""

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    client_instance_id: UUID | None = None
    subscription_id: Int32 = 0
    accepted_compression_types: list[Int8] = []
    push_interval_ms: Int32 = 0
    telemetry_max_bytes: Int32 = 0
    delta_temporality: bool = False
    requested_metrics: list[str] = []
