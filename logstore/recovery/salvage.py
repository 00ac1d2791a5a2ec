"""Searches and truncates a segment with a corrupt batch, whose length field cannot be trusted."""

from __future__ import annotations

from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, MAGIC, read_header
from logstore.disk.storage import File
from logstore.segments.scan import scan_valid
from logstore.segments.segment import Segment

_CHUNK = 1024 * 1024
_MAGIC_AT = 16
_MAGIC = bytes((MAGIC,))


def find_valid_batch(file: File, position: int, end: int, *, after: int, limit: int) -> int | None:
    """The position of the first valid batch after `position` and before `end`, or None.

    A valid batch is whole, matches its checksum, and has offsets in [`after`, `limit`). Raises StorageError.
    """
    start = position + 1
    while end - start >= BATCH_OVERHEAD:
        data = file.read_at(start, min(_CHUNK, end - start))
        at = data.find(_MAGIC, _MAGIC_AT)
        while 0 <= at <= len(data) - BATCH_OVERHEAD + _MAGIC_AT:
            candidate = at - _MAGIC_AT
            if _may_be(data, candidate, after, limit):
                found = next(scan_valid(file, start + candidate, end), None)
                if found is not None:
                    return found[0]
            at = data.find(_MAGIC, at + 1)
        start += max(1, len(data) - BATCH_OVERHEAD + 1)
    return None


def _may_be(data: bytes, position: int, after: int, limit: int) -> bool:
    try:
        header = read_header(data, position)
    except KafkaError:
        return False
    return after <= header.base_offset <= header.last_offset < limit


def truncate_before_damage(segment: Segment, offset: int) -> None:
    """Truncate before the batch at `offset`, or before an earlier corrupt batch.

    The replica fetches the rest from its leader. Raises StorageError.
    """
    size, aborted = segment.size, segment.aborted
    segment.clear()
    for _, header in scan_valid(segment.file, 0, size):
        if header.next_offset > offset or header.base_offset < segment.next_offset:
            break
        segment.note(header.size, header.next_offset, header.largest_timestamp)
    segment.file.truncate(segment.size)
    segment.file.sync()
    aborted.truncate(segment.next_offset)
    segment.aborted = aborted
