"""Turns the acquired offsets of a ShareFetch response into deliveries (KIP-932)."""

import math
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from enum import IntEnum
from time import monotonic
from typing import NamedTuple
from uuid import UUID

import msgspec

from kafkawire.batches.columns import Columns
from kafkawire.batches.reader import records_section
from kafkawire.errors import KafkaError
from kafkawire.records import headers
from kraft.client.consuming.decoding import split_batches
from kraft.client.consuming.lazy_records import LazyRecords
from kraft.client.consuming.offset_lookup import TopicPartition

_NO_RECORDS = Columns((), (), (), (), ())
_FEW_BYTES = 16 * 1024


class Outcome(IntEnum):
    """The end of a delivery, with the number of its acknowledgement type."""

    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    GIVE_BACK = 5
    """For a task that has not begun: costs no attempt, and has no back-off. Sent as RELEASE with a tag."""

    @property
    def is_release(self) -> bool:
        """Whether the record is to be delivered again."""
        return self in (Outcome.RELEASE, Outcome.GIVE_BACK)


class PartitionId(NamedTuple):
    """A partition as the requests of share groups name it."""

    topic_id: UUID
    partition: int


class Delivery(msgspec.Struct, eq=False):
    """One acquisition of a record. `count` is 1 for the record's first delivery.

    A settled delivery ends as `is_confirmed` or `is_lost`. A lost delivery's record may be delivered again.
    A lock that is neither held nor lost is *in doubt*, as during a change of the leader.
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
    batch_epoch: int = 0
    """The leader epoch in which the record was appended."""
    can_claim: bool = False
    """Whether the broker knows the tags that Kafka lacks."""
    held_until: float = math.inf
    """The time of `clock` before which no other member gets the record."""
    clock: Callable[[], float] = monotonic
    lock_epoch: int = -1
    """The leader epoch in which the lock was last confirmed."""
    late_from: float = math.inf
    """The time of `clock` from which the member may have missed a leader's grace. A doubt keeps this time."""
    error: str = ""
    """The reason for a release or a rejection, for the dead letter. Set the error before the outcome."""

    @property
    def is_held(self) -> bool:
        """Whether the task may begin: its lock is neither lost nor in doubt. Any thread may ask."""
        return not self.is_lost and self.clock() < self.held_until

    @property
    def is_free_to_give_back(self) -> bool:
        """False with Apache Kafka and brokers before 0.7.0, where GIVE_BACK acts as RELEASE."""
        return self.can_claim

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


def is_quickly_read(data: bytes) -> bool:
    """Whether decoding the batches costs less than a change of threads."""
    try:
        return len(data) <= _FEW_BYTES and not any(header.compression for _, header in headers(data))
    except KafkaError:
        return True  # decoding ends at the same header


def read_acquired(
    data: bytes,
    ranges: Sequence[tuple[range, int]],
    name: TopicPartition,
    place: PartitionId,
    broker: int,
    max_unpacked: int | None = None,
) -> Acquired:
    """Find the records of ascending `ranges`, each with its delivery count, in a response's batches."""
    found = Acquired([], [], [], "")
    problem = "the response lacks the records"
    batches = _batches(memoryview(data), max_unpacked)
    end = -1
    epoch = 0
    content = None
    for offsets, count in ranges:
        position = offsets.start
        while position < offsets.stop:
            while end <= position:
                end, epoch, content = next(batches, (1 << 63, 0, None))
            stop = min(end, offsets.stop)
            if isinstance(content, Columns):
                wanted = slice(bisect_left(content.offsets, position), bisect_left(content.offsets, stop))
                for offset, time, key, value, pairs in zip(*content.part(wanted), strict=True):
                    if offset > position:
                        found.gaps.append(range(position, offset))
                    delivery = Delivery(name, offset, time, key, value, pairs, count, place, broker)
                    delivery.batch_epoch = epoch
                    found.deliveries.append(delivery)
                    position = offset + 1
                if position < stop:
                    found.gaps.append(range(position, stop))
            else:
                found.unreadable.append(range(position, stop))
                problem = problem if content is None else content.message
            position = stop
    return found._replace(problem=problem) if found.unreadable else found


def _batches(data: memoryview, room: int | None) -> Iterator[tuple[int, int, Columns | KafkaError | None]]:
    """Each batch's next offset and leader epoch, with its records or the reason why decoding has failed."""
    try:
        for start, header in headers(data):
            if room is not None and header.compression:
                room -= len(records_section(header, data, start, limit=room))
            try:
                one = data[start : start + header.size]
                records = split_batches(one, 0, None, committed_only=False, lazy=False).records
                assert isinstance(records, LazyRecords)
                yield header.next_offset, header.partition_leader_epoch, next(records.columns(), _NO_RECORDS)
            except KafkaError as error:
                yield header.next_offset, 0, error
    except KafkaError as error:
        yield 1 << 63, 0, error
