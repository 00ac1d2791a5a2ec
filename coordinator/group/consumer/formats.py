"""The records of `__consumer_offsets` for KIP-848 groups, in Kafka's formats.

    key    version int16 · group string · …
      3   the group's epoch                 6   the target assignment's epoch
      4   subscribed topics (Kafka 4.0)     7   · member string    target assignment
      5   · member string    the member     8   · member string    current assignment
                                            16  · expression string    matching topics
    value, version int16 (0), compact lengths and tagged fields (KIP-482)
      3   epoch int32 · tag 0: metadata hash int64, unless it is 0
      5   instance string? · rack string? · client id · client host · [topic] · expression string? ·
          rebalance timeout ms int32 · assignor string? · tag 0: classic member metadata
            0 int8 for none, or 1 int8 · session timeout ms int32 · [name string · metadata bytes]
      6   epoch int32
      7   [topic id uuid · [partition int32]]
      8   epoch int32 · previous epoch int32 · state int8 · as 7: assigned · as 7: pending revocation;
          each topic with tag 0: [epoch int32] in which the partitions were assigned, unless all are `epoch`
      16  [topic] · metadata's version int64 · time ms int64

Source: Kafka's `ConsumerGroup*Key.json` and `ConsumerGroup*Value.json`, `GroupCoordinatorRecordHelpers`.
"""

import struct
from collections.abc import Callable, Iterable
from enum import IntEnum
from struct import Struct
from typing import assert_never

from coordinator.group.commands import Protocol
from coordinator.group.consumer.members import (
    ClassicMember,
    ConsumerMember,
    CurrentAssignment,
    MemberState,
    PartitionSet,
    by_topic,
)
from coordinator.group.consumer.records import (
    EpochChange,
    GroupChange,
    GroupEpoch,
    MemberChange,
    PartitionMetadataChange,
    ProgressChange,
    RegexChange,
    Resolved,
    TargetChange,
    TargetEpochChange,
)
from kafkawire.aliases import TopicIdPartition
from kafkawire.codec.primitives import compact_nullable, plain_nullable
from kafkawire.codec.reader import FieldReader
from kafkawire.codec.varints import unsigned
from kafkawire.errors import ErrorCode, KafkaError


class _Key(IntEnum):
    GROUP_EPOCH = 3
    PARTITION_METADATA = 4
    MEMBER = 5
    TARGET_EPOCH = 6
    TARGET = 7
    PROGRESS = 8
    REGEX = 16


_INT16 = Struct(">h")
_INT32 = Struct(">i")
_INT64 = Struct(">q")
_INT64_PAIR = Struct(">qq")
_PROGRESS_FRONT = Struct(">hiib")
_FRONT = _INT16.pack(0)
_NO_TAGS = b"\x00"
_STATES = frozenset(map(int, MemberState))
_NO_PROGRESS = CurrentAssignment()

_TopicEntry = tuple[tuple[int, ...], tuple[int, ...]]
"""A member's partition numbers in one topic, and their assignment epochs if any are recorded."""


# -- writing --------------------------------------------------------------------------------------


def encode(change: GroupChange) -> tuple[bytes, bytes | None]:
    """The record of a change: its key, and its value."""
    match change:
        case EpochChange(group_id, value):
            return encode_key(_Key.GROUP_EPOCH, group_id), None if value is None else _epoch(value)
        case PartitionMetadataChange(group_id):
            assert not change.present, "not written any more"
            return encode_key(_Key.PARTITION_METADATA, group_id), None
        case MemberChange(group_id, member_id, member):
            return encode_key(_Key.MEMBER, group_id, member_id), None if member is None else _member(member)
        case TargetEpochChange(group_id, epoch):
            body = None if epoch is None else _FRONT + _INT32.pack(epoch) + _NO_TAGS
            return encode_key(_Key.TARGET_EPOCH, group_id), body
        case TargetChange(group_id, member_id, target):
            body = None if target is None else _FRONT + encode_partitions(target) + _NO_TAGS
            return encode_key(_Key.TARGET, group_id, member_id), body
        case ProgressChange(group_id, member_id, progress):
            return encode_key(_Key.PROGRESS, group_id, member_id), None if progress is None else _progress(
                progress
            )
        case RegexChange(group_id, regex, resolved):
            return encode_key(_Key.REGEX, group_id, regex), None if resolved is None else _resolved(resolved)
        case _:
            assert_never(change)


