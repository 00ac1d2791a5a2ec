"""Reads the gauges and sums of OpenTelemetry's `MetricsData`, the payload of PushTelemetry.

Kafka's clients send no other types. The protobuf library is an optional extra here, and cannot parse in
steps. Field numbers are those of `opentelemetry/proto/metrics/v1/metrics.proto`.
"""

import struct
from typing import Final

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.steps import Steps

MAX_FIELDS: Final = 20_000
"""Fields of one protobuf message, such as the points of a metric."""
MAX_ATTRIBUTES: Final = 16
"""Attributes that are kept of a resource, and of a point."""
LONGEST_TEXT: Final = 256
"""Bytes that are kept of a name or value."""

_VARINT = 0
_FIXED64 = 1
_BYTES = 2
_FIXED32 = 5
_RESOURCE_METRICS: Final = 1
_RESOURCE = 1
_SCOPE_METRICS = 2
_RESOURCE_ATTRIBUTES: Final = 1
_METRICS: Final = 2
_NAME = 1
_GAUGE = 5
_SUM = 7
_POINTS = 1
_TEMPORALITY = 2
_IS_MONOTONIC = 3
_AS_DOUBLE = 4
_AS_INT = 6
_POINT_ATTRIBUTES = 7
_KEY = 1
_VALUE = 2
_STRING_VALUE = 1
_INT_VALUE = 3
_CUMULATIVE: Final = 2

Attributes = tuple[tuple[str, str], ...]


class DataPoint(msgspec.Struct, frozen=True, gc=False):
    """The value of one series of a client. A counter is a cumulative sum that only grows."""

    name: str
    attributes: Attributes
    value: float
    is_counter: bool


class _Fields:
    """The fields of one protobuf message, by wire type and number."""

    def __init__(self) -> None:
        self.varints: dict[int, int] = {}
        self.fixed: dict[int, bytes] = {}
        self.nested: dict[int, list[bytes]] = {}

    def every(self, number: int) -> list[bytes]:
        return self.nested.get(number, [])

    def last(self, number: int) -> bytes:
        return self.nested.get(number, [b""])[-1]

    def text(self, number: int) -> str:
        return self.last(number)[:LONGEST_TEXT].decode(errors="replace")


def read_points(payload: bytes, limit: int) -> Steps[list[DataPoint]]:
    """The first `limit` points. Raises KafkaError(INVALID_RECORD)."""
    points: list[DataPoint] = []
    for encoded in (yield from _read(payload)).every(_RESOURCE_METRICS):
        source = yield from _read(encoded)
        resource = yield from _read(source.last(_RESOURCE))
        shared = yield from _attributes(resource.every(_RESOURCE_ATTRIBUTES))
        for scope in source.every(_SCOPE_METRICS):
            for metric in (yield from _read(scope)).every(_METRICS):
                points += yield from _points(metric, shared, limit - len(points))
    return points


def _points(encoded: bytes, shared: Attributes, limit: int) -> Steps[list[DataPoint]]:
    metric = yield from _read(encoded)
    data = yield from _read(metric.last(_SUM) or metric.last(_GAUGE))
    is_counter = data.varints.get(_TEMPORALITY) == _CUMULATIVE and bool(data.varints.get(_IS_MONOTONIC))
    name = metric.text(_NAME)
    points = []
    for encoded_point in data.every(_POINTS)[:limit]:
        point = yield from _read(encoded_point)
        if _AS_DOUBLE in point.fixed:
            (value,) = struct.unpack("<d", point.fixed[_AS_DOUBLE])
        elif _AS_INT in point.fixed:
            (value,) = struct.unpack("<q", point.fixed[_AS_INT])
        else:
            continue
        own = yield from _attributes(point.every(_POINT_ATTRIBUTES))
        points.append(DataPoint(name, shared + own, value, is_counter))
    return points


def _attributes(pairs: list[bytes]) -> Steps[Attributes]:
    attributes = []
    for encoded in pairs[:MAX_ATTRIBUTES]:
        pair = yield from _read(encoded)
        value = yield from _read(pair.last(_VALUE))
        number = value.varints.get(_INT_VALUE)
        attributes.append((pair.text(_KEY), value.text(_STRING_VALUE) if number is None else str(number)))
    return tuple(attributes)


def _read(data: bytes) -> Steps[_Fields]:
    fields = _Fields()
    position = 0
    for _ in range(MAX_FIELDS + 1):
        yield
        if position == len(data):
            return fields
        tag, position = _varint(data, position)
        number, wire_type = divmod(tag, 8)
        size = 0
        if wire_type == _VARINT:
            fields.varints[number], position = _varint(data, position)
        elif wire_type == _BYTES:
            size, position = _varint(data, position)
            fields.nested.setdefault(number, []).append(data[position : position + size])
        elif wire_type == _FIXED64:
            size = 8
            fields.fixed[number] = data[position : position + size]
        elif wire_type == _FIXED32:
            size = 4
        else:
            raise _malformed(f"wire type {wire_type}")
        if not 0 <= size <= len(data) - position:
            raise _malformed("a truncated field")
        position += size
    raise _malformed(f"more than {MAX_FIELDS} fields in one message")


def _varint(data: bytes, position: int) -> tuple[int, int]:
    """A 64-bit number in two's complement, and the position after the number."""
    value = 0
    for index, byte in enumerate(data[position : position + 10]):
        value |= (byte & 0x7F) << 7 * index
        if byte < 0x80:
            return value - 2**64 if value >= 2**63 else value, position + index + 1
    raise _malformed("an unfinished number")


def _malformed(reason: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_RECORD, f"the pushed metrics have {reason}")
