"""The invariants' model of logs: each replica's batches, and the committed batches."""

from bisect import bisect_right
from collections.abc import Iterator
from typing import NamedTuple
from uuid import UUID

from kafkawire.aliases import TopicIdPartition
from kafkawire.batches.header import BatchHeader, headers
from kafkawire.errors import KafkaError
from logstore.log import Log
from replication.leader import LeaderRole
from replication.partition import LocalReplica


class KnownBatch(NamedTuple):
    """The identifying fields of a batch."""

    base: int
    next_offset: int
    epoch: int
    crc: int
    producer_id: int
    producer_epoch: int
    sequence: int
    records: int

    @classmethod
    def of(cls, header: BatchHeader) -> KnownBatch:
        """Build a `KnownBatch` from its header."""
        return cls(
            base=header.base_offset,
            next_offset=header.next_offset,
            epoch=header.partition_leader_epoch,
            crc=header.crc,
            producer_id=header.producer_id,
            producer_epoch=header.producer_epoch,
            sequence=header.base_sequence,
            records=header.record_count,
        )


class Shadow:
    """One replica's batches and its last observed state."""

    __slots__ = (
        "batches",
        "end",
        "epoch",
        "epochs",
        "former",
        "high_watermark",
        "isr",
        "partition",
        "readable",
        "role",
    )

    def __init__(self, partition: LocalReplica, before: Shadow | None = None) -> None:
        self.partition = partition
        self.former: list[KnownBatch] = [] if before is None else before.former or before.batches
        """The batches that the replica had before it was opened again, until its whole log has been read."""
        self.batches: list[KnownBatch] = []
        self.epochs: dict[int, int] = {}
        self.end = 0
        self.high_watermark = -1
        self.epoch = -1
        self.role: object = None
        self.isr: object = None
        self.readable = True
        """Whether the log's tail was readable. A corrupt log cannot be checked until it is repaired."""

    def differs(self, partition: LocalReplica) -> bool:
        """Whether the replica has changed since the last check."""
        log = partition.log
        role = partition.role
        return (
            log.end_offset != self.end
            or partition.high_watermark != self.high_watermark
            or role is not self.role
            or (isinstance(role, LeaderRole) and role.isr is not self.isr)
            or partition is not self.partition
            or log.latest_epoch != self.epoch
        )

    def has(self, batch: KnownBatch) -> bool:
        return self.epochs.get(batch.base) == batch.epoch

    def truncate(self, end: int) -> None:
        """Drop the batches that the log lost."""
        while self.batches and self.batches[-1].next_offset > end:
            del self.epochs[self.batches.pop().base]
        self.end = self.batches[-1].next_offset if self.batches else 0

    def begin_with(self, pruned: list[KnownBatch]) -> None:
        """Replace the batches by the committed batches that lie before the log's start."""
        self.batches = pruned
        self.epochs = {batch.base: batch.epoch for batch in pruned}
        self.end = pruned[-1].next_offset

    def holding(self, offset: int) -> KnownBatch | None:
        """The batch that holds `offset`."""
        number = bisect_right(self.batches, offset, key=lambda batch: batch.next_offset)
        return self.batches[number] if number < len(self.batches) else None


class Truth:
    """The committed batches of one partition."""

    def __init__(self, key: TopicIdPartition) -> None:
        self.topic_id = UUID(bytes=key[0])
        self.batches: list[KnownBatch] = []
        self.end = 0
        self.pruned_to = 0
        """The highest log start of any replica. A repair may leave gaps below, and a crash may show them."""
        self.contents: dict[KnownBatch, bytes] = {}
        """The bytes of each batch that was seen in a log, committed or not."""
        self.sequences: dict[int, tuple[int, int]] = {}
        """Each producer's latest epoch and next expected sequence number."""
        self.leaders: dict[int, int] = {}
        """The broker that wrote as leader in each leader epoch."""
        self.returned_ends: dict[int, tuple[int, int]] = {}
        """The first and the largest end offset returned to clients, by leader epoch."""

    def holding(self, offset: int) -> int:
        """The number of the batch that holds `offset`."""
        return bisect_right(self.batches, offset, key=lambda batch: batch.next_offset)

    def before_compaction(self, found: list[KnownBatch], offset: int) -> Iterator[KnownBatch]:
        """The batches that a compacted log stands for, which has `found` from `offset` on.

        Compaction removes and shortens committed batches only, and keeps their offsets and epochs.
        """
        for batch in found:
            number = self.holding(offset)
            last = self.holding(batch.base)
            yield from self.batches[number:last]
            original = self.batches[last] if last < len(self.batches) else batch
            is_remainder = (original.next_offset, original.epoch) == (batch.next_offset, batch.epoch)
            yield original if is_remainder else batch
            offset = batch.next_offset


def peek(log: Log, offset: int, end: int, contents: dict[KnownBatch, bytes]) -> list[KnownBatch] | None:
    """Read batches from `offset` without side effects on the log; None if they are corrupt.

    Adds the bytes of new batches to `contents`.
    """
    segments = log.integrity._content.segments
    damage = [segment.damage[:] for segment in segments.all]
    suspects = dict(segments.files.suspects)
    state = dict(vars(log.integrity))
    try:
        part = log.read(offset, 1 << 20, up_to=end)
        content = part.file.read_at(part.position, part.size)
    except KafkaError:
        for segment, before in zip(segments.all, damage, strict=True):
            segment.damage = before
        segments.files.suspects.clear()
        segments.files.suspects.update(suspects)
        vars(log.integrity).update(state)
        return None
    found = []
    for position, header in headers(content):
        found.append(batch := KnownBatch.of(header))
        if batch not in contents:
            contents[batch] = content[position : position + header.size]
    return found