def encode_key(version: int, *texts: str) -> bytes:
    """A key of this version."""
    return _INT16.pack(version) + b"".join(map(plain_nullable, texts))


def _epoch(value: GroupEpoch) -> bytes:
    if value.metadata_hash == 0:
        return _FRONT + _INT32.pack(value.epoch) + _NO_TAGS
    return _FRONT + _INT32.pack(value.epoch) + b"\x01\x00\x08" + _INT64.pack(value.metadata_hash)


def _member(member: ConsumerMember) -> bytes:
    parts = [
        _FRONT,
        compact_nullable(member.instance_id),
        compact_nullable(member.rack_id),
        compact_nullable(member.client_id),
        compact_nullable(member.client_host),
        compact_array(map(compact_nullable, member.topics), len(member.topics)),
        compact_nullable(member.regex),
        _INT32.pack(member.rebalance_timeout_ms),
        compact_nullable(member.assignor),
        _NO_TAGS if member.classic is None else _classic(member.classic),
    ]
    return b"".join(parts)


def _classic(classic: ClassicMember) -> bytes:
    protocols = compact_array(
        (
            compact_nullable(protocol.name)
            + unsigned(len(protocol.metadata) + 1)
            + protocol.metadata
            + _NO_TAGS
            for protocol in classic.protocols
        ),
        len(classic.protocols),
    )
    # The first byte marks the struct as not null.
    body = b"\x01" + _INT32.pack(classic.session_timeout_ms) + protocols + _NO_TAGS
    return b"\x01\x00" + unsigned(len(body)) + body


def _progress(progress: CurrentAssignment) -> bytes:
    front = _PROGRESS_FRONT.pack(0, progress.epoch, progress.previous_epoch, progress.state)
    assigned = encode_partitions(progress.assigned, progress)
    return front + assigned + encode_partitions(progress.revoking, progress) + _NO_TAGS


def _resolved(resolved: Resolved) -> bytes:
    topics = compact_array(map(compact_nullable, resolved.topics), len(resolved.topics))
    return _FRONT + topics + _INT64_PAIR.pack(resolved.version, resolved.timestamp_ms) + _NO_TAGS


def encode_partitions(assignment: PartitionSet, progress: CurrentAssignment = _NO_PROGRESS) -> bytes:
    """Encode partitions with their assignment epochs. Topics that differ only by id are encoded once."""
    topics = by_topic(assignment)
    since = progress.since
    usual = max(progress.epoch, 0)
    encoded: dict[_TopicEntry, bytes] = {}
    parts: list[bytes] = []
    for topic_id, numbers in topics.items():
        epochs = [since.get((topic_id, number), usual) for number in numbers] if since else ()
        entry = tuple(numbers), tuple(epochs)
        if entry not in encoded:
            encoded[entry] = _entry(entry, usual)
        parts += topic_id, encoded[entry]
    return compact_array(parts, len(topics))


def _entry(entry: _TopicEntry, usual_epoch: int) -> bytes:
    numbers, epochs = entry
    if set(epochs) <= {usual_epoch}:
        return compact_int32s(numbers) + _NO_TAGS
    body = compact_int32s(epochs)
    return compact_int32s(numbers) + b"\x01\x00" + unsigned(len(body)) + body


def compact_int32s(values: tuple[int, ...]) -> bytes:
    """A compact array of numbers."""
    return unsigned(len(values) + 1) + struct.pack(f">{len(values)}i", *values)


def compact_array(items: Iterable[bytes], count: int) -> bytes:
    """A compact array of `count` encoded items."""
    return unsigned(count + 1) + b"".join(items)


# -- reading --------------------------------------------------------------------------------------


def decode(key: bytes, value: bytes | None) -> GroupChange | None:
    """Decode a record; None for a key of another group type. Raises KafkaError(CORRUPT_MESSAGE)."""
    try:
        return _decode(key, value)
    except (IndexError, struct.error, UnicodeDecodeError, KafkaError) as error:
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"an unreadable record of a group: {error}") from error


