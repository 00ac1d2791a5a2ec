"""Lets a recovery begin at the recovery checkpoint, if the segment's bytes confirm that checkpoint.

Every byte before the checkpoint is still verified, but with one checksum for thousands of batches. That
checksum also covers their offsets and leader epochs. Batches without such a checksum are verified one by one.
After any doubt the checkpoint is ignored, so only the full recovery ever judges damage.
"""

import contextlib
from typing import Final, NamedTuple

from crc32c import crc32c

from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, read_header
from logstore.disk.storage import File
from logstore.epochs import NO_EPOCH, EpochCache, EpochStart
from logstore.producers.producers import ProducerStates
from logstore.producers.summaries import state_of
from logstore.recovery.checkpoint import RecoveryCheckpoint, Span
from logstore.segments.index import CorruptIndexError
from logstore.segments.scan import scan_valid
from logstore.segments.segment import Segment

_PIECE: Final = 1 << 20


class Resumed(NamedTuple):
    """The state at a checkpoint, with the segment's epochs."""

    producers: ProducerStates
    epochs: list[EpochStart]


def resume(
    segment: Segment, checkpoint: RecoveryCheckpoint, known: EpochCache, recovery_point: int
) -> Resumed | None:
    """Restore a segment up to its checkpoint. After None, clear the segment. Raises StorageError.

    `known` is the leader epoch checkpoint, which must agree below `recovery_point`.
    """
    base = segment.base_offset
    end = checkpoint.spans[-1].next_offset
    # The log start may have moved the first epoch's start. The batches confirm all of these claims below.
    epochs = EpochCache(
        EpochStart(epoch, max(start, base) if number else base)
        for number, (epoch, start) in enumerate(checkpoint.epochs)
        if start < end
    )
    if epochs.latest == NO_EPOCH or not _is_intact(segment, checkpoint.spans, epochs):
        return None
    with contextlib.suppress(CorruptIndexError, KafkaError):
        _restore(segment, checkpoint)
        # Epochs never fall, so the batches on both sides of each boundary prove all batches between them.
        boundaries = {end, recovery_point, *(start for _, start in epochs.entries + known.entries)}
        offsets = sorted(
            offset for boundary in boundaries for offset in (boundary - 1, boundary) if base <= offset < end
        )
        for offset in offsets:
            header = _header_at(segment, segment.locate(offset))
            was_synced = header.base_offset < recovery_point
            if _contradicts(epochs, header) or (was_synced and _contradicts(known, header)):
                return None
        producers = ProducerStates(map(state_of, checkpoint.producers))
        return Resumed(producers, epochs.entries)
    return None


def _is_intact(segment: Segment, spans: tuple[Span, ...], epochs: EpochCache) -> bool:
    """Whether the last span is unchanged, and all earlier batches are valid.

    A truncation may have outdated an earlier span. Its batches then count as batches without a span.
    """
    position = 0
    offset = segment.base_offset
    for span in spans:
        if not _matches(segment.file, span):
            continue
        for _, header in scan_valid(segment.file, position, span.start):
            if header.base_offset != offset or _contradicts(epochs, header):
                return False
            position = position + header.size
            offset = header.next_offset
        if position != span.start or _header_at(segment, position).base_offset < offset:
            return False
        position = span.end
        offset = span.next_offset
    return position == spans[-1].end


def _matches(file: File, span: Span) -> bool:
    checksum = 0
    for position in range(span.start, span.end, _PIECE):
        checksum = crc32c(file.read_at(position, min(_PIECE, span.end - position)), checksum)
    return checksum == span.checksum and span.end <= file.size()


def _restore(segment: Segment, checkpoint: RecoveryCheckpoint) -> None:
    last = checkpoint.spans[-1]
    first_timestamp = _header_at(segment, 0).largest_timestamp
    segment.clear()
    segment.restore(
        last.end, last.next_offset, first_timestamp, checkpoint.largest_timestamp, has_aborted=False
    )
    segment.resume(checkpoint.indexes)
    for transaction in checkpoint.aborted:
        segment.aborted.append(transaction)


def _header_at(segment: Segment, position: int) -> BatchHeader:
    return read_header(segment.file.read_at(position, BATCH_OVERHEAD))


def _contradicts(epochs: EpochCache, header: BatchHeader) -> bool:
    return epochs.contradict(header.base_offset, header.partition_leader_epoch)
