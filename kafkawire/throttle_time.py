"""Sets `throttle_time_ms` in a response that is already encoded (KIP-124, KIP-219).

Handlers therefore know nothing of quotas, and only a throttled client pays for the field.
"""

from collections.abc import Sequence
from functools import cache
from struct import Struct, calcsize
from typing import Final

from kafkawire.apis import DECLARED_APIS, ApiKey
from kafkawire.codec.declarations import Fixed
from kafkawire.codec.layouts import Layout, layout_of
from kafkawire.messages import decode_response, encode_response, response_class

_FIELD: Final = "throttle_time_ms"
_INT32: Final = Struct(">i")
_HEAD: Final = 8
"""Bytes of a frame's size and correlation id."""


def has_throttle_time(key: int, version: int) -> bool:
    """Whether responses of this version have the field."""
    return _FIELD in _layout(key, version).fields


def with_throttle_time[Payload](
    key: int, version: int, parts: Sequence[bytes | Payload], throttle_ms: int
) -> Sequence[bytes | Payload]:
    """The parts of a frame with the throttle time. A response without the field stays as it is."""
    if not has_throttle_time(key, version):
        return parts
    value = _INT32.pack(throttle_ms)
    position = _fixed_position(key, version)
    if position is not None and isinstance(first := parts[0], bytes) and len(first) >= position + 4:
        return [first[:position] + value + first[position + 4 :], *parts[1:]]
    frame = b"".join(parts)  # type: ignore[arg-type] # only fetches have payloads, and their field comes first
    # Produce ends with the field, unless tags follow. Decoding its long responses would hold the event loop.
    no_tags = bytes(_layout(key, version).flexible)
    if key == ApiKey.PRODUCE and frame.endswith(end := bytes(4) + no_tags):
        return [frame[: -len(end)] + value + no_tags]
    response = decode_response(key, version, memoryview(frame)[4:])
    response.throttle_time_ms = throttle_ms
    return [encode_response(key, version, _INT32.unpack_from(frame, 4)[0], response)]


@cache
def _layout(key: int, version: int) -> Layout:
    return layout_of(response_class(key), version, DECLARED_APIS[key].is_flexible(version))


@cache
def _fixed_position(key: int, version: int) -> int | None:
    """The field's position in a frame; None if a field of variable size comes first."""
    layout = _layout(key, version)
    position = _HEAD + layout.flexible  # a flexible header ends with an empty list of tags
    for name, kind in layout.fields.items():
        if name == _FIELD:
            break
        if not isinstance(kind, Fixed):
            return None
        position += calcsize(f">{kind.code}")
    return position
