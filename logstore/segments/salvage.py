"""Searches a segment with a corrupt batch, whose length field cannot be trusted."""

from collections.abc import Iterator
from itertools import islice
from struct import Struct

from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, LOG_OVERHEAD, MAGIC, read_header
from logstore.disk.storage import File
from logstore.segments.scan import scan_valid

_CHUNK = 1024 * 1024
_MAGIC_AT = 16
_MAGIC = bytes((MAGIC,))
_FRAME = Struct(">qi11xi")
"""Base offset, length and last offset delta."""
_MAX_RUN = 1024


def _run_from(file: File, position: int) -> Iterator[tuple[int, int, int, int]]:
    """Start, end, base offset and next offset of each batch, while the batches adjoin."""
    expected = None
    for _ in range(_MAX_RUN):
        if len(frame := file.read_at(position, _FRAME.size)) < _FRAME.size:
            return
        base_offset, length, delta = _FRAME.unpack(frame)
        adjoins = expected is None or base_offset == expected
        is_plausible = LOG_OVERHEAD + length >= BATCH_OVERHEAD and delta >= 0
        if not (adjoins and is_plausible):
            return
        end = position + LOG_OVERHEAD + length
        expected = base_offset + delta + 1
        yield position, end, base_offset, expected
        position = end


def find_successor(file: File, position: int, end: int, *, after: int, limit: int) -> int | None:
    """The position of the first valid batch behind the corrupt batch at `position`, or None.

    A record's value may hold a whole batch, which a plain search (`find_valid_batch`) would take for the
    successor. So the corrupt batch's length is tried first. The length is right if it leads to a batch with
    the next offset, or to the file's end. The search then skips the corrupt batch's bytes.
    """
    fills_file = False
    for start, stop, base_offset, next_offset in _run_from(file, position):
        may_follow = start > position and after <= base_offset and next_offset <= limit
        if may_follow and next(scan_valid(file, start, min(stop, end)), None):
            return start
        position = start
        fills_file = stop == end
    found = find_valid_batch(file, position, end, after=after, limit=limit)
    while found is not None and not _is_followed(file, found, end):
        found = find_valid_batch(file, found, end, after=after, limit=limit)
    if found is not None and fills_file:
        # A corrupt length may lead to the file's end by chance. Then the real batches end there too.
        is_real = any(at + header.size == end for at, header in scan_valid(file, found, end))
        return found if is_real else None
    return found


def _is_followed(file: File, position: int, end: int) -> bool:
    """Whether a header or the end comes right behind a batch. A record goes on behind its value."""
    batch_ends = (stop for _, stop, _, _ in islice(_run_from(file, position), 1))
    return any(stop == end or file.read_at(stop + _MAGIC_AT, 1) == _MAGIC for stop in batch_ends)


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
            if _may_be_batch(data, candidate, after, limit):
                found = next(scan_valid(file, start + candidate, end), None)
                if found is not None:
                    return found[0]
            at = data.find(_MAGIC, at + 1)
        start += _CHUNK - BATCH_OVERHEAD + 1  # also after a short or failed read
    return None


def _may_be_batch(data: bytes, position: int, after: int, limit: int) -> bool:
    try:
        header = read_header(data, position)
    except KafkaError:
        return False
    return after <= header.base_offset <= header.last_offset < limit
