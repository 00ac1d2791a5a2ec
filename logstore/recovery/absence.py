"""Compares a log's files with its manifest, and finds the records that were lost, and not deleted.

| absent | becomes |
| --- | --- |
| the first segments | an empty segment with a hole, so the log keeps its start |
| a later closed segment, or the end of one | a hole at the end of the last segment before it |
| the last segments | a loss that the broker reports |
| a transaction index, also if a lost segment was put back without it | a recovery of its segment |
| the file `<offset>.purged` | a new file with the manifest's offset |

A hole is damage, which `logstore.recovery.repair` fills from another replica. The batches decide whether
there is a hole. An outdated manifest therefore costs only a read of a segment's last headers.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from kafkawire.errors import KafkaError
from logstore.manifest import NEW_LOG, Listing
from logstore.segments.index import CorruptIndexError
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

    def missing_from(self, segment: Segment) -> int | None:
        """The offset from which a loaded, closed segment lacks its batches, or None.

        Raises CorruptIndexError if its transaction index is missing, StorageError.
        """
        listed = self._closed.get(segment.base_offset)
        if listed is not None and (listed.next_offset, listed.size) == (segment.next_offset, segment.size):
            if listed.has_aborted and not segment.aborted:
                raise CorruptIndexError("the transaction index is missing")
            return None
        end = segment.next_offset
        with contextlib.suppress(KafkaError):  # the verification locates a corrupt header
            headers = segment.last_headers(1, 0)
            end = max(segment.base_offset, headers[-1].next_offset) if headers else segment.base_offset
        segment.release()
        if listed is not None and listed.is_short:
            # An earlier start has found a hole here. An operator may have put the lost files back since.
            has_new_successor = segment.next_offset < listed.next_offset
            is_whole_again = end == listed.next_offset
            if has_new_successor or is_whole_again:
                raise CorruptIndexError("missing batches have returned, perhaps without their indexes")
        is_short = end < segment.next_offset
        is_below_log_start = segment.next_offset <= self.start
        return end if is_short and not is_below_log_start else None
