"""Tracks records between the fetcher and the application, so that only handled records are committed."""

import logging
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain
from typing import cast

from msgspec.structs import replace

from kraft.client.consuming.fetcher import Fetched, Fetcher
from kraft.client.consuming.lazy_records import LazyRecords
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.sdk.errors import DeserializationError
from kraft.sdk.reading.holders import FailedLoop, RecordHolder, failure_of, is_running
from kraft.sdk.reading.jobs import JobProgress
from kraft.sdk.reading.records import ConsumerRecord, ConsumerRecords
from kraft.sdk.typed_topic import StoredParts, TypedTopic

_log = logging.getLogger(__name__)


class Handout[K, V]:
    """The records that have left the fetcher and are not handled yet. A record passes three stages:

    1. `waiting`: part of a fetched run, not decoded.
    2. `ready`: a record object. Batches skip this stage.
    3. `in_hand`: handed to a task or thread, which has not finished the record. `holders` has the rule.
    """

    def __init__(self, fetcher: Fetcher, topic_named: Callable[[str], TypedTopic[K, V]]) -> None:
        self.waiting: deque[Fetched] = deque()
        self.ready: deque[ConsumerRecord[K, V]] = deque()
        self.in_hand: dict[RecordHolder, Sequence[ConsumerRecord[K, V] | ConsumerRecords[K, V]]] = {}
        self.job = JobProgress()
        self.first_offsets: dict[TopicPartition, int] = {}
        """The offset of each partition's first record since the partition was assigned."""
        self._fetcher = fetcher
        self._topic_named = topic_named

    def add(self, runs: Sequence[Fetched]) -> None:
        """Take over records from the fetcher."""
        self.waiting += runs
        for run in runs:
            first = _records(run).offset(0)
            self.first_offsets.setdefault(run.partition, first)
            self.job.add(run.partition, first)

    def restart(self, partitions: Collection[TopicPartition]) -> None:
        """Forget an earlier assignment of these partitions."""
        for partition in partitions:
            self.first_offsets.pop(partition, None)
            self.job.starts.pop(partition, None)
        self._take_away(partitions, list(self.in_hand))

    @property
    def is_in_use(self) -> bool:
        """Whether a running task or thread has records in its hand."""
        return any(map(is_running, self.in_hand))

    def finish(self, holder: RecordHolder, *, repeats: bool = True) -> None:
        """Count the holder's records as handled, and settle the records of the holders that have ended.

        With `repeats`, the records of a failed holder are read again.
        """
        self.in_hand.pop(holder, None)
        for ended in [other_holder for other_holder in self.in_hand if not is_running(other_holder)]:
            held = self.in_hand.pop(ended)
            if repeats and (failure := failure_of(ended)):
                self.read_again(held, failure)

    def fail(self, loop: FailedLoop) -> None:
        """Take the records of a loop that has failed out of its owner's hand."""
        if held := self.in_hand.get(loop.owner):
            self.in_hand[loop] = held
            del self.in_hand[loop.owner]
        if held and loop.is_plain and not self.job.is_mixed:
            self.confirm()
        elif loop.is_plain:
            self.job.is_mixed = True

    def confirm(self) -> None:
        """Let a job commit the records that are handled."""
        if self.job.is_job:
            self.job.confirm(chain(_starts(chain(*self.in_hand.values())), self._not_handed_out()))

    def skip_failed(self, owner: RecordHolder) -> None:
        """Count the records of the owner's failed loops as handled. A cancellation is no record's fault."""
        for holder in list(self.in_hand):
            if isinstance(holder, FailedLoop) and holder.owner is owner and not holder.was_cancelled:
                del self.in_hand[holder]

    def finish_before(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Count the records before these offsets as handled, whoever holds the records."""
        self.job.starts |= {
            partition: offsets[partition] for partition in self.job.starts if partition in offsets
        }
        for holder, held in list(self.in_hand.items()):
            if kept := [
                record for record in held if _last_offset(record) >= offsets.get(record.topic_partition, 0)
            ]:
                self.in_hand[holder] = kept
            else:
                del self.in_hand[holder]

    def read_again(self, held: Sequence[ConsumerRecord[K, V] | ConsumerRecords[K, V]], reason: str) -> None:
        """Rewind the partitions of unfinished records. A job also repeats its unconfirmed records."""
        positions = self.positions()
        _log.warning("%r is read again: %s", held[0], reason)
        unfinished = chain(_starts(held), self.job.starts.items())
        for partition, offset in _lowered(dict(positions), unfinished).items():
            if offset != positions[partition]:
                self.discard([partition])
                self._fetcher.seek(partition, offset)

    def seek(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Continue at these offsets, also if an ended holder has left records of these partitions."""
        self.discard(offsets)
        self._take_away(offsets, [holder for holder in self.in_hand if not is_running(holder)])
        for partition in self._fetcher.partitions:
            if partition in offsets:
                self._fetcher.seek(partition, offsets[partition])

    def _take_away(self, partitions: Collection[TopicPartition], holders: Sequence[RecordHolder]) -> None:
        for holder in holders:
            if kept := [
                record for record in self.in_hand.pop(holder) if record.topic_partition not in partitions
            ]:
                self.in_hand[holder] = kept

    def positions(self) -> dict[TopicPartition, int]:
        """The offset of each partition's next record for the application."""
        return _lowered(self._fetcher.positions, self._not_handed_out())

    def moved_positions(self, busy: Container[TopicPartition]) -> dict[TopicPartition, int]:
        """The `positions` that may have changed since the last call. `busy` partitions are kept for later."""
        moved = self._fetcher.moved
        unread = list(self._not_handed_out())
        free = [partition for partition in moved if partition not in busy]
        if not unread:
            for partition in free:
                del moved[partition]
        return _lowered(self._fetcher.positions_of(free), unread)

    def handled(self) -> dict[TopicPartition, int]:
        """The offset of each partition's first record that is not handled."""
        return _lowered(self.positions(), _starts(chain(*self.in_hand.values())))

    def committable(self) -> dict[TopicPartition, int]:
        """Like `handled`, but a job stops before its unconfirmed records."""
        return _lowered(self.handled(), self.job.starts.items())

    @property
    def has_unconfirmed(self) -> bool:
        """Whether a job has handled records that it may not commit yet."""
        return bool(self.job.starts) and self.committable() != self.handled()

    def discard(self, partitions: Collection[TopicPartition]) -> None:
        """Forget the partitions' records that were not handed out."""
        self.waiting = deque(fetched for fetched in self.waiting if fetched.partition not in partitions)
        self.ready = deque(record for record in self.ready if record.topic_partition not in partitions)

    def put_back(self, partitions: Collection[TopicPartition]) -> None:
        """Rewind the fetcher to each partition's first record that was not handed out."""
        fetched = self._fetcher.positions
        for partition, offset in self.positions().items():
            if partition in partitions and offset != fetched[partition]:
                self._fetcher.seek(partition, offset)
        self.discard(partitions)

    def put_back_from(self, ends: Mapping[TopicPartition, int]) -> bool:
        """Return the waiting records at and after these offsets to the fetcher. Other partitions end at 0.

        True means that there were such records.
        """
        kept: deque[Fetched] = deque()
        surplus: dict[TopicPartition, int] = {}
        for run in self.waiting:
            records = _records(run)
            count = bisect_left(range(len(records)), ends.get(run.partition, 0), key=records.offset)
            if count < len(records):
                surplus.setdefault(run.partition, records.offset(count))
            if count:
                kept.append(replace(run, records=records.part(0, count)))
        self.waiting = kept
        for partition, offset in surplus.items():
            self._fetcher.seek(partition, offset)
        return bool(surplus)

    async def prepare(self) -> None:
        """Let the serializers fetch the schemas of the waiting records."""
        for fetched in list(self.waiting):
            topic = self._topic_named(fetched.partition.topic)
            await topic.prepare_records(partial(_stored_parts, _records(fetched)))

    def take_batch(self, holder: RecordHolder, most: int) -> ConsumerRecords[K, V]:
        """Hand out up to `most` records of the first waiting run."""
        batch = self._first_batch(most)
        self._advance(len(batch))
        self.in_hand[holder] = (batch,)
        return batch

    def unpack(self) -> None:
        """Make the waiting records ready. A malformed batch raises once all earlier records are gone."""
        while self.waiting:
            batch = self._first_batch(None)
            before = len(self.ready)
            try:
                self.ready.extend(batch)
            except DeserializationError:
                if self.ready:
                    return
                raise
            finally:
                self._advance(len(self.ready) - before)

    def _first_batch(self, most: int | None) -> ConsumerRecords[K, V]:
        first = self.waiting[0]
        topic = self._topic_named(first.partition.topic)
        return ConsumerRecords(topic, first.partition, _records(first).part(0, most), first.high_watermark)

    def _advance(self, count: int) -> None:
        first = self.waiting.popleft()
        if count < len(first.records):
            self.waiting.appendleft(replace(first, records=first.records[count:]))

    def _not_handed_out(self) -> Iterable[tuple[TopicPartition, int]]:
        yield from _starts(self.ready)
        yield from ((fetched.partition, _records(fetched).offset(0)) for fetched in self.waiting)


def _records(fetched: Fetched) -> LazyRecords:
    return cast(LazyRecords, fetched.records)  # a reader fetches with the option `lazy`


def _last_offset[K, V](held: ConsumerRecord[K, V] | ConsumerRecords[K, V]) -> int:
    return held._records.offset(len(held) - 1) if isinstance(held, ConsumerRecords) else held.offset


def _starts[K, V](
    records: Iterable[ConsumerRecord[K, V] | ConsumerRecords[K, V]],
) -> Iterable[tuple[TopicPartition, int]]:
    return ((record.topic_partition, record.offset) for record in records)


def _lowered(
    positions: dict[TopicPartition, int], offsets: Iterable[tuple[TopicPartition, int]]
) -> dict[TopicPartition, int]:
    for partition, offset in offsets:
        if offset < positions.get(partition, -1):
            positions[partition] = offset
    return positions


def _stored_parts(records: LazyRecords) -> Iterator[StoredParts]:
    for columns in records.columns():
        yield from zip(columns.keys, columns.values, columns.headers, strict=True)
