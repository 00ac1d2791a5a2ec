"""Finds in a catalog's internal topics how far each group and queue had come in some topics."""

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator

import msgspec

from coordinator.decision import LogRecord
from coordinator.group.formats import NO_TOPIC_ID, CommittedOffset, OffsetKey, decode_key, decode_offset
from coordinator.share_state.batches import unpack
from coordinator.share_state.commands import PackedState
from coordinator.share_state.formats import key_of, topic_of
from coordinator.share_state.mirrored import Finished
from coordinator.share_state.shard import ShareStateConfig, ShareStateShard
from coordinator.share_state.values import UNSET
from kafkawire.aliases import Buffer
from kafkawire.records import ControlType, headers, parse_control_record, records
from kraft.server.broker.bucket.restore.source import RestoreSource
from logstore.remote.remote_log import RemoteLog
from metadata.image import CONSUMER_OFFSETS, SHARE_GROUP_STATE
from replication.backups.catalog import Catalog


class SavedOffset(msgspec.Struct, frozen=True):
    """A committed offset, with the metadata of its commit."""

    offset: int
    metadata: str


class SavedPositions(msgspec.Struct):
    """A consumer group's `offsets` or a queue's finished `tasks` in one topic, by partition."""

    offsets: dict[int, SavedOffset] = {}
    tasks: dict[int, Finished] = {}


type PositionsByGroup = dict[str, SavedPositions]


async def saved_positions(
    source: RestoreSource, topic_ids: Collection[bytes], *, skips: bool
) -> dict[bytes, PositionsByGroup]:
    """The positions in the catalog's topics of these ids. Raises BucketError and KafkaError.

    No position lies beyond its saved log, whose next offsets will belong to new records.
    """
    catalog = await source.catalog()
    found: dict[bytes, PositionsByGroup] = {topic_id: defaultdict(SavedPositions) for topic_id in topic_ids}
    ids = {catalog.topics[topic_id].name: topic_id for topic_id in topic_ids}
    for log in _logs_of(catalog, CONSUMER_OFFSETS):
        commits = _Commits(ids)
        await _replay(source, log, commits.replay, skips=skips)
        if commits.pending:
            for producer_id in await source.committed_producers(skips=skips):
                commits.end_transaction(producer_id, is_committed=True)
        for key, committed in commits.stored.items():
            end = catalog.restored_log((ids[key.topic], key.partition)).end_offset
            saved = SavedOffset(min(committed.offset, end), committed.metadata)
            found[ids[key.topic]][key.group_id].offsets[key.partition] = saved
    for log in _logs_of(catalog, SHARE_GROUP_STATE):
        states = _ShareStates(topic_ids)
        await _replay(source, log, states.replay, skips=skips)
        for name, finished in states.finished():
            share = key_of(name)
            restored = catalog.restored_log((share.topic_id.bytes, share.partition))
            within = finished.within(restored.start_offset, restored.end_offset)
            found[share.topic_id.bytes][share.group_id].tasks[share.partition] = within
    return found


def _logs_of(catalog: Catalog, name: str) -> list[RemoteLog]:
    return [log for topic in catalog.topics.values() if topic.name == name for log in topic.partitions]


async def _replay(
    source: RestoreSource, log: RemoteLog, replay: Callable[[Buffer, int], None], *, skips: bool
) -> None:
    """Pass each segment, and the offset at which it ends, to `replay` on a thread."""
    async with contextlib.aclosing(source.segments(log.spans, 0, skips=skips)) as segments:
        async for span, data in segments:
            if data is not None:
                await asyncio.to_thread(replay, data, span.next_offset)


class _Commits:
    """The offsets of one partition of `__consumer_offsets`, in the topics whose `ids` are given by name."""

    def __init__(self, ids: dict[str, bytes]) -> None:
        self.stored: dict[OffsetKey, CommittedOffset] = {}
        self.pending: dict[int, dict[OffsetKey, CommittedOffset]] = {}
        """The offsets of each producer's open transaction."""
        self._ids = ids

    def replay(self, data: Buffer, end: int) -> None:
        for position, header in headers(data):
            if header.base_offset >= end:
                return
            if header.is_control:
                (marker,) = map(parse_control_record, records(data, position))
                self.end_transaction(header.producer_id, is_committed=marker.kind is ControlType.COMMIT)
                continue
            producer_id = header.producer_id if header.is_transactional else None
            for record in records(data, position):
                key = None if record.key is None else decode_key(record.key)
                if isinstance(key, OffsetKey) and key.topic in self._ids:
                    committed = None if record.value is None else decode_offset(record.value, record.offset)
                    self._note(key, committed, producer_id)

    def _note(self, key: OffsetKey, committed: CommittedOffset | None, producer_id: int | None) -> None:
        if committed is None:
            for offsets in (self.stored, *self.pending.values()):
                offsets.pop(key, None)
        elif committed.topic_id in (NO_TOPIC_ID, self._ids[key.topic]):
            offsets = self.stored if producer_id is None else self.pending.setdefault(producer_id, {})
            offsets[key] = committed

    def end_transaction(self, producer_id: int, *, is_committed: bool) -> None:
        """As in the coordinator, a later commit outside the transaction wins."""
        for key, committed in self.pending.pop(producer_id, {}).items():
            known = self.stored.get(key)
            if is_committed and (known is None or known.record_offset < committed.record_offset):
                self.stored[key] = committed


class _ShareStates:
    """The states of one partition of `__share_group_state`, in the topics of `topic_ids`."""

    def __init__(self, topic_ids: Collection[bytes]) -> None:
        self._topic_ids = topic_ids
        self._shard = ShareStateShard(ShareStateConfig(), lambda _topic_id: True)

    def replay(self, data: Buffer, end: int) -> None:
        for position, header in headers(data):
            if header.base_offset >= end or header.is_control:
                continue
            for record in records(data, position):
                if record.key is not None and topic_of(record.key) in self._topic_ids:
                    self._shard.replay(LogRecord(record.key, record.value, offset=record.offset))

    def finished(self) -> Iterator[tuple[bytes, Finished]]:
        """The finished tasks of each share partition that has a start offset, with its name."""
        for start in self._shard.find_starts():
            if start.offset != UNSET:
                leader_epoch = self._shard.summary(start.name).leader_epoch
                state = self._shard.read(start.name, leader_epoch, now=0.0, now_ms=0).reply
                assert isinstance(state, PackedState)
                yield start.name, Finished.of_batches(start.offset, unpack(state.batches))
