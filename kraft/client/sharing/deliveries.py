"""Turns the acquired offsets of a ShareFetch response into deliveries (KIP-932)."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import NamedTuple
from uuid import UUID

import msgspec

from kafkawire.batches.columns import Columns
from kafkawire.errors import KafkaError
from kafkawire.records import headers
from kraft.client.consuming.decoding import split_batches
from kraft.client.consuming.lazy_records import LazyRecords
from kraft.client.consuming.offset_lookup import TopicPartition

_NO_RECORDS = Columns((), (), (), (), ())


class Outcome(IntEnum):
    """The end of a delivery, with the number of its acknowledgement type."""

    ACCEPT = 1
    RELEASE = 2
    REJECT = 3


class PartitionId(NamedTuple):
    """A partition as the requests of share groups name it."""

    topic_id: UUID
    partition: int


class Delivery(msgspec.Struct, eq=False):
    """One acquisition of a record. `count` is 1 for the record's first delivery.

    A settled delivery ends as `is_confirmed` or `is_lost`. A lost delivery's record may be delivered again.
    """

    partition: TopicPartition
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[tuple[str, bytes | None]]
    count: int
    partition_id: PartitionId
    broker: int
    outcome: Outcome | None = None
    is_lost: bool = False
    is_confirmed: bool = False

    def __repr__(self) -> str:
        return (
            f"<Delivery {self.count} of {self.partition.topic}-{self.partition[1]} at offset {self.offset}>"
        )


class Acquired(NamedTuple):
    """The acquired offsets of one partition.

    `gaps` hold no record for the application: transaction markers, and offsets that compaction has removed.
    `unreadable` lie in a corrupt batch or behind the response's data, and `problem` says why.
    """

    deliveries: list[Delivery]
    gaps: list[range]
    unreadable: list[range]
    problem: str


def read_acquired(
    data: bytes, ranges: Sequence[tuple[range, int]], name: TopicPartition, place: PartitionId, broker: int
) -> Acquired:
    """Find the records of ascending `ranges`, each with its delivery count, in a response's batches."""
    found, problem = Acquired([], [], [], ""), "the response lacks the records"
    batches = _batches(memoryview(data))
    end, content = -1, None
    for offsets, count in ranges:
        position = offsets.start
        while position < offsets.stop:
            while end <= position:
                end, content = next(batches, (1 << 63, None))
            stop = min(end, offsets.stop)
            if isinstance(content, Columns):
                cut = slice(bisect_left(content.offsets, position), bisect_left(content.offsets, stop))
                for offset, time, key, value, pairs in zip(*content.part(cut), strict=True):
                    if offset > position:
                        found.gaps.append(range(position, offset))
                    delivery = Delivery(name, offset, time, key, value, pairs, count, place, broker)
                    found.deliveries.append(delivery)
                    position = offset + 1
                if position < stop:
                    found.gaps.append(range(position, stop))
            else:
                found.unreadable.append(range(position, stop))
                problem = problem if content is None else content.message
            position = stop
    return found._replace(problem=problem) if found.unreadable else found


def _batches(data: memoryview) -> Iterator[tuple[int, Columns | KafkaError | None]]:
    """Each batch's next offset, with its records or the reason why the batch cannot be decoded."""
    try:
        for start, header in headers(data):
            try:
                one = data[start : start + header.size]
                records = split_batches(one, 0, None, committed_only=False, lazy=False).records
                assert isinstance(records, LazyRecords)
                yield header.next_offset, next(records.columns(), _NO_RECORDS)
            except KafkaError as error:
                yield header.next_offset, error
    except KafkaError as error:
        yield 1 << 63, error
