"""Fits ranges of offsets to stored batches, within the limits of one ShareFetch.

Clients take an acquired offset without data for a gap, and archive the record unseen. So an offset is
acquired only together with its batch.
"""

from typing import Final, Protocol

import msgspec

from kafkawire.errors import ErrorCode, KafkaError

BATCHES_PER_STEP: Final = 5000
"""Limit of the batches that one fetch looks at."""
UNREADABLE_COST: Final = 500
"""The number of batches that an unreadable range counts as. Each attempt may read a whole batch."""


class Batch(Protocol):
    """A stored batch of `size` bytes, with the offsets from `first` to before `end`."""

    first: int
    end: int
    size: int
    is_deliverable: bool
    """False for a transaction marker, an emptied batch, and an aborted batch under `read_committed`."""


class Batches[B: Batch](Protocol):
    """The part of a log that a share group may read: the offsets from `start` to before `end`."""

    start: int
    end: int

    @property
    def can_be_repaired(self) -> bool:
        """Whether unreadable records may come back, as from another replica."""

    def at(self, offset: int) -> B | None:
        """The first batch that ends after `offset`, if there is one and it is at hand.

        Raises KafkaError, with CORRUPT_MESSAGE if the record at `offset` is unreadable.
        """

    def end_of_unreadable(self, offset: int) -> int:
        """The end of a range without a readable record, from the unreadable `offset` on."""


class Allowance(msgspec.Struct, gc=False):
    """The records and bytes that one fetch may still acquire, in all its partitions."""

    records: int
    size: int
    is_exact: bool
    """Whether `records` is obeyed exactly (KIP-1206). Otherwise it is rounded up to the end of a batch."""
    is_untouched: bool = True
    """Whether nothing is acquired yet. The first batch may exceed `size`."""
    visits: int = BATCHES_PER_STEP

    def close(self) -> None:
        """Allow no further record."""
        self.records = 0
        self.is_exact = True


class Acquisition[B: Batch]:
    """The records that one fetch acquires in one partition."""

    __slots__ = (
        "_batch_end",
        "_failed_at",
        "allowance",
        "error",
        "is_stopped",
        "log",
        "pieces",
        "ranges",
        "unreadable",
    )

    def __init__(self, log: Batches[B], allowance: Allowance) -> None:
        self.log = log
        self.allowance = allowance
        self.ranges: list[tuple[int, int, int]] = []
        """First offset, last offset and delivery count, ascending: the response's AcquiredRecords."""
        self.pieces: list[tuple[B, list[tuple[int, int]]]] = []
        """Each batch to send, with the first and the end offsets of its acquired records."""
        self.error = ErrorCode.NONE
        """The error of the read that has stopped the acquisition."""
        self.is_stopped = False
        self.unreadable: list[tuple[int, int]] = []
        """The first and the end offsets of the ranges that were set aside."""
        self._batch_end = -1
        self._failed_at = -1

    def wants(self, offset: int) -> bool:
        """Whether the fetch has room for the record at `offset`."""
        allowance = self.allowance
        return not self.is_stopped and (
            allowance.records > 0 or (offset < self._batch_end and not allowance.is_exact)
        )

    def skip(self, offset: int, end: int) -> int:
        """Pass over offsets without a record to deliver, at most to `end`. Returns the offset reached."""
        offset = max(offset, self.log.start)
        while offset < end and (batch := self._batch_at(offset)) is not None:
            if batch.is_deliverable:
                offset = max(offset, batch.first)
                break
            offset = batch.end
        return min(offset, end)

    def take(self, first: int, wanted_end: int, end: int, count: int) -> int:
        """Take consecutive records from `first`, as delivery number `count`. Returns the offset reached.

        Rounding may pass `wanted_end`, but not `end`.
        """
        allowance = self.allowance
        offset = first
        wanted_end = min(wanted_end, end, first + max(allowance.records, 1))
        if allowance.is_exact:
            end = wanted_end
        while offset < wanted_end and (batch := self._batch_at(offset)) is not None:
            if batch.first > offset or not batch.is_deliverable:
                break
            stop = min(batch.end, end)
            if batch.end == self._batch_end:
                self.pieces[-1][1].append((offset, stop))
            elif batch.size <= allowance.size or allowance.is_untouched:
                allowance.size -= batch.size
                allowance.is_untouched = False
                self._batch_end = batch.end
                self.pieces.append((batch, [(offset, stop)]))
            else:
                self.is_stopped = True
                break
            offset = stop
        if offset > first:
            allowance.records -= offset - first
            ranges = self.ranges
            if ranges and ranges[-1][1:] == (first - 1, count):
                first = ranges.pop()[0]
            ranges.append((first, offset - 1, count))
        return offset

    def set_aside(self, first: int, end: int) -> int:
        """Pass over the offsets that a `skip` has found unreadable, at most to `end`. Returns their end."""
        if first != self._failed_at:
            return first
        self.allowance.visits -= UNREADABLE_COST
        end = min(end, self.log.end_of_unreadable(first))
        if end > first:
            self.unreadable.append((first, end))
        return end

    def _batch_at(self, offset: int) -> B | None:
        if offset == self._failed_at:
            return None
        self.allowance.visits -= 1
        if offset < self.log.end and self.allowance.visits >= 0 and not self.is_stopped:
            try:
                return self.log.at(offset)
            except KafkaError as error:
                if error.code is ErrorCode.CORRUPT_MESSAGE:
                    self._failed_at = offset
                    return None
                self.error = error.code
        self.is_stopped = True
        return None
