"""The records of `__consumer_offsets` for share groups, in Kafka's formats.

    key    version int16 · group string · …
      10  · member string    the member      13  · member string    target assignment
      11  the group's epoch                  14  · member string    current assignment
      12  the target assignment's epoch      15  the topics in the share coordinator
    value, version int16 (0), compact lengths and tagged fields (KIP-482)
      10  rack string? · client id · client host · [topic]
      11  epoch int32 · metadata hash int64
      12  epoch int32 · tag 0: time of the assignment in ms int64, unless it is 0
      13  [topic id uuid · [partition int32]]
      14  epoch int32 · previous epoch int32 · state int8 (0) · as 13
      15  initializing, then initialized: [topic id uuid · name · [partition int32]] ·
          deleting: [topic id uuid · name]

Source: Kafka's `ShareGroup*Key.json` and `ShareGroup*Value.json`.
"""

import struct
from collections.abc import Mapping
from enum import IntEnum
from struct import Struct
from typing import Final

from coordinator.decision import LogRecord
from coordinator.group.consumer.formats import (
    compact_array,
    compact_int32s,
    encode_key,
    encode_partitions,
    read_partitions,
    read_value,
)
from coordinator.group.consumer.members import PartitionSet
from coordinator.group.share.group import Current, ShareGroup, ShareMember, StoredTopics, TopicPartitions
from kafkawire.codec.primitives import compact_nullable
from kafkawire.codec.reader import FieldReader
from kafkawire.errors import ErrorCode, KafkaError


class _Key(IntEnum):
    MEMBER = 10
    EPOCH = 11
    TARGET_EPOCH = 12
    TARGET = 13
    CURRENT = 14
    STORED = 15


_INT32: Final = Struct(">i")
_INT64: Final = Struct(">q")
_EPOCH: Final = Struct(">iq")
_CURRENT: Final = Struct(">iib")
_VERSION: Final = b"\x00\x00"
_NO_TAGS: Final = b"\x00"


def _record(key: bytes, *fields: bytes, tags: bytes = _NO_TAGS) -> LogRecord:
    return LogRecord(key, b"".join((_VERSION, *fields, tags)))


def member_record(group_id: str, member: ShareMember) -> LogRecord:
    """The record of a member's own data."""
    texts = map(compact_nullable, (member.rack_id, member.client_id, member.client_host))
    topics = compact_array(map(compact_nullable, member.topics), len(member.topics))
    return _record(encode_key(_Key.MEMBER, group_id, member.member_id), *texts, topics)


def epoch_record(group_id: str, epoch: int, metadata_hash: int) -> LogRecord:
    """The record of the group's epoch."""
    return _record(encode_key(_Key.EPOCH, group_id), _EPOCH.pack(epoch, metadata_hash))


def target_epoch_record(group_id: str, epoch: int, assigned_ms: int) -> LogRecord:
    """The record that completes a target assignment."""
    tags = b"\x01\x00\x08" + _INT64.pack(assigned_ms) if assigned_ms else _NO_TAGS
    return _record(encode_key(_Key.TARGET_EPOCH, group_id), _INT32.pack(epoch), tags=tags)


def target_record(group_id: str, member_id: str, target: PartitionSet) -> LogRecord:
    """The record of a member's target assignment."""
    return _record(encode_key(_Key.TARGET, group_id, member_id), encode_partitions(target))


def current_record(group_id: str, member_id: str, current: Current) -> LogRecord:
    """The record of a member's epoch and assignment."""
    front = _CURRENT.pack(current.epoch, current.previous_epoch, 0)
    return _record(encode_key(_Key.CURRENT, group_id, member_id), front, encode_partitions(current.assigned))


def stored_record(group_id: str, stored: StoredTopics) -> LogRecord:
    """The record of the group's topics in the share coordinator."""
    deleting = (topic_id + compact_nullable(name) + _NO_TAGS for topic_id, name in stored.deleting.items())
    return _record(
        encode_key(_Key.STORED, group_id),
        _topics(stored.initializing),
        _topics(stored.initialized),
        compact_array(deleting, len(stored.deleting)),
    )


