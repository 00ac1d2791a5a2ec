"""Compares a copy's batches with the source's. A checksum covers all but the offset and leader epoch."""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Final

from kafkawire.aliases import Buffer
from kafkawire.batches.header import checksum_outside_transaction
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import RangeComparison
from kafkawire.records import BatchHeader, headers
from logstore.segments.loads import Load, RemoteReadError
from logstore.steps import RemoteLoad
from logstore.validation import comparable_checksum
from replication.committed_reader import CommittedReader, is_remote
from replication.partition import LocalReplica

MAX_COMPARED: Final = 2000
"""Batches of one comparison."""
_MAGIC_AT: Final = 16


def source_headers(records: Buffer) -> Iterator[tuple[int, BatchHeader]]:
    """As `headers`. A message of an old format is refused even if it is shorter than a batch's header."""
    if len(records) > _MAGIC_AT and records[_MAGIC_AT] < 2:
        raise KafkaError(ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT, f"message format {records[_MAGIC_AT]}")
    return headers(records)


def read_headers(replica: LocalReplica, start: int, end: int, max_bytes: int) -> list[BatchHeader]:
    """The headers of one verified read. Raises KafkaError, StorageError."""
    found, _ = CommittedReader(replica).slice_at(start, max_bytes, replica.log.end_offset)
    batches = islice(headers(found.verified()), MAX_COMPARED) if found.size else ()
    return [header for _, header in batches if header.base_offset < end]


def batch_before(replica: LocalReplica, offset: int) -> BatchHeader | None:
    """The batch that ends at `offset`, unless it is deleted. Raises KafkaError, StorageError.

    While the batch comes from the bucket, the error is OFFSET_NOT_AVAILABLE.
    """
    if offset <= replica.log.start_offset:
        return None
    if not is_remote(replica.log, offset - 1):
        return next(iter(read_headers(replica, offset - 1, offset, 1)), None)
    reader = CommittedReader(replica)
    found = reader.attempt(offset, partial(reader.header_at, offset - 1, replica.log.local_start_offset))
    if isinstance(found, Load):
        if isinstance(found, RemoteLoad):
            found.request()
        raise RemoteReadError(ErrorCode.OFFSET_NOT_AVAILABLE, "the last batch is being read from the bucket")
    return found if found is not None and found.base_offset < offset else None


def are_equal(ours: BatchHeader, theirs: BatchHeader) -> bool | None:
    """Whether two batches are the same. None if compaction has removed the evidence on either side."""
    overlap = ours.base_offset < theirs.next_offset and theirs.base_offset < ours.next_offset
    if not (overlap and ours.record_count and theirs.record_count):
        return None
    if _identity(ours) != _identity(theirs):
        return False
    our_checksum = comparable_checksum(ours)
    their_checksum = comparable_checksum(theirs)
    if our_checksum is None or their_checksum is None:
        return None
    if ours.is_transactional == theirs.is_transactional:
        return our_checksum == their_checksum
    # Redpanda's compaction clears the flag of a committed batch, and may compress its records anew.
    if checksum_outside_transaction(ours) == checksum_outside_transaction(theirs):
        return True
    return None if theirs.compression else False


def _identity(header: BatchHeader) -> tuple[int, ...]:
    """The fields that compaction keeps."""
    return (
        header.base_offset,
        header.next_offset,
        header.producer_id,
        header.producer_epoch,
        header.base_sequence,
    )


def compare(
    ours: Sequence[BatchHeader], theirs: Sequence[BatchHeader], start: int, end: int
) -> RangeComparison:
    """Compare two reads from `start` on, as far as both reach. `theirs` is not empty."""
    end = min(end, theirs[-1].next_offset, ours[-1].next_offset if ours else end)
    their_ends = [header.next_offset for header in theirs]
    equal = 0
    for batch in ours:
        first = max(start, batch.base_offset)
        if first >= end:
            break
        verdict = are_equal(batch, theirs[bisect_right(their_ends, first)])
        if verdict is False:
            return RangeComparison(batch.base_offset, equal, first - start - equal, differs=True)
        if verdict:
            equal += min(end, batch.next_offset) - first
    return RangeComparison(end, equal, end - start - equal)
