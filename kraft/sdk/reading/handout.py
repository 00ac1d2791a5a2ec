"""Tracks records between the fetcher and the application, so that only handled records are committed."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Sequence
from itertools import chain
from typing import Generic, cast

from msgspec.structs import replace

from kraft.client.consuming.fetcher import Fetched, Fetcher
from kraft.client.consuming.lazy_records import LazyRecords
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.sdk.errors import DeserializationError
from kraft.sdk.reading.records import ConsumerRecord, ConsumerRecords
from kraft.sdk.typed_topic import K, TypedTopic, V


class Handout(Generic[K, V]):
    """The records that have left the fetcher and are not handled yet. A record passes three stages:

    1. `waiting`: part of a fetched run, not decoded.
    2. `ready`: a record object. Batches skip this stage.
    3. `in_hand`: handed to the application, which has not asked for more yet.
    """

    def __init__(self, fetcher: Fetcher, topic_named: Callable[[str], TypedTopic[K, V]]) -> None:
        self.waiting: deque[Fetched] = deque()
        self.ready: deque[ConsumerRecord[K, V]] = deque()
        self.in_hand: Sequence[ConsumerRecord[K, V] | ConsumerRecords[K, V]] = ()
        self.first_offsets: dict[TopicPartition, int] = {}
        """The offset of each partition's first record since the partition was assigned."""
        self._fetcher = fetcher
        self._topic_named = topic_named

    def add(self, runs: Sequence[Fetched]) -> None:
        """Take over records from the fetcher."""
        self.waiting += runs
        for run in runs:
            if run.partition not in self.first_offsets:
                self.first_offsets[run.partition] = _records(run).offset(0)

    def restart(self, partitions: Iterable[TopicPartition]) -> None:
        """Forget an earlier assignment of these partitions."""
        for partition in partitions:
            self.first_offsets.pop(partition, None)

    def positions(self) -> dict[TopicPartition, int]:
        """The offset of each partition's next record for the application."""
        return _lowered(self._fetcher.positions, self._not_handed_out())

    def handled(self) -> dict[TopicPartition, int]:
        """The offset of each partition's first record that is not handled."""
        return _lowered(self.positions(), ((each.topic_partition, each.offset) for each in self.in_hand))

    def discard(self, partitions: Collection[TopicPartition]) -> None:
        """Forget the partitions' records that were not handed out."""
        self.waiting = deque(each for each in self.waiting if each.partition not in partitions)
        self.ready = deque(each for each in self.ready if each.topic_partition not in partitions)

    def put_back(self, partitions: Collection[TopicPartition]) -> None:
        """Rewind the fetcher to each partition's first record that was not handed out."""
        fetched = self._fetcher.positions
        for partition, offset in self.positions().items():
            if partition in partitions and offset != fetched[partition]:
                self._fetcher.seek(partition, offset)
        self.discard(partitions)

    async def prepare(self) -> None:
        """Let the serializers fetch the schemas of the waiting records."""
        for fetched in list(self.waiting):
            records = _records(fetched)
            await self._topic_named(fetched.partition.topic).prepare_decoding(
                chain.from_iterable(each.keys for each in records.columns()),
                chain.from_iterable(each.values for each in records.columns()),
            )

    def take_batch(self, most: int) -> ConsumerRecords[K, V]:
        """Hand out up to `most` records of the first waiting run."""
        batch = self._first_batch(most)
        self._advance(len(batch))
        self.in_hand = (batch,)
        return batch

    def unpack(self) -> None:
        """Make the waiting records ready. A malformed batch raises once all earlier records are gone."""
        while self.waiting:
            batch, before = self._first_batch(None), len(self.ready)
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
        yield from ((each.topic_partition, each.offset) for each in self.ready)
        yield from ((each.partition, _records(each).offset(0)) for each in self.waiting)


def _records(fetched: Fetched) -> LazyRecords:
    return cast(LazyRecords, fetched.records)  # a reader fetches with the option `lazy`


def _lowered(
    positions: dict[TopicPartition, int], offsets: Iterable[tuple[TopicPartition, int]]
) -> dict[TopicPartition, int]:
    for partition, offset in offsets:
        if offset < positions.get(partition, -1):
            positions[partition] = offset
    return positions
