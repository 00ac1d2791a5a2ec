"""The messages of PushTelemetry (key 72)."""

from uuid import UUID

from kafkawire.codec.declarations import Int8, Int16, Int32, Message


class PushTelemetryRequest(Message):
    """A client's metrics, as OpenTelemetry's `MetricsData`."""

    client_instance_id: UUID | None = None
    subscription_id: Int32 = 0
    terminating: bool = False
    compression_type: Int8 = 0
    metrics: bytes = b""


class PushTelemetryResponse(Message):
    """Reports whether the metrics were accepted."""

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
