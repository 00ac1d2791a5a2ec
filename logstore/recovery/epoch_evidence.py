"""Settles contradictions between batches and the leader epochs that are kept beside the log.

A batch's leader epoch is not under its checksum, and the epochs' checkpoint has none. One of the two may have
changed on the disk. Epochs never fall from one batch to the next. So neighbouring batches decide: two that
contradict the checkpoint are right, and one alone is wrong.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from kafkawire.errors import KafkaError
from kafkawire.records import BatchHeader, stamp
from logstore.epochs import NO_EPOCH, EpochCache
from logstore.segments.scan import scan_headers, scan_valid
from logstore.segments.segment import Segment
from logstore.steps import Aside, LogSteps

_BATCHES_PER_STEP = 1000
_NO_LIMIT = 2**31
_PREFIX = 16
"""Bytes of a batch up to the end of its leader epoch."""


def contradicts(epochs: EpochCache, header: BatchHeader) -> bool:
    """Whether a batch says another leader epoch than the one in which its offset was written."""
    return epochs.epoch_at(header.base_offset) not in (header.partition_leader_epoch, NO_EPOCH)


class EpochWitness:
    """Finds out the epochs of a log from the headers of its batches, in order.

    Each batch counts with the middle one of its own epoch and those of its two neighbours: one changed epoch
    has no effect, and where all are right, each is its own. `refutes_known` says whether neighbouring batches
    contradict the epochs that were `known`.
    """

    def __init__(self, known: EpochCache) -> None:
        self.refutes_known = False
        self._known = known
        self._contradicted = False
        self._epochs = EpochCache()
        self._before = NO_EPOCH
        self._last: tuple[int, int] | None = None
        self._end = 0

    def hear(self, header: BatchHeader, base_offset: int = 0) -> None:
        """Note the next batch. It lies in the segment that begins at `base_offset`."""
        contradicts_known = contradicts(self._known, header)
        self.refutes_known = self.refutes_known or (contradicts_known and self._contradicted)
        self._contradicted = contradicts_known
        epoch = header.partition_leader_epoch
        self._count_last(epoch)
        self._last = max(self._end, base_offset), epoch
        self._end = header.next_offset

    def _count_last(self, following: int) -> None:
        if self._last is not None:
            start, own = self._last
            epoch = sorted((self._before, own, following))[1]
            if epoch > self._epochs.latest:
                self._epochs.assign(epoch, start)
            self._before = own

    def settled(self) -> EpochCache:
        """The known epochs, or those of the batches if these refute them."""
        return self.epochs() if self.refutes_known else self._known

    def epochs(self) -> EpochCache:
        """The epochs of all batches, and the known ones that began behind them; call it once, at the end."""
        self._count_last(_NO_LIMIT)
        for epoch, start_offset in self._known.entries:
            if start_offset >= self._end and epoch > self._epochs.latest:
                self._epochs.assign(epoch, start_offset)
        return self._epochs


def headers_of(segments: Iterable[Segment]) -> Iterator[tuple[int, BatchHeader]]:
    """The base offset of the segment and the header of every batch. A damaged batch hides what is behind it
    in its segment. Raises StorageError."""
    for segment in segments:
        try:
            for _, header in segment.scan(0):
                yield segment.base_offset, header
        except KafkaError:
            continue


def hear_all(segments: Sequence[Segment], known: EpochCache) -> EpochWitness:
    """Hear every batch of a log. Raises StorageError."""
    witness = EpochWitness(known)
    for base_offset, header in headers_of(segments):
        witness.hear(header, base_offset)
    return witness


def hear_in_steps(segments: Sequence[Segment], known: EpochCache) -> LogSteps[EpochWitness]:
    """The same in steps (see `logstore.steps`)."""
    witness = EpochWitness(known)
    headers = headers_of(tuple(segments))
    while True:
        reading = Aside(lambda: list(islice(headers, _BATCHES_PER_STEP)))
        yield reading
        for base_offset, header in reading.result:
            witness.hear(header, base_offset)
        if not reading.result:
            return witness


def correct_epoch(segment: Segment, position: int, header: BatchHeader, epoch: int) -> BatchHeader:
    """Let the batch at `position` say that it is of `epoch`; returns its new header. Raises StorageError."""
    prefix = bytearray(segment.file.read_at(position, _PREFIX))
    stamp(prefix, 0, header.base_offset, epoch)
    segment.file.write_at(position, prefix)
    return header._replace(partition_leader_epoch=epoch)


def neighbours(
    segments: Sequence[Segment], number: int, position: int, header: BatchHeader
) -> tuple[BatchHeader | None, BatchHeader | None]:
    """The batches before and behind the one at `position` of a segment, None where there is no right one.
    Raises StorageError."""
    segment = segments[number]
    before = None
    try:
        if position:
            start = segment.position_before(header.base_offset)
            for _, found in scan_headers(segment.file, min(start, position), position):
                before = found
        elif number:
            before = next(reversed(segments[number - 1].last_headers(1, 0)), None)
    except KafkaError:
        before = None
    behind = next(scan_valid(segment.file, position + header.size, segment.size), None)
    if behind is None and number + 1 < len(segments):
        behind = next(scan_valid(segments[number + 1].file, 0, segments[number + 1].size), None)
    return before, None if behind is None else behind[1]
