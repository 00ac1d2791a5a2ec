"""Replica fetch requests and replies. One exchange covers all partitions of a follower and a leader.

The messages travel on a stream (see `streams`) as MessagePack, which msgspec decodes and validates at once.
Records follow the reply as raw bytes, partition by partition, so they are copied between segment files
without decoding.
"""

from collections.abc import Sequence
from struct import Struct
from struct import error as StructError  # noqa: N812 - an exception class
from typing import Annotated, Final

import msgspec
from msgspec.structs import asdict

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from logstore.epochs import EpochStart
from logstore.log import Log

NEW_SESSION = 0
MAX_PARTITIONS_PER_FETCH = 200_000
MAX_REPLIES: Final = 128
"""Replies that a stream may have in flight."""
MAX_EPOCH_STARTS: Final = 1000
"""Epoch starts in the reply for one partition."""

_HEAD_SIZE: Final = Struct(">I")


def decode_as[M](value: object, message_class: type[M]) -> M:
    """Convert a CBOR value; raises KafkaError INVALID_REQUEST if `value` is malformed."""
    try:
        return msgspec.convert(value, message_class, builtin_types=(bytes,))
    except msgspec.ValidationError as error:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"malformed {message_class.__name__}: {error}") from error


class FetchMode:
    """The meanings of a fetch offset. Plain integers, because they are compared for every partition."""

    ONCE: Final = 0
    """Send records from this offset in one reply, and then wait for the next fetch offset."""
    START: Final = 1
    """Send records from this offset on, in as many replies as the stream takes."""
    GO_ON: Final = 2
    """Only an acknowledgement: go on behind the records that were sent since START."""
    MASK: Final = 3


class ReplicaHealth:
    """The states of a replica's log; see `damaged_replicas`. The values leave room for a `FetchMode`.

    BARRED may be added to another value.
    """

    INTACT: Final = 0
    DAMAGED: Final = 4
    BEYOND_REPAIR: Final = 8
    """Damaged, and in need of a new copy."""
    UNCLEANED: Final = 16
    """Intact, but it refuses reads until it has repeated a cleaning (see `Compaction.is_behind`)."""
    BARRED: Final = 32
    """See `Log.is_barred`. The replica's fetch offset may lie past records that it has never had whole."""


class FetchFrom(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True, gc=False):
    """A partition that is new or changed since the session's last request.

    `last_epoch` is the epoch of the follower's last batch, -1 for an empty log. `log_start` is the follower's
    log start offset, -1 if not reported. `mode` is a `FetchMode` plus a `ReplicaHealth`: a field of its own
    would be in every fetch, and 0.20.0 would refuse it.
    """

    topic_id: bytes
    partition: int
    leader_epoch: int
    offset: int
    last_epoch: int
    log_start: int = -1
    mode: int = FetchMode.ONCE

    @property
    def health(self) -> int:
        return self.mode & ~FetchMode.MASK

    @property
    def key(self) -> TopicIdPartition:
        return (self.topic_id, self.partition)


class FetchedPartition(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True, gc=False):
    """The reply for one partition, with `size` bytes of records.

    `adjust_to` is -1 in the usual reply, after which the follower only appends. Otherwise it is the leader's
    offset to which the follower may have to adjust its log:

        with an error                 the leader's log end, which OFFSET_OUT_OF_RANGE needs
        with `diverging_epoch` >= 0   that epoch's end, to truncate to
        else                          the end of the leader's purges, to adopt (see `missed_purges`)

    The records were read from `offset` to before `next_offset`. Both are -1 in a refusal.
    """

    topic_id: bytes
    partition: int
    error: int
    high_watermark: int
    log_start: int
    size: Annotated[int, msgspec.Meta(ge=0)]
    diverging_epoch: int = -1
    adjust_to: int = -1
    offset: int = -1
    next_offset: int = -1

    @property
    def key(self) -> TopicIdPartition:
        return (self.topic_id, self.partition)


