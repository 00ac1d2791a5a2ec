"""Resolves conflicts between the batches' leader epochs and the epoch checkpoint.

No checksum covers a batch's epoch, or a checkpoint from before level 15. Epochs never decrease along a
log, so neighbouring batches decide. Suppose that the checkpoint has epoch 3 for three batches in a row. If
the batches say 3, 7, 3, then the middle batch is corrupt, and its epoch is corrected. If they say 3, 7, 7,
then two batches agree against the checkpoint, and the epochs are rebuilt from the batches.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from itertools import islice

from kafkawire.errors import KafkaError
from kafkawire.records import BatchHeader, stamp
from logstore.epochs import NO_EPOCH, EpochCache
from logstore.segments.scan import scan_headers, scan_valid
from logstore.segments.segment import Segment
from logstore.segments.segment_files import Descriptor
from logstore.steps import LogSteps, in_thread

_BATCHES_PER_STEP = 1000
_NO_LIMIT = 2**31
_NO_OFFSET_LIMIT = 2**63
_PREFIX = 16
"""Bytes of a batch up to the end of its leader epoch."""


def contradicts(epochs: EpochCache, header: BatchHeader) -> bool:
    """Whether a batch's leader epoch differs from the known epoch of its offset."""
    return epochs.epoch_at(header.base_offset) not in (header.partition_leader_epoch, NO_EPOCH)


class EpochEvidence:
    """Derives a log's epochs from its batch headers, in order.

    Each batch counts with the median of its own and its two neighbours' epochs, which hides a single corrupt
    epoch. `refutes_known` is whether neighbouring batches contradict the `known` epochs.

    The checkpoint is written before each sync, so it need not know the epochs that begin at or after the
    offset `known_to`. The batches of such epochs do not refute it.
    """

    def __init__(self, known: EpochCache, known_to: int = _NO_OFFSET_LIMIT) -> None:
        self.refutes_known = False
        self._known = known
        self._known_to = known_to
        self._contradicting: int | None = None
        """The epoch of the last batch, if that batch is below `known_to` and contradicts the known epochs."""
        self._epochs = EpochCache()
        self._epoch_before = NO_EPOCH
        """The epoch of the batch before the last batch. An epoch that was too high is lowered."""
        self._last: tuple[int, int] | None = None
        """The start offset and the epoch of the last batch, which counts once its successor is known."""
        self._end = 0

    def observe(self, header: BatchHeader, base_offset: int = 0) -> None:
        """Record the next batch, which is in the segment at `base_offset`."""
        contradicts_known = contradicts(self._known, header)
        epoch, must_be_known = header.partition_leader_epoch, header.base_offset < self._known_to
        if contradicts_known and self._contradicting is not None:
            is_new_epoch = epoch > self._known.latest and epoch != self._contradicting
            begins_later_epoch = not must_be_known and is_new_epoch
            self.refutes_known = self.refutes_known or not begins_later_epoch
        self._contradicting = epoch if contradicts_known and must_be_known else None
        self._count_last(epoch)
        self._last = max(self._end, base_offset), epoch
        self._end = header.next_offset

    def _count_last(self, following: int) -> None:
        if self._last is not None:
            start, own = self._last
            _, epoch, _ = sorted((self._epoch_before, own, following))  # the median
            if epoch > self._epochs.latest:
                self._epochs.assign(epoch, start)
            self._epoch_before = min(own, epoch)

    def best_epochs(self) -> EpochCache:
        """The known epochs, or the batches' epochs if the batches contradict the known epochs."""
        return self.epochs() if self.refutes_known else self._known

    def epochs(self) -> EpochCache:
        """The epochs of all batches, plus known epochs that start after them. Call once, at the end."""
        self._count_last(_NO_LIMIT)
        for epoch, start_offset in self._known.entries:
            if start_offset >= self._end and epoch > self._epochs.latest:
                self._epochs.assign(epoch, start_offset)
        return self._epochs


def headers_of(segments: Iterable[Segment]) -> Iterator[tuple[int, BatchHeader]]:
    """Yield (segment base offset, header) for every batch.

    A corrupt batch hides the rest of its segment. Raises StorageError.
    """
    for segment in segments:
        for header in _headers_in(segment.file.descriptor(), segment.size):
            yield segment.base_offset, header


def observe_all(
    segments: Sequence[Segment], known: EpochCache, known_to: int = _NO_OFFSET_LIMIT
) -> EpochEvidence:
    """Collect the evidence of every batch of a log. Raises StorageError."""
    evidence = EpochEvidence(known, known_to)
    for base_offset, header in headers_of(segments):
        evidence.observe(header, base_offset)
    return evidence


def observe_in_steps(segments: Sequence[Segment], known: EpochCache) -> LogSteps[EpochEvidence]:
    """Like `observe_all`, in steps (see `logstore.steps`)."""
    evidence = EpochEvidence(known)
    for segment in tuple(segments):
        headers = _headers_in(segment.file.descriptor(), segment.size)  # the thread must not open the file
        while found := (yield from in_thread(partial(_next_headers, headers))):
            for header in found:
                evidence.observe(header, segment.base_offset)
    return evidence


def _next_headers(headers: Iterator[BatchHeader]) -> list[BatchHeader]:
    return list(islice(headers, _BATCHES_PER_STEP))


def _headers_in(descriptor: Descriptor, size: int) -> Iterator[BatchHeader]:
    with contextlib.suppress(KafkaError):
        for _, header in scan_headers(descriptor.file, 0, size):
            yield header


def correct_epoch(segment: Segment, position: int, header: BatchHeader, epoch: int) -> BatchHeader:
    """Overwrite the epoch of the batch at `position`; return its new header. Raises StorageError."""
    prefix = bytearray(segment.file.read_at(position, _PREFIX))
    stamp(prefix, 0, header.base_offset, epoch)
    segment.file.write_at(position, prefix)
    return header._replace(partition_leader_epoch=epoch)


def neighbours(
    segments: Sequence[Segment], number: int, position: int, header: BatchHeader
) -> tuple[BatchHeader | None, BatchHeader | None]:
    """The valid batches before and after `position`, None for a missing one. Raises StorageError."""
    segment = segments[number]
    before = predecessor_in(segment, position, header)
    if number and not position:
        with contextlib.suppress(KafkaError):
            before = next(reversed(segments[number - 1].last_headers(1, 0)), None)
    successor = next(scan_valid(segment.file, position + header.size, segment.size), None)
    if successor is None and number + 1 < len(segments):
        successor = next(scan_valid(segments[number + 1].file, 0, segments[number + 1].size), None)
    return before, None if successor is None else successor[1]


def predecessor_in(segment: Segment, position: int, header: BatchHeader) -> BatchHeader | None:
    """The segment's batch before `position`; None if it is missing or unreadable. Raises StorageError."""
    before = None
    try:
        start = min(segment.position_before(header.base_offset), position) if position else 0
        for _, found in scan_headers(segment.file, start, position):
            before = found
    except KafkaError:
        return None
    return before


def successor_of(segments: Sequence[Segment], number: int, end: int) -> BatchHeader | None:
    """The valid batch behind position `end` of a segment that is being recovered. Raises StorageError."""
    file = segments[number].file
    if end == file.size() and number + 1 < len(segments):
        file, end = segments[number + 1].file, 0
    return next((header for _, header in scan_valid(file, end, file.size())), None)
