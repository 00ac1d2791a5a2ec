"""Truncates a segment without trusting its batch headers, any of which may be corrupt.

Damage must not move the end of an electable follower's truncation. If that follower were elected with a
shorter log, the other replicas would drop committed records too.

For example, a follower must truncate to offset 9, and the header of its batch at 5 is corrupt. It keeps the
batches 6 to 8 and the corrupt bytes before them. If the batch at 8 is the corrupt one, the segment gets a
hole from 8 to 9. Either way the log ends at 9, and awaits its repair like any other damaged log.

A replica that cannot be elected ends at 8 instead, and fetches that batch again. Such a replica may be told
to truncate inside a batch, and no fetch could continue a hole that ends there.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from kafkawire.errors import KafkaError
from kafkawire.records import BatchHeader
from logstore.disk.storage import File
from logstore.recovery.salvage import find_successor
from logstore.segments.scan import scan_valid
from logstore.segments.segment import Hole, Segment


def truncate_segment(segment: Segment, offset: int, *, keeps_holes: bool) -> None:
    """Forget the batch that contains `offset`, and all later batches. Raises StorageError.

    With `keeps_holes`, the segment ends before `offset` only if an intact batch shows that no records lie in
    between. The caller truncates the file, and closes a segment that has a `hole` afterwards.
    """
    size, end, hole, aborted = segment.size, segment.next_offset, segment.hole, segment.aborted
    with contextlib.suppress(KafkaError):
        segment.truncate(offset)
        if segment.next_offset == offset:
            return
    segment.clear()
    is_next_intact = False
    for position, header in _intact_batches(segment.file, size, segment.base_offset, end):
        if header.next_offset > offset:
            is_next_intact = position == segment.size
            offset = min(offset, header.base_offset)
            break
        if position > segment.size:
            segment.size = position
            segment.file.report_damage()
        segment.note(header.size, header.next_offset, header.largest_timestamp)
    if keeps_holes and segment.next_offset < offset and not is_next_intact:
        missing_from = segment.next_offset
        undecided_from = missing_from if hole is None else min(missing_from, hole.undecided_from)
        segment.hole = Hole(missing_from, undecided_from)
        segment.next_offset = offset
        segment.file.report_damage()
    aborted.truncate(segment.next_offset)
    segment.aborted = aborted


def _intact_batches(file: File, size: int, start: int, end: int) -> Iterator[tuple[int, BatchHeader]]:
    """Position and header of the batches with a valid checksum and confirmed offsets in [`start`, `end`)."""
    position: int | None = 0
    while position is not None and position < size:
        for _, header in scan_valid(file, position, size):
            is_in_order = start <= header.base_offset and header.next_offset <= end
            following = position + header.size
            adjoins = header.base_offset == start
            if not is_in_order or not (adjoins or _is_confirmed(header, file, following, size, end)):
                break
            yield position, header
            position, start = following, header.next_offset
        position = find_successor(file, position, size, after=start, limit=end)


def _is_confirmed(header: BatchHeader, file: File, following: int, size: int, end: int) -> bool:
    """Whether the next batch or the segment's end confirms a base offset, which no checksum covers."""
    successor = next(scan_valid(file, following, size), None)
    return header.next_offset == end if successor is None else header.next_offset <= successor[1].base_offset
