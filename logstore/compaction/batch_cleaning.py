"""Compacts one batch. Source: `Cleaner.cleanInto` of Kafka's `LogCleaner`, KIP-534.

- A record is removed if a later record has its key, its transaction was aborted, or it has no key.
- A tombstone stays for `delete.retention.ms` after the cleaning that removes its predecessors. A transaction
  marker stays as long after its transaction's records are gone.
- The batch with a producer's last sequence stays, even without records.
- A marker that holds a producer's epoch stays whole. Kafka empties it, but not every client reads empty
  markers.
- A batch whose records cannot be decoded stays whole. Its keys are unknown, so all later tombstones stay too.
"""

from enum import Enum, auto
from functools import partial
from typing import NamedTuple, assert_never

from kafkawire.batches.rewriter import shortened_batch
from kafkawire.compression import Compression, compress
from kafkawire.errors import KafkaError
from kafkawire.kernels.filtering import RecordFilter, shift_timestamps
from kafkawire.kernels.key_map import KeyMap
from kafkawire.records import BatchHeader, empty_batch, placeholder_batch
from logstore.compaction.cleaned_transactions import CleanedTransactions
from logstore.segments.aborted import AbortedTransaction
from logstore.segments.indexes import MAX_TIMESTAMP, NO_TIMESTAMP
from logstore.segments.scan import control_of
from logstore.segments.stored_records import walk_records, walk_section
from logstore.steps import LogSteps, in_thread

_COMPRESSED_AT_ONCE = 32 * 1024
"""Limit of a codec's input bytes within a step. Larger input goes to a thread."""


def _rebuilt(header: BatchHeader, kept: RecordFilter, horizon_ms: int | None = None) -> LogSteps[bytes]:
    """The batch with only the kept records. A delete horizon takes the place of its base timestamp."""
    section = kept.section
    kind = header.compression
    if horizon_ms is not None:
        section = bytearray()
        shift = partial(shift_timestamps, header.base_timestamp - horizon_ms, section)
        yield from walk_section(header._replace(record_count=kept.count), kept.section, shift)
    if kind is Compression.NONE or len(section) <= _COMPRESSED_AT_ONCE:
        compressed = compress(kind, section)
    else:
        compressed = yield from in_thread(lambda: compress(kind, section))
    largest = max(NO_TIMESTAMP, header.base_timestamp + kept.largest_timestamp_delta)
    return shortened_batch(header, kept.count, largest, compressed, horizon_ms)


def without_records_below(header: BatchHeader, data: bytes, start: int) -> LogSteps[bytes]:
    """A data batch with the same offsets and sequences, and no record below `start`. Raises KafkaError."""
    kept = RecordFilter(header.base_offset, keep_from=start)
    if header.next_offset > start:
        yield from walk_records(header, data, kept.sift)
    if not kept.count:
        return empty_batch(header)
    if kept.count == header.record_count:
        return data
    return (yield from _rebuilt(header, kept))


class KeepReason(Enum):
    """The reason to keep a batch without records."""

    NONE = auto()
    END = auto()
    """The batch is the last of its segment or of its leader epoch, and shows where that ends."""
    PRODUCER = auto()
    """The batch is the last of an active producer."""


class CleanedBatch(NamedTuple):
    """The remainder of a batch, or None. `aborted` is set for an abort marker."""

    data: bytes | None
    aborted: AbortedTransaction | None = None


class BatchCleaner:
    """Cleans batches in log order. `now_ms` is the start of the cleaning.

    Expired tombstones and markers are purged only from batches that end at or below `purge_below`.
    """

    __slots__ = (
        "_horizon_ms",
        "_keys",
        "_now_ms",
        "_purge_below",
        "_purged_to",
        "transactions",
        "undecodable",
    )

    def __init__(
        self,
        keys: KeyMap,
        transactions: CleanedTransactions,
        now_ms: int,
        delete_retention_ms: int,
        purge_below: int,
    ) -> None:
        self._keys = keys
        self.transactions = transactions
        self._now_ms = now_ms
        self._horizon_ms = min(now_ms + delete_retention_ms, MAX_TIMESTAMP)
        self.undecodable: int | None = None
        """The offset of the first batch whose records cannot be decoded."""
        self._purge_below = purge_below
        self._purged_to = 0

    def take_purged(self) -> int:
        """The end of the last batch that lost a tombstone or marker since the previous call; 0 if none."""
        purged_to = self._purged_to
        self._purged_to = 0
        return purged_to

    def clean(self, header: BatchHeader, data: bytes, keep_reason: KeepReason) -> LogSteps[CleanedBatch]:
        """Clean a batch, keeping at least the parts that `keep_reason` requires; raises KafkaError."""
        if header.is_control:
            return (yield from self._clean_marker(header, data, keep_reason))
        purges_tombstones = self.undecodable is None and self._may_purge(header)
        kept = RecordFilter(header.base_offset, self._keys.end, self._keys, purges_tombstones)
        if not self.transactions.pass_data(header):
            try:
                yield from walk_records(header, data, kept.sift)
            except KafkaError:
                if self.undecodable is None:
                    self.undecodable = header.base_offset
                return CleanedBatch(data)
        if kept.has_purged:
            self._purged_to = header.next_offset
        if not kept.count:
            return CleanedBatch(_remainder(header, keep_reason))
        needs_horizon = self._needs_delete_horizon(header) and kept.has_tombstone
        if kept.count == header.record_count and not needs_horizon:
            return CleanedBatch(data)
        return CleanedBatch((yield from _rebuilt(header, kept, self._horizon_ms if needs_horizon else None)))

    def _needs_delete_horizon(self, header: BatchHeader) -> bool:
        """Whether `delete.retention.ms` begins now for the batch's tombstones.

        The *delete horizon* is the end of that time, and is stored in the batch. The time does not begin if
        the tombstones' keys did not fit into the key map, since older records of those keys then remain.
        """
        return not header.has_delete_horizon and header.next_offset <= self._keys.end

    def _may_purge(self, header: BatchHeader) -> bool:
        """Whether the batch loses its tombstones or its marker now."""
        is_expired = header.has_delete_horizon and header.base_timestamp <= self._now_ms
        return is_expired and header.next_offset <= self._purge_below

    def _clean_marker(
        self, header: BatchHeader, data: bytes, keep_reason: KeepReason
    ) -> LogSteps[CleanedBatch]:
        is_unneeded, aborted = self.transactions.pass_marker(header, control_of(data, 0, header))
        if not is_unneeded:
            return CleanedBatch(data, aborted)
        is_emptied = not header.record_count
        if keep_reason is not KeepReason.PRODUCER and (is_emptied or self._may_purge(header)):
            if not is_emptied:
                self._purged_to = header.next_offset
            return CleanedBatch(_remainder(header, keep_reason))
        if is_emptied or header.has_delete_horizon:
            return CleanedBatch(data)
        kept = RecordFilter(header.base_offset, keep_from=header.base_offset)
        yield from walk_records(header, data, kept.sift)
        return CleanedBatch((yield from _rebuilt(header, kept, self._horizon_ms)))


def _remainder(header: BatchHeader, keep_reason: KeepReason) -> bytes | None:
    """The remainder of a batch without surviving records."""
    match keep_reason:
        case KeepReason.NONE:
            return None
        case KeepReason.END:
            return placeholder_batch(header)
        case KeepReason.PRODUCER:
            return empty_batch(header)
        case _:
            assert_never(keep_reason)
