"""Hand-written codecs for Heartbeat and OffsetCommit, which thousands of members send constantly.

Source: `HeartbeatRequest.json`, `OffsetCommitRequest.json` and their responses of Kafka 4.2. Heartbeat 3 adds
the instance id, 4 is flexible. OffsetCommit has a retention time from 2 to 4 only. Version 6 adds the leader
epoch, 7 the instance id, 8 is flexible, 9 supports KIP-848 groups, 10 uses topic ids.
"""

from collections.abc import Callable, Iterable
from struct import Struct
from struct import error as struct_error
from typing import NamedTuple
from uuid import UUID

from kafkawire.apis import APIS, Api, ApiKey
from kafkawire.codec.primitives import invalid
from kafkawire.codec.reader import FieldReader
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.kernels.offset_commits import encode_results, read_topics

MAX_COMMITTED_PARTITIONS = 100_000
"""Limit of the partitions in one OffsetCommit. Each takes far more memory than wire bytes."""

_HEARTBEAT = APIS[ApiKey.HEARTBEAT]
_OFFSET_COMMIT = APIS[ApiKey.OFFSET_COMMIT]

_HEARTBEAT_0 = Struct(">iih")  # size and correlation id, error code
_HEARTBEAT_1 = Struct(">iiih")  # throttle time
_FLEXIBLE_HEARTBEAT = Struct(">iiBihB")  # tags of the header and of the body
_NO_THROTTLE = bytes(4)
_FRAME_HEADER = Struct(">ii")


class HeartbeatRequest(NamedTuple):
    """A member's heartbeat. `instance_id` identifies a static member (KIP-345)."""

    group_id: str
    generation: int
    member_id: str
    instance_id: str | None


class CommittedPartition(NamedTuple):
    """A partition's committed offset. If omitted, `leader_epoch` is -1 and `metadata` is None."""

    partition: int
    offset: int
    leader_epoch: int
    metadata: str | None


class CommittedTopic(NamedTuple):
    """A topic's committed offsets.

    Versions 2 to 9 have `name`, later versions `topic_id` (None for zeros). The unused field is empty or
    None.
    """

    name: str
    topic_id: UUID | None
    partitions: list[CommittedPartition]


class OffsetCommitRequest(NamedTuple):
    """`generation` is the member epoch in a KIP-848 group. `retention_ms` is -1 if omitted."""

    group_id: str
    generation: int
    member_id: str
    instance_id: str | None
    retention_ms: int
    topics: list[CommittedTopic]


def decode_heartbeat_request(version: int, body: memoryview) -> HeartbeatRequest:
    """Decode a Heartbeat request. Trailing bytes are ignored.

    Raises KafkaError: INVALID_REQUEST for invalid lengths, UNSUPPORTED_VERSION.
    """
    return _decode(_HEARTBEAT, version, body, _heartbeat)


def decode_offset_commit_request(version: int, body: memoryview) -> OffsetCommitRequest:
    """Decode an OffsetCommit request. Trailing bytes are ignored.

    Raises KafkaError: INVALID_REQUEST for invalid lengths or counts, UNSUPPORTED_VERSION.
    """
    return _decode(_OFFSET_COMMIT, version, body, _offset_commit)


def encode_heartbeat_response(version: int, correlation_id: int, error_code: int) -> bytes:
    """Encode the whole response frame."""
    if version >= 4:
        return _FLEXIBLE_HEARTBEAT.pack(12, correlation_id, 0, 0, error_code, 0)
    if version >= 1:
        return _HEARTBEAT_1.pack(10, correlation_id, 0, error_code)
    return _HEARTBEAT_0.pack(6, correlation_id, error_code)


def encode_offset_commit_response(
    version: int,
    correlation_id: int,
    topics: Iterable[tuple[str, UUID | None, Iterable[tuple[int, int]]]],
) -> bytes:
    """The whole frame; `topics` are (name, topic id, (partition, error code) for each partition)."""
    body = (_NO_THROTTLE if version >= 3 else b"") + encode_results(version, topics)
    if version >= 8:  # the header and the body end with their tags
        return b"".join((_FRAME_HEADER.pack(len(body) + 6, correlation_id), b"\x00", body, b"\x00"))
    return _FRAME_HEADER.pack(len(body) + 4, correlation_id) + body


def _decode[R](api: Api, version: int, body: memoryview, read: Callable[[int, FieldReader], R]) -> R:
    if not api.accepts(version):
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"{api.name} version {version}")
    try:
        return read(version, FieldReader(body, compact=api.is_flexible(version)))
    except IndexError, struct_error:
        raise invalid(f"the {api.name} request is incomplete") from None
    except UnicodeDecodeError:
        raise invalid(f"a string in the {api.name} request is not UTF-8") from None


def _heartbeat(version: int, reader: FieldReader) -> HeartbeatRequest:
    group_id = reader.string()
    generation = reader.int32()
    member_id = reader.string()
    instance_id = reader.nullable_string() if version >= 3 else None
    if version >= 4:
        reader.skip_tags()
    return HeartbeatRequest(group_id, generation, member_id, instance_id)


def _offset_commit(version: int, reader: FieldReader) -> OffsetCommitRequest:
    group_id = reader.string()
    generation = reader.int32()
    member_id = reader.string()
    instance_id = reader.nullable_string() if version >= 7 else None
    retention_ms = reader.int64() if version <= 4 else -1
    topics = read_topics(reader, version, MAX_COMMITTED_PARTITIONS, CommittedTopic, CommittedPartition)
    reader.skip_tags()
    return tuple.__new__(
        OffsetCommitRequest, (group_id, generation, member_id, instance_id, retention_ms, topics)
    )
