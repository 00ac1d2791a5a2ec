"""Finds the remote segments that compaction has not changed, so that a renewal need not upload them again.

A renewal still reads and verifies the whole local log. Where the local bytes have the offsets, the size and
the checksum of an old remote segment, the new copy refers to the old object. The comparison needs no record
of past cleanings, so it also works after a restart, and on a new leader.
"""

from collections.abc import Sequence
from functools import partial
from typing import Final

from crc32c import crc32c

from logstore.remote.spans import Span
from logstore.remote.upload.local_reads import find_batches
from logstore.steps import LogSteps
from logstore.view import LogView

SPANS_AHEAD: Final = 32
"""The old remote segments that one step of a renewal considers."""
TINY_BYTES: Final = 64 << 10
_TINY_SHARE: Final = 32
"""A remote segment below `TINY_BYTES` that is also this many times smaller than its log is uploaded again.

It then merges with its neighbours. Otherwise a compacted log would collect tiny segments without end.
"""


def find_reusable(
    view: LogView, old: Sequence[Span], offsets: range, most_bytes: int
) -> LogSteps[Span | None]:
    """The first of the `old` segments within `offsets` whose local batches still have the same size.

    The search ends after `most_bytes` of other batches. Raises as `find_batches`.
    """
    smallest = min(TINY_BYTES, view.size // _TINY_SHARE)
    for span in old:
        if most_bytes <= 0 or span.next_offset > offsets.stop:
            break
        if span.base_offset < offsets.start or span.size < smallest:
            continue
        find = partial(find_batches, view, span.base_offset, span.size, span.next_offset)
        _, found = yield from view.loads.in_steps(find)
        if (found.size, found.next_offset) == (span.size, span.next_offset):
            return span
        most_bytes -= found.size
    return None


def has_content(span: Span, size: int, checksum: int, aborted: bytes) -> bool:
    """Whether a remote segment has batches of this size and CRC-32C, and this transaction index."""
    has_same_index = not aborted if span.aborted is None else span.aborted.checksum == crc32c(aborted)
    return has_same_index and (span.content.size, span.content.checksum) == (size, checksum)
