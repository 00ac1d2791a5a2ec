"""Compares a log's files with its manifest, and finds the records that were lost, and not deleted.

| absent | becomes |
| --- | --- |
| a segment that the manifest or its entries name | an empty segment, whose offsets are damage |
| the end of a closed segment | damage |
| the last segments, and their entries | a loss that the broker reports |
| a transaction index, or a segment of which nothing is known | a lost index, which a replay rebuilds |
| a transaction index and the manifest | an unconfirmed index, which is compared with the markers |
| the file `<offset>.purged` | a new file with the manifest's offset |

The batches decide whether anything is missing. An outdated manifest therefore costs only a read of a
segment's last headers.
"""

import contextlib
from collections.abc import Callable, Sequence
from itertools import pairwise

from kafkawire.errors import KafkaError
from logstore.disk.storage import StorageFullError
from logstore.manifest import NEW_LOG, Listing
from logstore.segments.damage import Damage
from logstore.segments.scan import scan_headers
from logstore.segments.segment import Segment


class Expected:
    """The segments that a log must have, by its manifest `listing` and the checkpointed log start offset.

    `removed_to` stands in for a lost manifest: retention has removed no segment past that offset. None if
    that offset is unknown.
    """

    def __init__(self, listing: Listing | None, log_start: int, removed_to: int | None) -> None:
        self._listing = listing or NEW_LOG
        self._closed = {listed.base_offset: listed for listed in self._listing.closed}
        self.start = max(log_start, self._listing.start)
        recorded = removed_to if listing is None else 0
        self._known_start = None if recorded is None else max(self.start, recorded)
        self.purged_to = self._listing.purged_to

    def missing_first_segment(self, bases: Sequence[int]) -> int | None:
        """The base offset of the segment with the log start, if all of `bases` lie past the log start."""
        start = self._known_start
        if start is None or not bases or bases[0] <= start:
            return None
        for base_offset, listed in self._closed.items():
            if base_offset <= start < listed.next_offset:
                return base_offset
        return start

    def was_short(self, base_offset: int) -> bool:
        """Whether an earlier start has found a hole in the segment."""
        return base_offset in self._closed and self._closed[base_offset].is_short

    def lacks_last_segment(self, last: Segment) -> bool:
        """Whether the log had a segment after `last`."""
        listed_active = self._listing.active
        return listed_active > last.base_offset and listed_active >= last.next_offset

    def with_lost_segments(self, present: list[Segment], create: Callable[[int], Segment]) -> list[Segment]:
        """The `present` segments, and an empty one for each lost one between them. Raises StorageError.

        A swap gives a segment the offsets of its successors before the manifest says so. That segment's
        batches then reach further than listed.
        """
        segments = []
        for segment, following in pairwise(present):
            segments.append(segment)
            listed = self._closed.get(segment.base_offset)
            if listed is None or not self.start < following.base_offset > listed.next_offset:
                continue
            if _ends_by(segment, listed.next_offset):
                lost = (base for base in self._closed if listed.next_offset <= base < following.base_offset)
                segments += map(create, lost)
        return [*segments, present[-1]]

    def check(self, segment: Segment, *, is_examined: bool) -> None:
        """Note what a loaded, closed segment lacks: its last batches, or its transaction index.

        Only a segment that `is_examined` is read. Raises StorageError.
        """
        listed = self._closed.get(segment.base_offset)
        is_listed = listed is not None and listed.next_offset == segment.next_offset
        is_unchanged = listed is not None and is_listed and listed.size == segment.size
        end = segment.next_offset
        if is_examined and not is_unchanged:
            with contextlib.suppress(KafkaError):  # the verification locates a corrupt header
                headers = segment.last_headers(1, 0)
                end = max(segment.base_offset, headers[-1].next_offset) if headers else segment.base_offset
            segment.release()
        is_short = end < segment.next_offset > self.start
        if is_short:
            segment.damage = [Damage(end, segment.next_offset, segment.size, segment.size)]
        # A swap may have dropped the listed aborts. An unlisted hole may stand for whole segments.
        is_as_listed = is_unchanged or (listed is not None and is_listed and (is_short or listed.is_short))
        lacks_index = listed is not None and is_as_listed and listed.has_aborted and not segment.aborted
        if is_as_listed and not segment.aborted:
            segment.aborted.is_unconfirmed = False
        if (lacks_index or (is_short and not is_listed)) and not segment.aborted.is_lost:
            segment.aborted.is_lost = True
            with contextlib.suppress(StorageFullError):
                segment.save_aborted()


def _ends_by(segment: Segment, offset: int) -> bool:
    """Whether no readable header of an unloaded segment goes past `offset`. Raises StorageError."""
    with contextlib.suppress(KafkaError):
        return all(
            header.next_offset <= offset for _, header in scan_headers(segment.file, 0, segment.file.size())
        )
    return False
