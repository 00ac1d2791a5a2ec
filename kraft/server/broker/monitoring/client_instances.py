"""Tracks the clients that push metrics, and keeps the latest push of each (Kafka's `ClientMetricsManager`).

Times are monotonic seconds.
"""

import math
from collections import OrderedDict
from collections.abc import Mapping, Sequence
from typing import Final
from uuid import UUID

import msgspec

from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.telemetry.push_telemetry import PushTelemetryRequest
from kraft.server.broker.monitoring.otlp import DataPoint
from kraft.server.broker.monitoring.subscriptions import MetricsSubscriptions, WantedMetrics

MAX_INSTANCES: Final = 16_384
"""Kafka's limit. A further client evicts the least recently seen client."""
MAX_POINTS: Final = 2000
"""Series of one client."""
MAX_HELD_BYTES: Final = 32 * 1024 * 1024
"""Memory for the points of all clients, by `size_of_point`."""
MIN_EXPIRY: Final = 60.0
_EXPIRED_AT_ONCE: Final = 8


def size_of_point(point: DataPoint) -> int:
    """An estimate of a point's bytes in memory."""
    return 200 + len(point.name) + sum(160 + len(key) + len(value) for key, value in point.attributes)


class ClientInstance(msgspec.Struct, gc=False):
    """One producer, consumer or admin client. `selectors` has the client's value of each selector."""

    instance_id: UUID
    selectors: Mapping[str, str]
    wanted: WantedMetrics
    seen_at: float = -math.inf
    next_get: float = -math.inf
    next_push: float = -math.inf
    """Earlier requests are throttled."""
    terminated: bool = False
    points: Sequence[DataPoint] = ()
    size: int = 0

    def is_expired(self, now: float) -> bool:
        """Whether the client has missed three pushes, or has closed. Its last push stays for a minute."""
        timeout = 0 if self.terminated else 3 * self.wanted.interval_ms / 1000
        return now - self.seen_at > max(MIN_EXPIRY, timeout)

    def admit_get(self, now: float) -> None:
        """Allow one GetTelemetrySubscriptions in each interval. Raises KafkaError."""
        if now < self.next_get:
            raise KafkaError(ErrorCode.THROTTLING_QUOTA_EXCEEDED)
        # Clients jitter their first push, which may therefore come early.
        self.next_get = now + self.wanted.interval_ms / 1000
        self.next_push = now

    def admit_push(self, push: PushTelemetryRequest, max_bytes: int, now: float) -> None:
        """Allow one PushTelemetry in each interval, and a last push at any time. Raises KafkaError."""
        if self.terminated:
            raise KafkaError(ErrorCode.INVALID_REQUEST)
        self.terminated = push.terminating
        if now < self.next_push and not push.terminating:
            raise KafkaError(ErrorCode.THROTTLING_QUOTA_EXCEEDED)
        # After the next two errors, the client asks for its subscription at once.
        self.next_get = now
        self.next_push = now + self.wanted.interval_ms / 1000
        if push.subscription_id != self.wanted.subscription_id(self.instance_id):
            raise KafkaError(ErrorCode.UNKNOWN_SUBSCRIPTION_ID)
        if push.compression_type not in tuple(Compression):
            raise KafkaError(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE)
        self.next_get = self.next_push
        if len(push.metrics) > max_bytes:
            raise KafkaError(ErrorCode.TELEMETRY_TOO_LARGE)


class ClientInstances:
    """The clients of one broker, the least recently seen first."""

    def __init__(self, max_instances: int = MAX_INSTANCES, max_bytes: int = MAX_HELD_BYTES) -> None:
        self.subscriptions = MetricsSubscriptions()
        self.by_id: OrderedDict[UUID, ClientInstance] = OrderedDict()
        self.cut_pushes = 0
        """Pushes that a limit has shortened or dropped."""
        self._max_instances = max_instances
        self._room = max_bytes

    def seen(
        self, instance_id: UUID, selectors: Mapping[str, str], wanted: WantedMetrics, now: float
    ) -> ClientInstance:
        """Find or add the sender of a request. A client starts afresh when its subscriptions change."""
        instance = self.by_id.get(instance_id)
        if instance is None or instance.wanted != wanted:
            self.forget(instance_id)
            instance = ClientInstance(instance_id, selectors, wanted)
            self.by_id[instance_id] = instance
        instance.seen_at = now
        self.by_id.move_to_end(instance_id)
        for _ in range(_EXPIRED_AT_ONCE):
            oldest = next(iter(self.by_id.values()))
            if len(self.by_id) <= self._max_instances and not oldest.is_expired(now):
                break
            self.forget(oldest.instance_id)
        return instance

    def keep(self, instance: ClientInstance, points: Sequence[DataPoint], size: int) -> None:
        """Replace a client's points by points of `size` bytes, within the limits."""
        if self.by_id.get(instance.instance_id) is not instance:
            return
        room = self._room + instance.size
        self.cut_pushes += size > room or len(points) > MAX_POINTS
        instance.points, instance.size = ((), 0) if size > room else (points[:MAX_POINTS], size)
        self._room = room - instance.size

    def forget(self, instance_id: UUID) -> None:
        """Drop a client and its points."""
        if (instance := self.by_id.pop(instance_id, None)) is not None:
            self._room += instance.size