def _decode(key: bytes, value: bytes | None) -> GroupChange | None:
    reader = FieldReader(memoryview(key), compact=False)
    version = reader.int16()
    match version:
        case _Key.GROUP_EPOCH:
            return EpochChange(reader.string(), read_value(value, _read_epoch))
        case _Key.PARTITION_METADATA:
            return PartitionMetadataChange(reader.string(), value is not None)
        case _Key.MEMBER:
            group_id = reader.string()
            member_id = reader.string()
            return MemberChange(
                group_id, member_id, read_value(value, lambda body: _read_member(body, member_id))
            )
        case _Key.TARGET_EPOCH:
            return TargetEpochChange(reader.string(), _value(value, FieldReader.int32))
        case _Key.TARGET:
            return TargetChange(reader.string(), reader.string(), _value(value, read_partitions))
        case _Key.PROGRESS:
            return ProgressChange(reader.string(), reader.string(), _value(value, _read_progress))
        case _Key.REGEX:
            return RegexChange(reader.string(), reader.string(), _value(value, _read_resolved))
        case _:
            return None


def _value[T](value: bytes | None, read: Callable[[FieldReader], T]) -> T | None:
    def read_whole(reader: FieldReader) -> T:
        found = read(reader)
        reader.tags()
        return found

    return read_value(value, read_whole)


def read_value[T](value: bytes | None, read: Callable[[FieldReader], T]) -> T | None:
    """Decode a value with `read`, which must also read the trailing tagged fields."""
    if value is None:
        return None
    version: int = _INT16.unpack_from(value)[0]
    if version != 0:
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"a value of version {version}")
    return read(FieldReader(memoryview(value), compact=True, position=2))


def _read_epoch(reader: FieldReader) -> GroupEpoch:
    epoch = reader.int32()
    tagged = reader.tags().get(0)
    return GroupEpoch(epoch, 0 if tagged is None else tagged.int64())


def _read_member(reader: FieldReader, member_id: str) -> ConsumerMember:
    instance_id = reader.nullable_string()
    rack_id = reader.nullable_string()
    client_id = reader.string()
    client_host = reader.string()
    topics = tuple(reader.string() for _ in reader.items())
    regex = reader.nullable_string() or None
    rebalance_timeout_ms = reader.int32()
    assignor = reader.nullable_string()
    tagged = reader.tags().get(0)
    classic = None if tagged is None else _read_classic(tagged)
    return ConsumerMember(
        member_id,
        instance_id,
        rack_id,
        client_id,
        client_host,
        topics,
        regex,
        rebalance_timeout_ms,
        assignor,
        classic,
    )


def _read_classic(reader: FieldReader) -> ClassicMember | None:
    if reader.int8() <= 0:  # a null struct is 0 in a tagged field, and -1 elsewhere
        return None
    session_timeout_ms = reader.int32()
    protocols = []
    for _ in reader.items():
        protocols.append(Protocol(reader.string(), bytes(reader.nullable_bytes() or b"")))
        reader.tags()
    return ClassicMember(session_timeout_ms, tuple(protocols))


def _read_progress(reader: FieldReader) -> CurrentAssignment:
    epoch = reader.int32()
    previous_epoch = reader.int32()
    state = reader.int8()
    known = MemberState(state) if state in _STATES else MemberState.UNKNOWN
    since: dict[TopicIdPartition, int] = {}
    assigned = read_partitions(reader, since)
    revoking = read_partitions(reader, since)
    usual = max(epoch, 0)
    if usual in since.values():
        since = {partition: assigned_in for partition, assigned_in in since.items() if assigned_in != usual}
    return CurrentAssignment(epoch, previous_epoch, known, assigned, revoking, since)


def _read_resolved(reader: FieldReader) -> Resolved:
    topics = tuple(reader.string() for _ in reader.items())
    return Resolved(topics, reader.int64(), reader.int64())


def read_partitions(reader: FieldReader, since: dict[TopicIdPartition, int] | None = None) -> PartitionSet:
    """Read partitions, and store their recorded assignment epochs in `since`."""
    found: list[TopicIdPartition] = []
    read_entry = reader.memoized(_read_entry if since is not None else _read_target_entry)
    for _ in reader.items():
        topic_id = reader.uuid()
        numbers, epochs = read_entry()
        for number in numbers:
            found.append((topic_id, number))  # faster for topics with few partitions
        if epochs and since is not None:
            for index, epoch in enumerate(epochs, -len(epochs)):
                since[found[index]] = epoch
    return frozenset(found)


def _read_entry(reader: FieldReader) -> _TopicEntry:
    numbers = reader.int32s()
    tagged = reader.tags().get(0)
    epochs = () if tagged is None else tagged.int32s()
    return numbers, epochs if len(epochs) == len(numbers) else ()


def _read_target_entry(reader: FieldReader) -> _TopicEntry:
    numbers = reader.int32s()
    reader.tags()
    return numbers, ()
