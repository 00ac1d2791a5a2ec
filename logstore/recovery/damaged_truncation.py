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
from itertools import chain, islice, pairwise

from kafkawire.errors import KafkaError
from kafkawire.records import BatchHeader
from logstore.disk.storage import File
from logstore.recovery.salvage import find_successor
from logstore.segments.scan import scan_valid
from logstore.segments.segment import Hole, Segment


def truncate_segment(segment: Segment, offset: int, *, keeps_holes: bool) -> None:
    """Forget the batch that contains `offset`, and all later batches. Raises StorageError.

    With `keeps_holes`, the segment ends before `offset` only if intact batches show that no records lie in
    between. The caller truncates the file, and closes a segment that has a `hole` afterwards.
    """
    size, end, hole, aborted = segment.size, segment.next_offset, segment.hole, segment.aborted
    with contextlib.suppress(KafkaError):
        segment.truncate(offset)
        if segment.next_offset == offset or _ends_between_intact_batches(segment, offset, size, end):
            return
    segment.clear()
    is_next_intact = _keep_intact_batches(segment, offset, size, end)
    if keeps_holes and segment.next_offset < offset and not is_next_intact:
        missing_from = segment.next_offset
        undecided_from = missing_from if hole is None else min(missing_from, hole.undecided_from)
        segment.hole = Hole(missing_from, undecided_from)
        segment.next_offset = offset
        segment.file.report_damage()
    aborted.truncate(segment.next_offset)
    segment.aborted = aborted


def _ends_between_intact_batches(segment: Segment, offset: int, size: int, end: int) -> bool:
    """Whether `offset` lies inside the first dropped batch, or in a gap of compaction before that batch.

    No checksum covers that batch's base offset, so a neighbour or the segment's old `end` must confirm it.
    """
    last_kept = segment.locate(segment.next_offset - 1)
    nearby = dict(islice(scan_valid(segment.file, last_kept, size), 3))
    dropped = nearby.get(segment.size)
    if dropped is None or segment.next_offset > dropped.base_offset or dropped.next_offset <= offset:
        return False
    successor = nearby.get(segment.size + dropped.size)
    ends_segment = (segment.size + dropped.size, dropped.next_offset) == (size, end)
    precedes_successor = successor is not None and dropped.next_offset <= successor.base_offset
    adjoins = dropped.base_offset == segment.next_offset
    return segment.next_offset <= offset and (adjoins or precedes_successor or ends_segment)


def _keep_intact_batches(segment: Segment, offset: int, size: int, end: int) -> bool:
    """Add the intact batches before `offset` to a cleared segment, whose file has `size` bytes.

    Returns whether the next batch is intact too, and adjoins the last kept one.
    """
    batches = _valid_batches(segment.file, size, segment.base_offset, end)
    for found, following in pairwise(chain(batches, [None])):
        assert found is not None
        position, header = found
        next_base = end if following is None else following[1].base_offset
        start = segment.next_offset
        adjoins = header.base_offset == start
        is_in_order = start <= header.base_offset and header.next_offset <= end
        is_refuted = not adjoins and start <= next_base < header.next_offset
        if is_refuted or not is_in_order:
            continue
        if header.next_offset > offset:
            return adjoins and position == segment.size
        if position > segment.size:
            segment.size = position
            segment.file.report_damage()
        segment.note(header.size, header.next_offset, header.largest_timestamp)
    return False


def _valid_batches(file: File, size: int, start: int, end: int) -> Iterator[tuple[int, BatchHeader]]:
    """Position and header of each batch with a valid checksum, in a segment of the offsets [start, end)."""
    position: int | None = 0
    while position is not None:
        for at, header in scan_valid(file, position, size):
            yield at, header
            position = at + header.size
        position = find_successor(file, position, size, after=start, limit=end)
