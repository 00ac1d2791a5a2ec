"""The records of `__consumer_offsets` for classic groups and offsets, in Kafka's formats.

    key    version int16 · …
      0, 1   group string · topic string · partition int32            a committed offset (1 is written)
      2      group string                                             a classic group
    value of an offset, version int16 ·
      4      offset int64 · leader epoch int32 · metadata string · committed ms int64 ·        (written)
             tag 0: topic id uuid, if known; compact lengths (KIP-482)
      3      the same with plain lengths and without the topic's id
      1      offset int64 · metadata string · committed ms int64 · expires ms int64            (written
             for a commit with its own retention)
    value of a group, version int16 (3 is written) · protocol type string · generation int32 ·
      protocol string? · leader string? · state since ms int64 · [member]
      member  id string · instance id string? · client id string · client host string ·
              rebalance timeout ms int32 · session timeout ms int32 · subscription bytes · assignment bytes

A null value is a tombstone. Other key versions belong to KIP-848 groups, share groups and future types.
Source: Kafka's `OffsetCommitKey.json`, `OffsetCommitValue.json`, `GroupMetadataKey.json`,
`GroupMetadataValue.json`, `GroupCoordinatorRecordHelpers`.
"""

import struct
from collections.abc import Callable, Iterable
from functools import lru_cache
from struct import Struct
from typing import Final, NamedTuple

import msgspec

from coordinator.decision import LogRecord
from kafkawire.codec.primitives import plain_string
from kafkawire.codec.reader import FieldReader
from kafkawire.codec.varints import unsigned
from kafkawire.errors import ErrorCode, KafkaError

OFFSET_KEY: Final = 1
GROUP_KEY: Final = 2
SHARE_KEYS: Final = range(10, 16)

MAX_STRING: Final = 32_767
"""Bytes of the longest text that a record can hold."""

NO_EXPIRY: Final = -1
NO_LEADER_EPOCH: Final = -1

NO_TOPIC_ID: Final = bytes(16)
"""The topic id of a record that has no id."""

_OFFSET_VALUE: Final = 4
_OFFSET_VALUE_WITH_EXPIRY: Final = 1
_LEADER_EPOCH_FROM: Final = 3
_GROUP_VALUE: Final = 3
_FLEXIBLE_FROM: Final = 4
_KNOWN_KEYS: Final = 16_384
_LONGEST_KNOWN: Final = 512
"""Bounds of the key cache: its entries, and the bytes of a key. Clients choose the keys."""

_INT16 = Struct(">h")
_INT32 = Struct(">i")
_INT64 = Struct(">q")
_INT64_PAIR = Struct(">qq")
_OFFSET_FRONT = Struct(">hqi")
_OLD_OFFSET_FRONT = Struct(">hq")
_TIMEOUTS = Struct(">ii")
_BARE_OFFSET = Struct(">hqiBq3s16s")
_BARE_TEXT: Final = 1
"""The compact length of an empty text."""
_NO_TEXT: Final = bytes((_BARE_TEXT,))
_TOPIC_ID_TAG: Final = 0
_TOPIC_ID_FRONT: Final = bytes((1, _TOPIC_ID_TAG, 16))
"""Bytes before the topic's id: the number of tagged fields, the tag, the size."""
_WRITTEN_OFFSET = _INT16.pack(_OFFSET_VALUE)
_VERSIONED_KEY = _INT16.pack(OFFSET_KEY)


class OffsetKey(NamedTuple):
    """The group and partition of a committed offset."""

    group_id: str
    topic: str
    partition: int


class GroupKey(NamedTuple):
    """The key of a classic group."""

    group_id: str


class OtherKey(NamedTuple):
    """A key whose version belongs to neither a classic group nor an offset."""

    version: int


GroupRecordKey = OffsetKey | GroupKey | OtherKey


class CommittedOffset(msgspec.Struct, frozen=True):
    """A committed offset.

    `committed_ms` and `expires_ms` are wall clock milliseconds; NO_EXPIRY means the broker's retention.
    `record_offset` is the record's log offset, -1 before the append. `topic_id` distinguishes topics of the
    same name.
    """

    offset: int
    leader_epoch: int
    metadata: str
    committed_ms: int
    expires_ms: int = NO_EXPIRY
    record_offset: int = -1
    topic_id: bytes = NO_TOPIC_ID


