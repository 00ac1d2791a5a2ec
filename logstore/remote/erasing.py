"""Rewrites the first remote segment of a log without the records below the log start offset.

DeleteRecords may put the log start anywhere, even inside a batch. Nobody can read the records below the
start, but their bytes stay in the remote segment until it is rewritten.
"""

from typing import NamedTuple

from kafkawire.aliases import Buffer
from kafkawire.errors import KafkaError
from kafkawire.records import BatchHeader, headers
from logstore.compaction.batch_cleaning import without_records_below
from logstore.remote.extents import DamagedObjectError
from logstore.remote.spans import Span
from logstore.segments.aborted import AbortedTransactions
from logstore.steps import run


class Remainder(NamedTuple):
    """The rest of a remote segment, with the fields of `Span` that change. `aborted` may be empty."""

    base_offset: int
    batches: bytes
    max_timestamp: int
    aborted_from: int | None
    aborted: bytes


def remainder(span: Span, batches: Buffer, aborted: Buffer, start: int) -> Remainder:
    """The part of a remote segment from `start` on, which lies within the span. Raises DamagedObjectError.

    A batch that `start` divides keeps its offsets and sequences, as after compaction.
    """
    view = memoryview(batches)
    try:
        kept = [(position, header) for position, header in headers(view) if header.next_offset > start]
        position, first = kept[0]
        end = position + first.size
        data = _without_records_below(first, view[position:end], start) + view[end:]
    except KafkaError, IndexError:
        raise DamagedObjectError(f"{span.content.object_name} has a damaged batch near {start}") from None
    index = AbortedTransactions()
    for transaction in AbortedTransactions.decode(span.base_offset, bytes(aborted)).decided_from(start):
        index.append(transaction)
    return Remainder(
        first.base_offset,
        data,
        max(header.largest_timestamp for _, header in kept),
        min((transaction.first_offset for transaction in index), default=None),
        index.encode(),
    )


def _without_records_below(header: BatchHeader, batch: memoryview, start: int) -> bytes:
    if header.base_offset >= start or not header.record_count:
        return bytes(batch)
    return run(without_records_below(header, bytes(batch), start))
