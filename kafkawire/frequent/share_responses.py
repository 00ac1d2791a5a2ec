"""Encodes the responses of ShareFetch and ShareAcknowledge. Large batches stay in their files."""

from collections.abc import Mapping, Sequence
from struct import Struct
from typing import Any, Final

import msgspec

from kafkawire.aliases import TopicIdPartition
from kafkawire.apis import ApiKey
from kafkawire.codec.primitives import compact_nullable
from kafkawire.codec.varints import unsigned
from kafkawire.errors import KafkaError
from kafkawire.frequent.endpoints import NodeEndpoint, endpoint_array

_INT32: Final = Struct(">i")
_HEAD: Final = Struct(">ixih")
"""Correlation id, no tags, throttle time and error code."""
_FETCHED: Final = Struct(">ihxh")
"""Partition, error code, no message, and the error code of the acknowledgements."""
_ACKNOWLEDGED: Final = Struct(">ih")
_LEADER: Final = Struct(">iix")
_ACQUIRED: Final = Struct(">qqhx")
_NO_LEADER: Final = _LEADER.pack(-1, -1)
_LOCK_TIME_FROM: Final = 2
"""The first version of ShareAcknowledge whose response has the lock time."""
_CLAIM_GRACE_TAG: Final = unsigned(1) + unsigned(10_000) + unsigned(_INT32.size)
"""The number of tagged fields, the tag, and the size."""
_IN_MEMORY: Final = (bytes, memoryview)


class ShareResult(msgspec.Struct, gc=False):
    """The result of one partition. ShareAcknowledge sends the acknowledgements' error and the leader."""

    error_code: int = 0
    acknowledge_error_code: int = 0
    acknowledge_error_message: str | None = None
    leader: tuple[int, int] | None = None
    """The leader's id and epoch, for a client that has asked the wrong broker."""
    batches: Sequence[Any] = ()
    """Bytes, memoryviews, or payloads that the response has as parts of their own."""
    size: int = 0
    """Bytes of all batches."""
    acquired: Sequence[tuple[int, int, int]] = ()
    """First offset, last offset and delivery count."""


def encode_share_response(
    request: tuple[int, int, int],
    lock_ms: int,
    results: Mapping[TopicIdPartition, ShareResult],
    endpoints: Sequence[NodeEndpoint] = (),
    error: KafkaError | None = None,
    claim_grace_ms: int = 0,
) -> list[Any]:
    """The parts of the frame that answers (API key, version, correlation id): bytes, and payloads."""
    key, version, correlation_id = request
    is_fetch = key == ApiKey.SHARE_FETCH
    out: list[Any] = [b"", _HEAD.pack(correlation_id, 0, error.code if error else 0)]
    out.append(compact_nullable(error.message or None) if error else b"\0")
    if is_fetch or version >= _LOCK_TIME_FROM:
        out.append(_INT32.pack(lock_ms))
    topics: dict[bytes, list[tuple[int, ShareResult]]] = {}
    for (topic_id, index), result in results.items():
        topics.setdefault(topic_id, []).append((index, result))
    out.append(unsigned(len(topics) + 1))
    payloads: list[int] = []
    for topic_id, partitions in topics.items():
        out += (topic_id, unsigned(len(partitions) + 1))
        for index, result in partitions:
            _write_partition(out, payloads, index, result, is_fetch=is_fetch)
        out.append(b"\0")
    tags = _CLAIM_GRACE_TAG + _INT32.pack(claim_grace_ms) if is_fetch and claim_grace_ms else b"\0"
    out += (endpoint_array(endpoints), tags)
    return _frame(out, payloads)


def _write_partition(
    out: list[Any], payloads: list[int], index: int, result: ShareResult, *, is_fetch: bool
) -> None:
    """Append a partition to `out`, and the positions of its payloads to `payloads`."""
    code = result.acknowledge_error_code
    out += (
        _FETCHED.pack(index, result.error_code, code) if is_fetch else _ACKNOWLEDGED.pack(index, code),
        compact_nullable(result.acknowledge_error_message),
        _NO_LEADER if result.leader is None else _LEADER.pack(*result.leader),
    )
    if is_fetch:
        out.append(unsigned(result.size + 1))
        payloads += [at for at, part in enumerate(result.batches, len(out)) if type(part) not in _IN_MEMORY]
        out += result.batches
        out.append(unsigned(len(result.acquired) + 1))
        out += [_ACQUIRED.pack(*acquired) for acquired in result.acquired]
    out.append(b"\0")


def _frame(out: list[Any], payloads: list[int]) -> list[Any]:
    """Put the frame's size into the first piece, and join the pieces between the payloads."""
    if not payloads:
        out[0] = _INT32.pack(sum(map(len, out)))
        return [b"".join(out)]
    out[0] = _INT32.pack(sum(len(part) if type(part) in _IN_MEMORY else part.size for part in out))
    parts: list[Any] = []
    start = 0
    for position in payloads:
        if position > start:
            parts.append(b"".join(out[start:position]))
        parts.append(out[position])
        start = position + 1
    return [*parts, b"".join(out[start:])]
