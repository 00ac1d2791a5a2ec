"""One partition's log in the bucket, as a catalog has it."""

from collections.abc import Sequence
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from logstore.epochs import EpochStart
from logstore.remote.extents import Extent
from logstore.remote.spans import Span


class CopyBegin(NamedTuple):
    """The time at which an upload began at the log start, and the local log's compaction by then."""

    time_ms: int = 0
    compacted_to: int = 0
    purged_to: int = 0


class RemoteLog(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The committed records in [start_offset, end_offset). The first span may begin before the start.

    Spans ascend, and never overlap. Offsets are missing only where compaction has removed them.
    """

    start_offset: int = 0
    end_offset: int = 0
    spans: tuple[Span, ...] = ()
    epochs: tuple[EpochStart, ...] = ()
    """The leader epochs that begin below `end_offset`."""
    producers: Extent | None = None
    """The first layer of the producers' state at `end_offset`. None without producers."""
    compacted_to: int = 0
    purged_to: int = 0
    """As in `LogContent`, for the uploaded batches."""
    undecided_from: int | None = None
    """The first offset of the earliest transaction that is open at `end_offset`."""
    last_checksum: int | None = None
    """The checksum of the last batch, which shows a reused epoch. None if compaction has changed it."""
    source: tuple[int, int] = (-1, -1)
    """The leader's epoch, and its count of purges, when the upload began at the log start."""
    renewal: RemoteLog | None = None
    """An unfinished, smaller copy of a compacted log. Nobody reads the copy, but its objects must stay."""
    producer_changes: tuple[Extent, ...] = ()
    """The further layers of the producers' state: see `producer_layers`."""
    began: CopyBegin = CopyBegin()
    erased_to: int = 0
    """The first span has no record below this offset, even if the span begins earlier."""
    trails_compaction: bool = False
    """Whether compaction was enabled since this copy began. It may then have records that the disks lack."""

    @property
    def producer_layers(self) -> tuple[Extent, ...]:
        """All layers of the producers' state, the oldest first."""
        return () if self.producers is None else (self.producers, *self.producer_changes)

    def with_producer_layers(self, layers: Sequence[Extent]) -> RemoteLog:
        """This log with other layers of the producers' state."""
        return replace(self, producers=layers[0] if layers else None, producer_changes=tuple(layers[1:]))

    @property
    def size(self) -> int:
        """Bytes of all batches."""
        return sum(span.size for span in self.spans)

    def agreed_end(self, epochs: Sequence[EpochStart], end_offset: int) -> int:
        """The offset below which a local log has the same records (KIP-279); 0 without a common record.

        An epoch counts only if it begins at one offset in both logs, since machines that went back to old
        images use epochs again. The first epoch of either log may have lost its beginning.
        """
        # Walks both lists of epochs backwards. `own` and `other` are the indexes of the compared epochs.
        own = len(self.epochs) - 1
        other = len(epochs) - 1
        own_end = self.end_offset
        other_end = end_offset
        while own >= 0 and other >= 0:
            (own_epoch, own_start) = self.epochs[own]
            (other_epoch, other_start) = epochs[other]
            later_one_is_first_epoch = (own if own_start > other_start else other) == 0
            begins_alike = own_start == other_start or later_one_is_first_epoch
            end = min(own_end, other_end)
            if own_epoch == other_epoch and begins_alike and end >= max(own_start, other_start):
                return end if end > self.start_offset else 0
            if own_epoch >= other_epoch:
                own = own - 1
                own_end = own_start
            else:
                other = other - 1
                other_end = other_start
        return 0
