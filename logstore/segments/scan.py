"""Scans a segment file batch by batch: headers only, or with every checksum verified."""

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

from kafkawire.aliases import Buffer
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import (
    BATCH_OVERHEAD,
    LOG_OVERHEAD,
    MAGIC,
    BatchHeader,
    ControlRecord,
    check_crc,
    parse_control_record,
    read_header,
    records,
)
from logstore.disk.storage import File

NEAR = 8 * 1024
"""Bytes that a scan of headers reads at a time."""
_CHUNK = 1024 * 1024
IDENTITY_BYTES: Final = 21
"""Bytes of a batch up to the end of its checksum, which covers all the rest."""
_CHECKED = Struct(">qiibI2xi")
"""Base offset, length, leader epoch, magic, checksum and last offset delta."""
MAX_SPAN: Final = 2**31
"""Limit of a segment's offset range: relative offsets are int32."""
MAX_VERIFIED_BATCHES = 480
"""Limit of the batches that a read verifies and returns."""


def control_of(buffer: Buffer, position: int, header: BatchHeader) -> ControlRecord | None:
    """The marker in a producer's control batch, None for any other batch; raises KafkaError.

    A control batch emptied by compaction has no marker.
    """
    if not (header.is_control and header.has_producer and header.record_count):
        return None
    return parse_control_record(next(records(buffer, position, header=header)))


def scan_headers(
    file: File, position: int, end: int, *, chunk: int = NEAR
) -> Iterator[tuple[int, BatchHeader]]:
    """Yield position and header of each whole batch from a batch's start to `end`, ignoring checksums.

    Reads `chunk` bytes at a time and seeks past longer batches. Raises StorageError, or KafkaError
    (CORRUPT_MESSAGE, UNSUPPORTED_FOR_MESSAGE_FORMAT) for an invalid header.
    """
    data = b""
    start = position
    while end - position >= BATCH_OVERHEAD:
        if position - start + BATCH_OVERHEAD > len(data):
            start = position
            data = file.read_at(position, min(chunk, end - position))
        header = read_header(data, position - start)
        following = position + header.size
        if following > end:
            return
        yield position, header
        position = following


def in_order(
    batches: Iterable[tuple[int, BatchHeader]], base_offset: int
) -> Iterator[tuple[int, BatchHeader]]:
    """Pass on headers while their offsets ascend from `base_offset`.

    Raises KafkaError(CORRUPT_MESSAGE) for an offset that is out of order or exceeds the relative range.
    """
    after = base_offset
    for position, header in batches:
        if not after <= header.base_offset <= header.last_offset < base_offset + MAX_SPAN:
            raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"a batch at {position} has a wrong offset")
        after = header.next_offset
        yield position, header


def scan_valid(file: File, position: int, end: int) -> Iterator[tuple[int, BatchHeader]]:
    """Like `scan_headers` with checksums: ends before the first batch that is incomplete or corrupt."""
    data = b""
    start = position
    while end - position >= BATCH_OVERHEAD:
        if position - start + BATCH_OVERHEAD > len(data):
            start = position
            data = file.read_at(position, min(_CHUNK, end - position))
        try:
            header = read_header(data, position - start)
        except KafkaError:
            return
        following = position + header.size
        if following > end:
            return
        if following - start > len(data) and header.size <= _CHUNK:
            start = position
            data = file.read_at(position, min(_CHUNK, end - position))
        if following - start <= len(data):
            is_valid = check_crc(data, position - start, header)
        else:
            is_valid = _check_in_pieces(file, position, header)
        if not is_valid:
            return
        yield position, header
        position = following


def extend_run(ends: list[tuple[int, int]], data: memoryview, epoch: int, limit: int, most: int) -> None:
    """Add the end position and end offset of each further valid batch of `epoch` below offset `limit`.

    The batches begin at the last of `ends`, which grows to `most` entries. This loop is the cost of a backlog
    of small batches, so it builds no headers.
    """
    position, offset = ends[-1]
    size = len(data)
    unpack = _CHECKED.unpack_from
    for _ in range(most - len(ends)):
        if size - position < BATCH_OVERHEAD:
            return
        base_offset, length, own_epoch, magic, crc, delta = unpack(data, position)
        following = position + LOG_OVERHEAD + length
        is_whole = position + BATCH_OVERHEAD <= following <= size
        is_in_order = offset <= base_offset <= base_offset + delta < limit
        if not (is_whole and is_in_order and own_epoch == epoch and magic == MAGIC):
            return
        if crc != crc32c(data[position + IDENTITY_BYTES : following]):
            return
        position = following
        offset = base_offset + delta + 1
        ends.append((position, offset))


class VerifiedRun(NamedTuple):
    """Valid batches of one leader epoch: the IDENTITY_BYTES, end position and end offset of each."""

    identities: list[bytes]
    epoch: int
    ends: list[tuple[int, int]]

    def within(self, start: int, size: int) -> VerifiedRun | None:
        """The batches in a range that begins at a batch, with positions from `start`."""
        first = bisect_left(self.ends, (start + 1,))
        stop = bisect_left(self.ends, (start + size + 1,))
        first_position = self.ends[first - 1][0] if first else 0
        if first == stop or start != first_position:
            return None
        ends = [(position - start, offset) for position, offset in self.ends[first:stop]]
        return VerifiedRun(self.identities[first:stop], self.epoch, ends)


def verify_run(data: bytes | memoryview) -> VerifiedRun | None:
    """Verify the first batches of `data`, as far as that is possible without their log."""
    if len(data) < BATCH_OVERHEAD:
        return None
    base_offset, _, epoch, *_ = _CHECKED.unpack_from(data)
    ends = [(0, base_offset)]
    extend_run(ends, memoryview(data), epoch, base_offset + MAX_SPAN, MAX_VERIFIED_BATCHES + 1)
    position, offset = ends[-1]
    if len(data) - position >= BATCH_OVERHEAD and _CHECKED.unpack_from(data, position)[0] < offset:
        ends.pop()  # the last batch or its successor has a wrong offset
    return VerifiedRun([bytes(data[at : at + IDENTITY_BYTES]) for at, _ in ends[:-1]], epoch, ends[1:])


def _check_in_pieces(file: File, position: int, header: BatchHeader) -> bool:
    # A damaged length can be as large as the file: never hold more than a chunk in memory.
    crc = 0
    end = position + header.size
    position += IDENTITY_BYTES
    while position < end:
        piece = file.read_at(position, min(_CHUNK, end - position))
        if not piece:
            return False
        crc = crc32c(piece, crc)
        position += len(piece)
    return crc == header.crc
