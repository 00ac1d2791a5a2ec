"""Merges the small remote segments at the end of a log, by uploading their range again with the new batches.

Segments merge like the digits of a binary counter. So a slow partition has a logarithmic number of small
segments, and each byte is uploaded a logarithmic number of times.
"""

from collections.abc import Sequence
from itertools import takewhile
from typing import Final, NamedTuple

from crc32c import crc32c

from logstore.remote.spans import Span
from logstore.remote.upload.packing import LARGE_BYTES
from logstore.segments.aborted import AbortedTransactions
from logstore.segments.segment import SegmentView

MAX_TAIL: Final = 16
"""Limit of the small segments that wait outside the index pages for a merge."""


class Merged(NamedTuple):
    """The last remote segments, which a new segment replaces, and their transaction indexes."""

    spans: tuple[Span, ...] = ()
    aborted: bytes = b""

    @property
    def size(self) -> int:
        """Bytes of the batches."""
        return sum(span.size for span in self.spans)

    def begins(self, data: bytes) -> bool:
        """Whether `data` begin with exactly these segments. Compaction or damage may have changed them."""
        rest = memoryview(data)
        for span in self.spans:
            if crc32c(rest[: span.size]) != span.content.checksum:
                return False
            rest = rest[span.size :]
        return True


def small_tail(spans: Sequence[Span], floor: int) -> list[Span]:
    """The small remote segments at the end, from the offset `floor` on. The last segment comes first."""

    def is_small(span: Span) -> bool:
        return not span.height and span.size < LARGE_BYTES and span.base_offset >= floor

    return list(takewhile(is_small, reversed(spans[-MAX_TAIL:])))


def choose_merged(tail: Sequence[Span], segment: SegmentView, position: int, size: int) -> Merged:
    """The segments of a `small_tail` that merge with `size` new bytes at `position` of a local segment."""
    merged = Merged()
    for span in tail:
        if span.size.bit_length() > (size + merged.size).bit_length() or merged.size + span.size > position:
            break
        aborted = b"" if span.aborted is None else _aborted_within(span, segment)
        if span.aborted is not None and crc32c(aborted) != span.aborted.checksum:
            break
        merged = Merged((span, *merged.spans), aborted + merged.aborted)
    return merged


def _aborted_within(span: Span, segment: SegmentView) -> bytes:
    index = AbortedTransactions()
    for transaction in segment.aborted.decided_from(span.base_offset):
        if transaction.last_offset >= span.next_offset:
            break
        index.append(transaction)
    return index.encode()
