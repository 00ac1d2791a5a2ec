"""Committed offsets, and pending offsets of open transactions (Kafka's `OffsetMetadataManager`).

Each record has its topic's id, so an offset does not apply to a recreated topic.

Kafka's record for an offset with its own expiry has no field for the id. Such a record follows an ordinary
record of the same commit, and inherits its id. After compaction of the ordinary record, a reload finds no id.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from itertools import groupby
from operator import attrgetter
from typing import Final

import msgspec
from msgspec.structs import replace

from coordinator.decision import LogRecord, TransactionMarker
from coordinator.group.commands import CommitOffsets, FetchedOffset, FetchedOffsets, FetchOffsets, NewOffset
from coordinator.group.config import GroupConfig
from coordinator.group.formats import (
    MAX_STRING,
    NO_EXPIRY,
    NO_TOPIC_ID,
    CommittedOffset,
    OffsetKey,
    decode_offset,
    encode_offset,
    encode_offset_key,
    offset_records,
)
from coordinator.group.mirrored_offsets import MIRRORED
from coordinator.group.outcome import Effects
from coordinator.group.topics import KnownTopics
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType
from kafkawire.task_errors import REPLAY_GROUP_PREFIX

_LATEST: Final = 2**63 - 1
"""The latest time that a record can hold, in milliseconds since the epoch."""

_Partitions = dict[int, CommittedOffset]
_topic_of: Final = attrgetter("topic")
_metadata_of: Final = attrgetter("metadata")


class OffsetRun(msgspec.Struct, frozen=True):
    """Consecutive offsets of one topic in a commit, and their records."""

    topic: str
    topic_id: bytes
    offsets: list[NewOffset]
    records: list[LogRecord]


class Offsets:
    """Offsets by group, topic and partition.

    Only the `replay` methods change them. `topics` are the current topics.
    """

    def __init__(self, config: GroupConfig, topics: KnownTopics) -> None:
        self.latest = -1
        """The offset of the last record that was replayed."""
        self._config = config
        self._topics = topics
        self._groups: dict[str, dict[str, _Partitions]] = {}
        self._open: dict[int, dict[OffsetKey, CommittedOffset]] = {}
        self._unstable: dict[str, dict[OffsetKey, set[int]]] = {}

    # -- replay -----------------------------------------------------------------------------------

    def replay(self, key: OffsetKey, record: LogRecord) -> None:
        """Apply a commit or its tombstone. Raises KafkaError(CORRUPT_MESSAGE)."""
        self.latest = record.offset
        if record.value is None:
            self._remove(key)
            # Pending offsets are dropped too, or the transaction's commit would restore the offset.
            for producer_id in self._unstable.get(key.group_id, {}).get(key, ()):
                del self._open[producer_id][key]
            self._settle(key)
            return
        committed = decode_offset(record.value, record.offset)
        if committed.expires_ms != NO_EXPIRY:
            committed = self._with_topic_id(key, committed)
        if record.transactional:
            self._open.setdefault(record.producer_id, {})[key] = committed
            self._unstable.setdefault(key.group_id, {}).setdefault(key, set()).add(record.producer_id)
        else:
            self._put(key, committed)

    def replay_run(self, group_id: str, run: OffsetRun, first_offset: int, now_ms: int) -> None:
        """Apply the rest of a run whose first record has just been replayed, at `first_offset`."""
        topic_id = run.topic_id
        partitions = self._groups[group_id][run.topic]
        for at, (_, partition, offset, epoch, text) in enumerate(run.offsets[1:], first_offset + 1):
            partitions[partition] = CommittedOffset(offset, epoch, text, now_ms, NO_EXPIRY, at, topic_id)
        self.latest = first_offset + len(run.offsets) - 1

    def _with_topic_id(self, key: OffsetKey, expiring: CommittedOffset) -> CommittedOffset:
        """Add the topic id of the preceding record, if both records belong to one commit."""
        known = self._get(key)
        if known is None or (known.offset, known.committed_ms) != (expiring.offset, expiring.committed_ms):
            return expiring
        return replace(expiring, topic_id=known.topic_id)

    def _settle(self, key: OffsetKey) -> None:
        """Note that the transaction has no pending value for this offset any more."""
        unstable = self._unstable.get(key.group_id)
        if unstable is not None:
            unstable.pop(key, None)
            if not unstable:
                del self._unstable[key.group_id]

    def replay_marker(self, marker: TransactionMarker) -> list[str]:
        """Commit or drop a transaction's offsets; return the affected groups."""
        pending = self._open.pop(marker.producer_id, {})
        for key, committed in pending.items():
            producers = self._unstable[key.group_id][key]
            producers.discard(marker.producer_id)
            if not producers:
                self._settle(key)
            if marker.kind is ControlType.COMMIT:
                known = self._get(key)
                # A later commit outside the transaction wins.
                if known is None or committed.record_offset > known.record_offset:
                    self._put(key, committed)
        return [] if marker.kind is ControlType.ABORT else [key.group_id for key in pending]

    def _get(self, key: OffsetKey) -> CommittedOffset | None:
        return self._groups.get(key.group_id, {}).get(key.topic, {}).get(key.partition)

    def _put(self, key: OffsetKey, committed: CommittedOffset) -> None:
        topics = self._groups.get(key.group_id)
        if topics is None:
            topics = {}
            self._groups[key.group_id] = topics
        partitions = topics.get(key.topic)
        if partitions is None:
            partitions = {}
            topics[key.topic] = partitions
        partitions[key.partition] = committed

    def _remove(self, key: OffsetKey) -> None:
        topics = self._groups.get(key.group_id, {})
        partitions = topics.get(key.topic, {})
        if partitions.pop(key.partition, None) is not None and not partitions:
            del topics[key.topic]
            if not topics:
                del self._groups[key.group_id]

    # -- queries ----------------------------------------------------------------------------------

    def groups(self) -> Iterable[str]:
        """The groups with committed or pending offsets."""
        return self._groups.keys() | self._unstable.keys()

    def of(self, group_id: str) -> Iterator[tuple[OffsetKey, CommittedOffset]]:
        """The offsets of a group."""
        for topic, partitions in self._groups.get(group_id, {}).items():
            for partition, committed in partitions.items():
                yield OffsetKey(group_id, topic, partition), committed

    def by_topic(self, group_id: str) -> Mapping[str, Mapping[int, CommittedOffset]]:
        """A live view of a group's offsets, by topic and partition."""
        return self._groups.get(group_id, {})

    def pending_of(self, group_id: str) -> Container[OffsetKey]:
        """The group's offsets in open transactions."""
        return self._unstable.get(group_id, ())

    def keys_of(self, group_id: str) -> Iterator[OffsetKey]:
        """The committed and pending offsets of a group, each once."""
        pending = self._unstable.get(group_id, {})
        yield from pending
        for key, _ in self.of(group_id):
            if key not in pending:
                yield key

    def __contains__(self, key: OffsetKey) -> bool:
        committed = self._groups.get(key.group_id, {}).get(key.topic, ())
        return key.partition in committed or key in self._unstable.get(key.group_id, ())

    def lacks(self, key: OffsetKey) -> bool:
        """Whether the group has no offset, committed or pending, in the topic that has this name now."""
        committed = self._get(key)
        is_missing = committed is None or self._is_of_earlier_topic(key.topic, committed)
        return is_missing and key not in self.pending_of(key.group_id)

    def has(self, group_id: str) -> bool:
        """Whether the group has committed or pending offsets."""
        return group_id in self._groups or group_id in self._unstable

    # -- deleted topics ---------------------------------------------------------------------------

    def _is_gone(self, topic: str, committed: CommittedOffset, deleted: Mapping[str, int] | None) -> bool:
        """Whether the offset belongs to a deleted topic; see `gone`."""
        if committed.topic_id != NO_TOPIC_ID:
            return not self._topics.has(topic, committed.topic_id)
        if deleted is None:
            return self._topics.version >= 0 and not self._topics.has(topic)
        return committed.record_offset <= deleted.get(topic, -1)

    def gone(self, group_id: str, deleted: Mapping[str, int] | None) -> Iterator[OffsetKey]:
        """The offsets of a group whose topics were deleted.

        An offset without a topic id is obsolete if `deleted` lists its topic at the same or a later log
        offset. After loading, `deleted` is None, and such an offset is obsolete if its topic is unknown. This
        is safe because the previous coordinator accepted the offset with older metadata.
        """
        pending = self._unstable.get(group_id, {})
        topics = self._groups.get(group_id, {})
        for topic in tuple(topics) if deleted is None else topics.keys() & deleted.keys():
            topic_id = self._topics.id_of(topic)
            for partition, committed in topics[topic].items():
                if committed.topic_id == topic_id:
                    continue
                key = OffsetKey(group_id, topic, partition)
                if self._is_gone(topic, committed, deleted) and self._all_gone(key, pending, deleted):
                    yield key
        for key in pending:
            if key.partition not in topics.get(key.topic, ()) and self._all_gone(key, pending, deleted):
                yield key

    def _all_gone(
        self, key: OffsetKey, pending: Mapping[OffsetKey, set[int]], deleted: Mapping[str, int] | None
    ) -> bool:
        """Whether all pending values of the key belong to deleted topics too.

        The tombstone drops them all.
        """
        return all(
            self._is_gone(key.topic, self._open[producer_id][key], deleted)
            for producer_id in pending.get(key, ())
        )

    def commit(self, command: CommitOffsets, now_ms: int) -> tuple[list[OffsetRun], tuple[ErrorCode, ...]]:
        """The runs of the valid offsets, and an error code for each offset."""
        valid = command.offsets
        codes = (ErrorCode.NONE,) * len(command.offsets)
        if any(map(_metadata_of, valid)):
            codes = tuple(map(self._metadata_error, valid))
            valid = tuple(offset for offset, code in zip(valid, codes, strict=True) if not code)
        runs = []
        for topic, of_topic in groupby(valid, _topic_of):
            offsets = list(of_topic)
            topic_id = self._topics.id_of(topic) or NO_TOPIC_ID
            if command.retention_ms < 0:
                records = offset_records(command.group_id, topic, topic_id, offsets, now_ms)
            else:
                records = list(_expiring_records(command, topic_id, offsets, now_ms))
            runs.append(OffsetRun(topic, topic_id, offsets, records))
        return runs, codes

    def _metadata_error(self, offset: NewOffset) -> ErrorCode:
        text = offset.metadata
        is_too_large = len(text) > self._config.offset_metadata_max_bytes or len(text.encode()) > MAX_STRING
        return ErrorCode.OFFSET_METADATA_TOO_LARGE if text and is_too_large else ErrorCode.NONE

    def partitions_of(self, group_id: str) -> tuple[tuple[str, tuple[int, ...]], ...]:
        """The topics and partitions for which the group has offsets."""
        found = []
        for topic, partitions in self._groups.get(group_id, {}).items():
            present = tuple(
                partition
                for partition, committed in partitions.items()
                if not self._is_of_earlier_topic(topic, committed)
            )
            if present:
                found.append((topic, present))
        return tuple(found)

    def fetch(self, command: FetchOffsets) -> FetchedOffsets:
        """The committed offsets in request order; all offsets if the request names no topics.

        Raises KafkaError for a missing offset that a restore may still bring.
        """
        held = self._groups.get(command.group_id, {})
        asked = self.partitions_of(command.group_id) if command.topics is None else command.topics
        return tuple(
            (topic, tuple(self._fetched(command, held, topic, partition) for partition in partitions))
            for topic, partitions in asked
        )

    def _fetched(
        self, command: FetchOffsets, held: dict[str, _Partitions], topic: str, partition: int
    ) -> FetchedOffset:
        unstable = self._unstable.get(command.group_id, ()) if command.require_stable else ()
        if unstable and OffsetKey(command.group_id, topic, partition) in unstable:
            return FetchedOffset(partition, -1, -1, "", ErrorCode.UNSTABLE_OFFSET_COMMIT)
        committed = held.get(topic, {}).get(partition)
        if committed is None or self._is_of_earlier_topic(topic, committed):
            if self._topics.awaits_groups(topic):
                raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, f"{topic} is being restored.")
            return FetchedOffset(partition, -1, -1, "", ErrorCode.NONE)
        leader_epoch = -1 if committed.leader_epoch == MIRRORED else committed.leader_epoch
        return FetchedOffset(partition, committed.offset, leader_epoch, committed.metadata, ErrorCode.NONE)

    def _is_of_earlier_topic(self, topic: str, committed: CommittedOffset) -> bool:
        """Whether the offset belongs to an earlier topic of the same name."""
        return committed.topic_id != NO_TOPIC_ID and not self._topics.has(topic, committed.topic_id)

    def expired(
        self, group_id: str, now_ms: int, in_use: Callable[[str], bool], since_ms: int | None
    ) -> Iterator[OffsetKey]:
        """The expired offsets of unused topics.

        Retention starts at the later of the commit and `since_ms`.
        """
        unstable = self._unstable.get(group_id, ())
        for topic, partitions in self._groups.get(group_id, {}).items():
            if in_use(topic):
                continue
            retention_ms = self._retention_ms(topic)
            for partition, committed in partitions.items():
                is_due = now_ms >= self._expiry_ms(group_id, committed, since_ms, retention_ms)
                if is_due and (group_id, topic, partition) not in unstable:
                    yield OffsetKey(group_id, topic, partition)

    def next_expiry_ms(self, group_id: str, since_ms: int | None) -> int:
        """The time at which the first offset of an empty group is due; 0 if all its offsets are pending."""
        times: list[int] = []
        for topic, partitions in self.by_topic(group_id).items():
            retention_ms = self._retention_ms(topic)
            for committed in partitions.values():
                times.append(self._expiry_ms(group_id, committed, since_ms, retention_ms))
        return min(times, default=0)

    def _retention_ms(self, topic: str) -> int:
        """A group that loses its offset while the records remain would read them again, or skip them."""
        shortest_ms = self._config.offsets_retention_ms
        longest_ms = self._config.longest_offsets_retention_ms
        kept_ms = self._topics.kept_ms(topic)
        return max(shortest_ms, longest_ms if kept_ms is None else min(kept_ms, longest_ms))

    @staticmethod
    def _expiry_ms(group_id: str, committed: CommittedOffset, since_ms: int | None, retention_ms: int) -> int:
        if committed.expires_ms != NO_EXPIRY:
            return committed.expires_ms
        if group_id.startswith(REPLAY_GROUP_PREFIX):  # the next replay would send the dead letters again
            return _LATEST
        begin = committed.committed_ms if since_ms is None else max(committed.committed_ms, since_ms)
        return begin + retention_ms

    @staticmethod
    def forget(keys: Iterable[OffsetKey], out: Effects) -> None:
        """Write tombstones for these offsets."""
        for key in keys:
            out.write(encode_offset_key(*key), None)


def _expiring_records(
    command: CommitOffsets, topic_id: bytes, offsets: Iterable[NewOffset], now_ms: int
) -> Iterator[LogRecord]:
    """For each offset, an ordinary record with the topic's id, and then the record with the expiry."""
    expires_ms = min(now_ms + command.retention_ms, _LATEST)
    for topic, partition, offset, epoch, metadata in offsets:
        key = encode_offset_key(command.group_id, topic, partition)
        yield LogRecord(key, encode_offset(CommittedOffset(offset, epoch, "", now_ms, topic_id=topic_id)))
        yield LogRecord(key, encode_offset(CommittedOffset(offset, epoch, metadata, now_ms, expires_ms)))
