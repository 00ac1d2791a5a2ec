"""One partition's log in the bucket, as a catalog has it."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from logstore.epochs import EpochEnd, EpochStart
from logstore.remote.extents import Extent
from logstore.remote.spans import Span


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
    """The producers' state at `end_offset`, as in Kafka's `.snapshot` file. None without producers."""
    compacted_to: int = 0
    purged_to: int = 0
    """As in `LogContent`, for the uploaded batches."""

    @property
    def size(self) -> int:
        """Bytes of all batches."""
        return sum(each.size for each in self.spans)

    def agreed_end(self, end_offset_for_epoch: Callable[[int], EpochEnd]) -> int:
        """The offset below which a local log with these epochs has the same records (KIP-279)."""
        end = self.end_offset
        for epoch, start_offset in reversed(self.epochs):
            local = end_offset_for_epoch(epoch)
            if local.epoch == epoch:
                return min(end, local.end_offset)
            end = start_offset
        return end