class FetchedWithEpochs(FetchedPartition, frozen=True, gc=False):
    """A stream's entry with the epochs that begin among its offsets."""

    epoch_starts: Sequence[EpochStart] = ()


class FetchedCompacted(FetchedWithEpochs, frozen=True, gc=False):
    """An entry with records of a log whose compaction is off."""

    cleaned_to: int = 0


class StreamFetch(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A follower's incremental fetch request (KIP-227): `changed` and `dropped` amend the session.

    `full` has the partitions of `changed` whose disk is full. `max_bytes` bounds the records of all
    replies in flight.
    """

    replica_id: int
    broker_epoch: int
    session_id: int
    session_epoch: int
    wait_ms: int
    max_bytes: int
    changed: Sequence[FetchFrom]
    dropped: Sequence[TopicIdPartition]
    full: Sequence[TopicIdPartition] = ()
    partition_bytes: int = 0
    """The limit of one partition's records in a reply."""
    max_replies: int = 1
    """The limit of replies in flight."""
    applied: int = 0
    """Replies that the follower has applied since its last fetch."""


class ReplicaFetchReply(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The leader's reply; `error` concerns the whole session.

    `session_epoch` names the last fetch that the leader had received.
    """

    error: int
    session_id: int
    partitions: Sequence[FetchedPartition]
    session_epoch: int = 0


class _DecodedReply(ReplicaFetchReply, frozen=True):
    """A leader sends the shortest kind of entry. The fields that it leaves out get their defaults."""

    partitions: Sequence[FetchedCompacted]


_encode: Final = msgspec.msgpack.Encoder().encode
encode_fetch: Final = _encode
_decode_fetch: Final = msgspec.msgpack.Decoder(StreamFetch).decode
_decode_reply: Final = msgspec.msgpack.Decoder(_DecodedReply).decode


def decode_fetch(data: memoryview) -> StreamFetch:
    """Parse a stream's fetch; raises KafkaError INVALID_REQUEST if `data` is malformed."""
    try:
        request = _decode_fetch(data)
    except msgspec.DecodeError as error:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"malformed fetch: {error}") from error
    if len(request.changed) + len(request.dropped) + len(request.full) > MAX_PARTITIONS_PER_FETCH:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "too many partitions in one replica fetch")
    return request


def with_epoch_starts(entry: FetchedPartition, log: Log) -> FetchedPartition:
    """Add the epochs that begin among an entry's offsets, if the cluster's level allows that.

    The epochs came with the same feature level as the manifest, so `keeps_manifest` tells that.
    """
    starts = log.epoch_starts(entry.offset, entry.next_offset, MAX_EPOCH_STARTS)
    if not starts or not log.config.keeps_manifest:
        return entry
    return FetchedWithEpochs(**asdict(entry), epoch_starts=starts)


def with_cleaning(entry: FetchedPartition, log: Log) -> FetchedPartition:
    """Add the end of the compacted range to an entry from that range, if the follower may adopt it."""
    if not entry.size or log.config.compacts or not log.config.shares_cleanings:
        return entry
    return FetchedCompacted(**asdict(entry), cleaned_to=log.compaction.cleaned_to)


def encode_reply(reply: ReplicaFetchReply) -> bytes:
    """The bytes of a stream's reply, up to its records."""
    head = _encode(reply)
    return _HEAD_SIZE.pack(len(head)) + head


def decode_reply(data: memoryview) -> tuple[ReplicaFetchReply, memoryview]:
    """A stream's reply and its records; raises KafkaError INVALID_REQUEST if `data` is malformed."""
    try:
        end = _HEAD_SIZE.size + _HEAD_SIZE.unpack_from(data)[0]
        return _decode_reply(data[_HEAD_SIZE.size : end]), data[end:]
    except (msgspec.DecodeError, StructError) as error:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"malformed reply: {error}") from error
