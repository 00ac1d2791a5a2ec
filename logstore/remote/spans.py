"""The index of a remote log: a tree of offset ranges, whose leaves are remote segments.

A catalog has only the roots, so its size grows with the logarithm of the data. Index pages never change.
"""

from collections.abc import Callable, Sequence
from itertools import groupby
from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.records import headers
from logstore.remote.extents import AddExtent, DamagedObjectError, Extent, Reading
from logstore.segments.aborted import AbortedTransactions

SPANS_PER_PAGE: Final = 32


class Span(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The batches in [base_offset, next_offset), which take `size` bytes.

    At `height` 0, `content` is a remote segment: whole batches, as in Kafka's `.log` file.
    Above, `content` is an index page with the spans of the next lower height.
    """

    base_offset: int
    next_offset: int
    size: int
    max_timestamp: int
    """The largest timestamp of the batches, or -1."""
    written_ms: int
    """The time of the last write, by which batches without a timestamp expire."""
    content: Extent
    height: int = 0
    aborted_from: int | None = None
    """The first offset of the earliest transaction whose abort marker lies in the span."""
    aborted: Extent | None = None
    """These transactions of a remote segment, as in Kafka's `.txnindex` file."""


_PAGE: Final = msgspec.msgpack.Decoder(tuple[Span, ...])


def children(span: Span) -> Reading[tuple[Span, ...]]:
    """The spans of an index page. Raises DamagedObjectError."""
    try:
        return _PAGE.decode((yield span.content))
    except msgspec.DecodeError as error:
        raise DamagedObjectError(f"{span.content.object_name} has a malformed index page: {error}") from None


def find_segments(spans: Sequence[Span], matches: Callable[[Span], bool], most: int) -> Reading[list[Span]]:
    """The first `most` remote segments that match. A page must match if one of its spans does."""
    found: list[Span] = []
    for span in filter(matches, spans):
        if len(found) >= most:
            break
        if span.height:
            found += yield from find_segments((yield from children(span)), matches, most - len(found))
        else:
            found.append(span)
    return found


def segments_from(spans: Sequence[Span], offset: int, most: int) -> Reading[list[Span]]:
    """The first `most` remote segments that end after `offset`."""
    return find_segments(spans, lambda span: span.next_offset > offset, most)


def without_head(spans: Sequence[Span], start: int) -> Reading[tuple[Span, ...]]:
    """The spans without the remote segments that end at or before `start`."""
    kept = tuple(span for span in spans if span.next_offset > start)
    if kept and kept[0].height and kept[0].base_offset < start:
        return (yield from without_head((yield from children(kept[0])), start)) + kept[1:]
    return kept


def without_tail(spans: Sequence[Span], end: int) -> Reading[tuple[Span, ...]]:
    """The spans with the batches that end at or before `end`."""
    kept = tuple(span for span in spans if span.base_offset < end)
    if not kept or kept[-1].next_offset <= end:
        return kept
    if kept[-1].height:
        return kept[:-1] + (yield from without_tail((yield from children(kept[-1])), end))
    return kept[:-1] + (yield from _shortened(kept[-1], end))


def _shortened(span: Span, end: int) -> Reading[tuple[Span, ...]]:
    """The first batches of a remote segment, as shorter extents of the same object."""
    data = yield span.content
    batches = [header for _, header in headers(data) if header.next_offset <= end]
    if not batches:
        return ()
    aborted = AbortedTransactions()
    if span.aborted is not None:
        aborted = AbortedTransactions.decode(span.base_offset, bytes((yield span.aborted)))
        aborted.truncate(end)
    size = sum(batch.size for batch in batches)
    shortened = replace(
        span,
        next_offset=batches[-1].next_offset,
        size=size,
        max_timestamp=max(batch.largest_timestamp for batch in batches),
        content=span.content.beginning(memoryview(data)[:size]),
        aborted_from=min((transaction.first_offset for transaction in aborted), default=None),
        aborted=span.aborted.beginning(aborted.encode()) if span.aborted is not None and aborted else None,
    )
    return (shortened,)


def folded(spans: Sequence[Span], add: AddExtent) -> tuple[Span, ...]:
    """The spans, with a page in place of each SPANS_PER_PAGE neighbours of one height.

    The newest span of such a run stays, so a page that `without_head` has opened is not written again.
    """
    result: list[Span] = []
    for _, neighbours in groupby(spans, key=lambda span: span.height):
        run = list(neighbours)
        paged = (len(run) - 1) // SPANS_PER_PAGE * SPANS_PER_PAGE
        result += [page_of(run[at : at + SPANS_PER_PAGE], add) for at in range(0, paged, SPANS_PER_PAGE)]
        result += run[paged:]
    return tuple(result) if len(result) == len(spans) else folded(result, add)


def page_of(spans: Sequence[Span], add: AddExtent) -> Span:
    """A new index page for neighbouring spans of one height."""
    aborted_from = (span.aborted_from for span in spans if span.aborted_from is not None)
    return Span(
        base_offset=spans[0].base_offset,
        next_offset=spans[-1].next_offset,
        size=sum(span.size for span in spans),
        max_timestamp=max(span.max_timestamp for span in spans),
        written_ms=max(span.written_ms for span in spans),
        content=add(msgspec.msgpack.encode(spans)),
        height=spans[0].height + 1,
        aborted_from=min(aborted_from, default=None),
    )