class MemberValue(msgspec.Struct, frozen=True):
    """A stored member. Timeouts are milliseconds, -1 in old record versions."""

    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    rebalance_timeout_ms: int
    session_timeout_ms: int
    subscription: bytes
    assignment: bytes


class GroupValue(msgspec.Struct, frozen=True):
    """A classic group after a rebalance, or without members. `since_ms` is -1 where it is not known."""

    protocol_type: str
    generation: int
    protocol: str | None
    leader: str | None
    since_ms: int
    members: tuple[MemberValue, ...]


# -- keys -----------------------------------------------------------------------------------------


def encode_offset_key(group_id: str, topic: str, partition: int) -> bytes:
    """The key of a committed offset."""
    return offset_key_front(group_id, topic) + _INT32.pack(partition)


def offset_key_front(group_id: str, topic: str) -> bytes:
    """The bytes of such a key before its partition."""
    return _VERSIONED_KEY + plain_string(group_id) + plain_string(topic)


def encode_group_key(group_id: str) -> bytes:
    """The key of a classic group."""
    return _INT16.pack(GROUP_KEY) + plain_string(group_id)


def decode_key(key: bytes) -> GroupRecordKey:
    """Decode a key. Offset keys are cached, since groups commit the same partitions repeatedly.

    Raises KafkaError(CORRUPT_MESSAGE).
    """
    comes_again = len(key) <= _LONGEST_KNOWN and key.startswith(_VERSIONED_KEY)
    return _known_key(key) if comes_again else _decoded_key(key)


def _decoded_key(key: bytes) -> GroupRecordKey:
    return _decoded("key", key, _read_key)


_known_key = lru_cache(_KNOWN_KEYS)(_decoded_key)


def _read_key(reader: FieldReader, version: int) -> GroupRecordKey:
    if version in (0, OFFSET_KEY):
        return OffsetKey(reader.string(), reader.string(), reader.int32())
    if version == GROUP_KEY:
        return GroupKey(reader.string())
    return OtherKey(version)


# -- values ---------------------------------------------------------------------------------------


def encode_offset(committed: CommittedOffset) -> bytes:
    """The value of a committed offset, in the version that Kafka writes."""
    offset = committed.offset
    leader_epoch = committed.leader_epoch
    committed_ms = committed.committed_ms
    if committed.expires_ms != NO_EXPIRY:
        front = _OLD_OFFSET_FRONT.pack(_OFFSET_VALUE_WITH_EXPIRY, offset)
        return front + _text(committed.metadata) + _INT64_PAIR.pack(committed_ms, committed.expires_ms)
    front = _OFFSET_FRONT.pack(_OFFSET_VALUE, offset, leader_epoch)
    return front + _compact_text(committed.metadata) + _offset_end(committed_ms, committed.topic_id)


def offset_records(
    group_id: str, topic: str, topic_id: bytes, offsets: Iterable[tuple[str, int, int, int, str]], now_ms: int
) -> list[LogRecord]:
    """The records of one topic's offsets (see `NewOffset`), which have no expiry of their own."""
    key_front = offset_key_front(group_id, topic)
    end = _offset_end(now_ms, topic_id)
    bare_end = _NO_TEXT + end
    pack_index = _INT32.pack
    pack_front = _OFFSET_FRONT.pack
    return [
        LogRecord(
            key_front + pack_index(partition),
            pack_front(_OFFSET_VALUE, offset, epoch) + (_compact_text(text) + end if text else bare_end),
        )
        for _, partition, offset, epoch, text in offsets
    ]


def _offset_end(committed_ms: int, topic_id: bytes) -> bytes:
    tags = b"\x00" if topic_id == NO_TOPIC_ID else _TOPIC_ID_FRONT + topic_id
    return _INT64.pack(committed_ms) + tags


def decode_offset(value: bytes, record_offset: int = -1) -> CommittedOffset:
    """A value of version 0 to 4. Raises KafkaError(CORRUPT_MESSAGE)."""
    if value[:2] == _WRITTEN_OFFSET and len(value) == _BARE_OFFSET.size:
        # Fast path for the usual record: the current version, without metadata.
        _, offset, leader_epoch, text, committed_ms, front, topic_id = _BARE_OFFSET.unpack(value)
        if text == _BARE_TEXT and front == _TOPIC_ID_FRONT:
            return CommittedOffset(offset, leader_epoch, "", committed_ms, NO_EXPIRY, record_offset, topic_id)
    return _decoded("offset", value, lambda reader, version: _read_offset(reader, version, record_offset))


