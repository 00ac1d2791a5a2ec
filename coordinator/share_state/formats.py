"""The records of `__share_group_state`, in Kafka's format.

    key    version int16 · group string · topic id uuid · partition int32
      0    a snapshot; a null value deletes the share partition
      1    an update of the last snapshot
    value, version int16 (0), compact lengths and tagged fields (KIP-482)
      0    snapshot epoch int32 · state epoch int32 · leader epoch int32 · start offset int64 ·
           created ms int64 · written ms int64 · [batch] · tag 0: delivery complete count int32, unless -1
      1    snapshot epoch int32 · leader epoch int32 · start offset int64 · [batch] · tag 0: the same
      batch  first offset int64 · last offset int64 · delivery state int8 · delivery count int16

Both values may have our own tag 100: the log epoch int32, unless it is the leader epoch. The leader epoch
fences earlier leaders. The *log epoch* is that of the leader to whose log the offsets belong.
From `cluster.version` 12 on, they may also have our tag 101: compact bytes with errors (see `dead_errors`).

A share partition's *name* is its key without the version. Batches stay packed (see `batches`). Source:
Kafka's `ShareSnapshotValue.json` and `ShareUpdateValue.json`.
"""

import struct
from base64 import urlsafe_b64encode
from struct import Struct
from typing import Final, NamedTuple
from uuid import UUID

from coordinator.share_state.batches import BATCH_SIZE
from coordinator.share_state.values import UNSET, ShareKey
from kafkawire.codec.primitives import plain_string, read_unsigned
from kafkawire.codec.reader import FieldReader
from kafkawire.codec.varints import unsigned
from kafkawire.errors import ErrorCode, KafkaError

SNAPSHOT_KEY: Final = b"\x00\x00"
UPDATE_KEY: Final = b"\x00\x01"

_INT32: Final = Struct(">i")
_SNAPSHOT: Final = Struct(">hiiiqqq")
_UPDATE: Final = Struct(">hiiq")
_COUNT_TAG: Final = b"\x01\x00\x04"
"""Bytes before the delivery complete count: the number of tagged fields, the tag, the size."""
_LOG_EPOCH: Final = 100
_LOG_EPOCH_TAG: Final = bytes((_LOG_EPOCH, _INT32.size))
_ERRORS: Final = 101
_UNREADABLE: Final = (IndexError, struct.error, KafkaError)


class Snapshot(NamedTuple):
    """The whole state of a share partition."""

    snapshot_epoch: int
    state_epoch: int
    leader_epoch: int
    start_offset: int
    created_ms: int
    written_ms: int
    batches: bytes
    complete: int
    log_epoch: int
    errors: bytes = b""


class Update(NamedTuple):
    """A change of the last snapshot."""

    snapshot_epoch: int
    leader_epoch: int
    start_offset: int
    batches: bytes
    complete: int
    log_epoch: int
    errors: bytes = b""


def name_of(key: ShareKey) -> bytes:
    """The name of a share partition."""
    return plain_string(key.group_id) + key.topic_id.bytes + _INT32.pack(key.partition)


def key_of(name: bytes) -> ShareKey:
    """The inverse of `name_of`."""
    return ShareKey(name[2:-20].decode(), UUID(bytes=topic_of(name)), _INT32.unpack(name[-4:])[0])


def topic_of(name: bytes) -> bytes:
    """The topic id in a name."""
    return name[-20:-4]


def placement_key(key: ShareKey) -> str:
    """The text whose hash places a share partition (Kafka's `SharePartitionKey.asCoordinatorKey`)."""
    return f"{key.group_id}:{urlsafe_b64encode(key.topic_id.bytes).decode().rstrip('=')}:{key.partition}"


def encode_snapshot(snapshot: Snapshot) -> bytes:
    """The value of a snapshot."""
    return _SNAPSHOT.pack(0, *snapshot[:6]) + _tail(snapshot)


def encode_update(update: Update) -> bytes:
    """The value of an update."""
    return _UPDATE.pack(0, *update[:3]) + _tail(update)


def _tail(value: Snapshot | Update) -> bytes:
    tags = b"\x00" if value.complete == UNSET else _COUNT_TAG + _INT32.pack(value.complete)
    if value.log_epoch != value.leader_epoch:
        tags = bytes((tags[0] + 1,)) + tags[1:] + _LOG_EPOCH_TAG + _INT32.pack(value.log_epoch)
    if value.errors:
        field = unsigned(len(value.errors) + 1) + value.errors
        tags = bytes((tags[0] + 1,)) + tags[1:] + unsigned(_ERRORS) + unsigned(len(field)) + field
    return unsigned(len(value.batches) // BATCH_SIZE + 1) + value.batches + tags


def decode_snapshot(value: bytes) -> Snapshot:
    """Raises KafkaError(CORRUPT_MESSAGE)."""
    try:
        _, snapshot_epoch, state_epoch, leader_epoch, start, created, written = _SNAPSHOT.unpack_from(value)
        tail = _read_tail(value, _SNAPSHOT.size, leader_epoch)
    except _UNREADABLE as error:
        raise _corrupt(error) from error
    return Snapshot(snapshot_epoch, state_epoch, leader_epoch, start, created, written, *tail)


def decode_update(value: bytes) -> Update:
    """Raises KafkaError(CORRUPT_MESSAGE)."""
    try:
        _, snapshot_epoch, leader_epoch, start_offset = _UPDATE.unpack_from(value)
        tail = _read_tail(value, _UPDATE.size, leader_epoch)
    except _UNREADABLE as error:
        raise _corrupt(error) from error
    return Update(snapshot_epoch, leader_epoch, start_offset, *tail)


def _read_tail(value: bytes, position: int, leader_epoch: int) -> tuple[bytes, int, int, bytes]:
    """The batches, the delivery complete count, the log epoch, and the errors."""
    count, begin = read_unsigned(value, position)
    end = begin + (count - 1) * BATCH_SIZE
    if value[0] or value[1] or not begin <= end < len(value):
        raise IndexError("an unknown version, or a wrong number of batches")
    if value.startswith(_COUNT_TAG, end):
        return value[begin:end], _INT32.unpack_from(value, end + len(_COUNT_TAG))[0], leader_epoch, b""
    tags = FieldReader(memoryview(value), compact=True, position=end).tags()
    complete = tags[0].int32() if 0 in tags else UNSET
    log_epoch = tags[_LOG_EPOCH].int32() if _LOG_EPOCH in tags else leader_epoch
    errors = tags[_ERRORS].nullable_bytes() if _ERRORS in tags else None
    return value[begin:end], complete, log_epoch, bytes(errors or b"")


def _corrupt(error: Exception) -> KafkaError:
    return KafkaError(ErrorCode.CORRUPT_MESSAGE, f"a record of __share_group_state: {error}")