def _topics(topics: Mapping[bytes, TopicPartitions]) -> bytes:
    entries = (
        topic_id + compact_nullable(name) + compact_int32s(partitions) + _NO_TAGS
        for topic_id, (name, partitions) in topics.items()
    )
    return compact_array(entries, len(topics))


def member_tombstones(group_id: str, member_id: str) -> list[LogRecord]:
    """The records that remove a member."""
    kinds = _Key.CURRENT, _Key.TARGET, _Key.MEMBER
    return [LogRecord(encode_key(kind, group_id, member_id), None) for kind in kinds]


def group_tombstones(group_id: str) -> list[LogRecord]:
    """The records that remove a group without members."""
    return [
        LogRecord(encode_key(kind, group_id), None) for kind in (_Key.TARGET_EPOCH, _Key.STORED, _Key.EPOCH)
    ]


def replay(groups: dict[str, ShareGroup], record: LogRecord) -> None:
    """Apply a record. Any record may be a group's first, after compaction. Raises CORRUPT_MESSAGE."""
    try:
        key = FieldReader(memoryview(record.key), compact=False)
        kind = key.int16()
        group_id = key.string()
        if record.value is not None and group_id not in groups:
            groups[group_id] = ShareGroup(group_id)
        if record.value is None and kind == _Key.EPOCH:
            groups.pop(group_id, None)
        elif group_id in groups:
            _apply(groups[group_id], kind, key, record.value)
    except (IndexError, struct.error, UnicodeDecodeError, KafkaError) as error:
        raise KafkaError(
            ErrorCode.CORRUPT_MESSAGE, f"an unreadable record of a share group: {error}"
        ) from error


def _apply(group: ShareGroup, kind: int, key: FieldReader, value: bytes | None) -> None:
    match kind:
        case _Key.MEMBER:
            member_id = key.string()
            _put(group.members, member_id, read_value(value, lambda body: _read_member(body, member_id)))
            group.checked = None
        case _Key.EPOCH:
            group.epoch, group.metadata_hash = read_value(value, lambda body: body.fields(_EPOCH)) or (0, 0)
        case _Key.TARGET_EPOCH:
            group.target_epoch, group.assigned_ms = read_value(value, _read_target_epoch) or (0, 0)
        case _Key.TARGET:
            _put(group.targets, key.string(), read_value(value, read_partitions))
        case _Key.CURRENT:
            _put(group.current, key.string(), read_value(value, _read_current))
        case _:
            group.stored = read_value(value, _read_stored) or StoredTopics()
            group.checked = None


def _put[T](by_member: dict[str, T], member_id: str, value: T | None) -> None:
    if value is None:
        by_member.pop(member_id, None)
    else:
        by_member[member_id] = value


def _read_member(reader: FieldReader, member_id: str) -> ShareMember:
    rack_id = reader.nullable_string()
    client_id = reader.string()
    client_host = reader.string()
    return ShareMember(
        member_id, rack_id, client_id, client_host, tuple(reader.string() for _ in reader.items())
    )


def _read_target_epoch(reader: FieldReader) -> tuple[int, int]:
    epoch = reader.int32()
    tagged = reader.tags().get(0)
    return epoch, 0 if tagged is None else tagged.int64()


def _read_current(reader: FieldReader) -> Current:
    epoch, previous_epoch, _ = reader.fields(_CURRENT)
    return Current(epoch, previous_epoch, read_partitions(reader))


def _read_stored(reader: FieldReader) -> StoredTopics:
    initializing = _read_topics(reader)
    initialized = _read_topics(reader)
    deleting = {}
    for _ in reader.items():
        topic_id = reader.uuid()
        deleting[topic_id] = reader.string()
        reader.skip_tags()
    return StoredTopics(initializing, initialized, deleting)


def _read_topics(reader: FieldReader) -> dict[bytes, TopicPartitions]:
    topics = {}
    for _ in reader.items():
        topic_id = reader.uuid()
        topics[topic_id] = TopicPartitions(reader.string(), reader.int32s())
        reader.skip_tags()
    return topics