def _read_offset(reader: FieldReader, version: int, record_offset: int) -> CommittedOffset:
    _check_version(version)
    offset = reader.int64()
    leader_epoch = reader.int32() if version >= _LEADER_EPOCH_FROM else NO_LEADER_EPOCH
    metadata = reader.string()
    committed_ms = reader.int64()
    expires_ms = reader.int64() if version == _OFFSET_VALUE_WITH_EXPIRY else NO_EXPIRY
    tagged = reader.tags().get(_TOPIC_ID_TAG)
    topic_id = NO_TOPIC_ID if tagged is None else tagged.uuid()
    return CommittedOffset(offset, leader_epoch, metadata, committed_ms, expires_ms, record_offset, topic_id)


def encode_group(group: GroupValue) -> bytes:
    """The value of a classic group, in the version that Kafka writes."""
    parts = [
        _INT16.pack(_GROUP_VALUE),
        _text(group.protocol_type),
        _INT32.pack(group.generation),
        _text(group.protocol),
        _text(group.leader),
        _INT64.pack(group.since_ms),
        _INT32.pack(len(group.members)),
    ]
    for member in group.members:
        parts += (
            _text(member.member_id),
            _text(member.instance_id),
            _text(member.client_id),
            _text(member.client_host),
            _TIMEOUTS.pack(member.rebalance_timeout_ms, member.session_timeout_ms),
            _INT32.pack(len(member.subscription)),
            member.subscription,
            _INT32.pack(len(member.assignment)),
            member.assignment,
        )
    return b"".join(parts)


def decode_group(value: bytes) -> GroupValue:
    """A value of version 0 to 4. Raises KafkaError(CORRUPT_MESSAGE)."""
    return _decoded("group", value, _read_group)


def _read_group(reader: FieldReader, version: int) -> GroupValue:
    _check_version(version)
    protocol_type = reader.string()
    generation = reader.int32()
    protocol = reader.nullable_string()
    leader = reader.nullable_string()
    since_ms = reader.int64() if version >= 2 else -1
    members = tuple(_read_member(reader, version) for _ in reader.items())
    return GroupValue(protocol_type, generation, protocol, leader, since_ms, members)


def _read_member(reader: FieldReader, version: int) -> MemberValue:
    member_id = reader.string()
    instance_id = reader.nullable_string() if version >= 3 else None
    client_id = reader.string()
    client_host = reader.string()
    rebalance_timeout_ms = reader.int32() if version >= 1 else -1
    session_timeout_ms = reader.int32()
    if rebalance_timeout_ms < 0:
        rebalance_timeout_ms = session_timeout_ms
    subscription = bytes(reader.nullable_bytes() or b"")
    assignment = bytes(reader.nullable_bytes() or b"")
    reader.tags()
    return MemberValue(
        member_id,
        instance_id,
        client_id,
        client_host,
        rebalance_timeout_ms,
        session_timeout_ms,
        subscription,
        assignment,
    )


# -- both -----------------------------------------------------------------------------------------


def storable(client_id: str) -> str:
    """The client id, cut to MAX_STRING bytes. An id that is not UTF-8 grows when its request is decoded."""
    if len(client_id) * 4 <= MAX_STRING:
        return client_id
    return client_id.encode()[:MAX_STRING].decode(errors="ignore")


def _text(value: str | None) -> bytes:
    if value is None:
        return b"\xff\xff"
    encoded = value.encode()
    return _INT16.pack(len(encoded)) + encoded


def _compact_text(value: str) -> bytes:
    encoded = value.encode()
    return unsigned(len(encoded) + 1) + encoded


def _check_version(version: int) -> None:
    if not 0 <= version <= _FLEXIBLE_FROM:
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"a value of version {version}")


def _decoded[T](what: str, data: bytes, read: Callable[[FieldReader, int], T]) -> T:
    try:
        version: int = _INT16.unpack_from(data)[0]
        compact = what != "key" and version >= _FLEXIBLE_FROM
        return read(FieldReader(memoryview(data), compact=compact, position=2), version)
    except (IndexError, struct.error, UnicodeDecodeError, KafkaError) as error:
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"an unreadable {what}: {error}") from error
