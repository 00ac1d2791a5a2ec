"""Reads a topic's committed records into a draft."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.call import PrivateCall
from kafkawire.private.iceberg import DESCRIBE_PURGES, TableGap, TableSettings
from kafkawire.protocol.cluster.private_call import PrivateCallRequest
from kraft.client.bell import Bell
from kraft.client.cluster import ClusterClient
from kraft.client.consuming.fetcher import Fetcher, FetchOptions
from kraft.client.consuming.lazy_records import LazyRecords
from kraft.client.consuming.offset_lookup import EARLIEST, LATEST, Found, OffsetLookup, TopicPartition
from kraft.iceberg.draft import Draft
from kraft.iceberg.rows import Chunk, RowDecoder, Rows, chunks_of
from kraft.iceberg.table import Position
from kraft.iceberg.upkeep import cut_rows
from kraft.sdk.arrow.raw_columns import Span

PATIENCE: Final = 10.0
"""Seconds without records after which a round ends with the records that it has."""
_CHUNK_RECORDS: Final = 10_000
_FETCH_BYTES: Final = 16 << 20


class TableError(Exception):
    """A round cannot go on now. The message is one line."""


async def ask[A, R](cluster: ClusterClient, call: PrivateCall[A, R], argument: A, broker_id: int = -1) -> R:
    """Make a private call, at one broker or at any. Raises KafkaError or one of CONNECTION_FAILURES."""
    request = PrivateCallRequest(call.name, msgspec.json.encode(argument), 0)
    if broker_id < 0:
        response = await cluster.call_any(ApiKey.PRIVATE_CALL, request, cluster.options.request_timeout)
    else:
        response = await cluster.call(broker_id, ApiKey.PRIVATE_CALL, request)
    if response.error_code:
        raise KafkaError(ErrorCode.of(response.error_code), response.error_message or "")
    return call.decode_reply(bytes(response.reply))


class TopicReader:
    """Reads one incarnation of a topic."""

    def __init__(self, cluster: ClusterClient, topic: str, topic_id: bytes, decoder: RowDecoder) -> None:
        self.decoder = decoder
        self.offline: list[int] = []
        """The partitions that had no leader at the last look."""
        self._cluster = cluster
        self._topic = topic
        self._topic_id = topic_id
        self._lookup = OffsetLookup(cluster, PATIENCE, committed_only=True)

    async def ends(self) -> dict[int, int]:
        """The last stable offset of each partition that has a leader."""
        async with asyncio.timeout(PATIENCE):
            await self._cluster.refresh([self._topic])
            topic = self._cluster.topics.get(self._topic)
            if topic is None or topic.topic_id != self._topic_id:
                raise TableError(f"the topic {self._topic} was deleted")
            numbers = range(len(topic.partitions))
            self.offline = [
                partition
                for partition in numbers
                if self._cluster.known_leader(self._topic, partition) is None
            ]
            return await self._offsets(
                [partition for partition in numbers if partition not in self.offline], LATEST
            )

    async def _offsets(self, partitions: Sequence[int], time: int) -> dict[int, int]:
        found = await self._lookup.by_time(
            [TopicPartition(self._topic, partition) for partition in partitions], time
        )
        return {key.partition: result.offset for key, result in found.items()}

    async def purges(self, partitions: Sequence[int]) -> dict[int, int]:
        """The offsets below which compaction may have removed tombstones."""
        leaders = filter(
            None, (self._cluster.known_leader(self._topic, partition) for partition in partitions)
        )
        found: dict[int, int] = {}
        for broker_id in {leader.node_id for leader in leaders}:
            found |= await ask(self._cluster, DESCRIBE_PURGES, self._topic, broker_id)
        if not found.keys() >= set(partitions):
            raise TableError(f"a leader of {self._topic} has changed")
        return found

    async def align(self, draft: Draft, settings: TableSettings, partitions: Sequence[int]) -> None:
        """Remove the rows that the log contradicts, so that reading may go on from the draft's positions.

        An unclean election or a restore can cut records that the table has. The rows before the cut stay,
        unless they may be wrong too. Then the partition is read again from its start:

        - In an upsert table, a cut record has replaced an older row. A purged tombstone leaves a deleted row.
        - A transaction whose commit marker was cut may be aborted now.
        - A log without the epoch of the last row may diverge anywhere in an earlier epoch (KIP-279).

        If the start of the log has moved, a second reading cannot bring back an upsert table's replaced rows
        from before that start. Those offsets become a gap.
        """
        progress = draft.progress
        begins_upserts = settings.has_upserts and not progress.has_upserts
        absent = [
            number
            for number, position in progress.positions.items()
            if position.offset and number not in partitions
        ]
        if absent and (begins_upserts or settings.opens_envelopes):  # both need all partitions in one round
            raise TableError(f"{self._topic}-{absent[0]} has no leader")
        epochs = {TopicPartition(self._topic, number): progress.of(number).epoch for number in partitions}
        async with asyncio.timeout(PATIENCE):
            ends = await self._lookup.epoch_ends({key: epoch for key, epoch in epochs.items() if epoch >= 0})
            purges = await self.purges(partitions) if settings.has_upserts else {}
            starts = await self._offsets(partitions, EARLIEST)

        def end_of(partition: int) -> Found:
            return ends.get(TopicPartition(self._topic, partition), Found(*progress.of(partition)[:2]))

        def is_contradicted(partition: int) -> bool:
            position = progress.of(partition)
            end = end_of(partition)
            is_truncated = end.offset < position.offset or end.epoch != position.epoch
            return is_truncated or position.has_missed_tombstones(purges.get(partition, 0))

        outdated = {
            partition
            for partition in partitions
            if progress.of(partition).offset and is_contradicted(partition)
        }
        if outdated and settings.opens_envelopes:  # an event may have removed rows of any partition
            outdated = set(partitions)
            draft.source = draft.source.before_second_reading()
        for partition in partitions:
            position = progress.of(partition)
            purged_to = purges.get(partition, 0)
            end = end_of(partition)
            has_epoch = end.epoch == position.epoch
            is_outdated = partition in outdated
            if position.offset and (is_outdated or begins_upserts):
                is_exact = has_epoch and not (settings.has_upserts or progress.has_transactions)
                again = end if is_exact else Found(min(starts[partition], position.offset))
                first = min(again.offset, end.offset) if end.offset >= 0 else again.offset
                await asyncio.to_thread(cut_rows, draft, partition, first)
                lacks_predecessors = progress.has_upserts and starts[partition] > 0
                if is_outdated and lacks_predecessors and first < position.offset:
                    draft.progress = draft.progress.with_gap(TableGap(partition, 0, starts[partition]))
                position = Position(first, again.epoch)
            if position.offset < starts[partition]:
                if progress.positions:  # records from before the table are no gap
                    draft.progress = draft.progress.with_gap(
                        TableGap(partition, position.offset, starts[partition])
                    )
                position = Position(starts[partition])
            draft.progress = draft.progress.at(partition, position._replace(purged_to=purged_to))
        draft.progress = msgspec.structs.replace(draft.progress, has_upserts=settings.has_upserts)
        draft.note_decoding(opens_envelopes=settings.opens_envelopes)

    async def read(self, draft: Draft, settings: TableSettings, ends: Mapping[int, int], limit: int) -> bool:
        """Read up to the ends, or until `draft.is_full(limit)`. Returns whether the ends are reached."""
        unread = {
            partition: end for partition, end in ends.items() if draft.progress.of(partition).offset < end
        }
        size = max(64 << 10, min(1 << 20, _FETCH_BYTES // max(1, len(unread))))
        options = FetchOptions(
            partition_max_bytes=size,
            committed_only=True,
            reset=EARLIEST,
            lazy=True,
            buffer_bytes=_FETCH_BYTES,
        )
        bell = Bell()
        now = asyncio.get_running_loop().time
        fetcher = Fetcher(self._cluster, options, bell, quiet=True)
        positions = {
            TopicPartition(self._topic, partition): Found(*draft.progress.of(partition)[:2])
            for partition in unread
        }
        fetcher.add(positions, {self._topic: self._topic_id})
        self.decoder.begin_round()
        try:
            deadline = now() + PATIENCE
            while unread and not draft.is_full(limit) and now() < deadline:
                fetched = fetcher.take()
                reached = fetcher.exact_positions
                if any(fetcher.take_reset(key) is not None for key in reached):
                    raise TableError(f"records of {self._topic} were removed during a round")
                for key, found in reached.items():
                    if found.offset >= unread[key.partition]:
                        del unread[key.partition]
                        fetcher.remove([key])
                fetcher.start()
                for part in fetched:
                    assert isinstance(part.records, LazyRecords)
                    await self.add(draft, settings, part.partition.partition, part.records)
                before = draft.progress
                for (_, partition), found in reached.items():
                    if found.offset > (position := draft.progress.of(partition)).offset:
                        draft.progress = draft.progress.at(partition, Position(*found, position.purged_to))
                if draft.progress is not before:
                    deadline = now() + PATIENCE
                elif unread:
                    await bell.wait(min(deadline, now() + 0.5))
        finally:
            with suppress(KafkaError):
                await fetcher.close()
        return not unread

    async def add(self, draft: Draft, settings: TableSettings, partition: int, records: LazyRecords) -> None:
        """Decode records, and append their rows."""
        keys = self.decoder.key_decoder(settings)

        def append(chunk: Chunk | Rows) -> None:
            for rows in [chunk] if isinstance(chunk, Rows) else self.decoder.rows(chunk, settings):
                draft.append(rows, keys)

        for spans in _in_chunks(records):
            if any(batch.header.is_transactional for batch, _ in spans):
                draft.progress = msgspec.structs.replace(draft.progress, has_transactions=True)
            for chunk in await asyncio.to_thread(list, chunks_of(partition, spans)):
                if not isinstance(chunk, Rows):
                    await self.decoder.prepare(chunk, settings)
                await asyncio.to_thread(append, chunk)


def _in_chunks(records: LazyRecords) -> Iterator[list[Span]]:
    for start in range(0, len(records), _CHUNK_RECORDS):
        if spans := [span for span in records.part(start, start + _CHUNK_RECORDS).spans() if span[1]]:
            yield spans
