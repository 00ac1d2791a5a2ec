"""Writes the recovery checkpoint: the state of a log at a position within its active segment.

The file `recovery-checkpoint` has a CRC-32C and a `RecoveryCheckpoint` in MessagePack. It only saves time, so
it is never synced, and may be missing or outdated. It has checksums of the segment's bytes as they were
appended, by which a recovery finds out whether the state still applies (see `logstore.recovery.resuming`).
"""

import contextlib
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

import msgspec
from crc32c import crc32c

from kafkawire.aliases import Buffer
from logstore.disk.files import read_whole, write_whole
from logstore.disk.storage import Storage, StorageError
from logstore.epochs import EpochCache, EpochStart
from logstore.producers.producers import ProducerStates
from logstore.producers.summaries import ProducerSummary, summary_of
from logstore.segments.aborted import AbortedTransaction
from logstore.segments.segment import Segment

RECOVERY_CHECKPOINT: Final = "recovery-checkpoint"
BATCHES_PER_CHECKPOINT: Final = 2000
"""The fewest batches between two checkpoints."""
LARGE_BATCH: Final = 8 * 1024
"""Bytes from which a batch is not worth a second checksum: its recovery costs little more than its read."""
MAX_SPANS: Final = 4096
_CRC_BYTES: Final = 4


class Span(NamedTuple):
    """The CRC-32C of the whole batches from position `start` to `end`, which end at `next_offset`."""

    start: int
    end: int
    next_offset: int
    checksum: int


class RecoveryCheckpoint(msgspec.Struct, frozen=True):
    """The state at the end of the last span. The spans ascend, and need not cover all batches."""

    base_offset: int
    spans: tuple[Span, ...]
    largest_timestamp: tuple[int, int]
    indexes: tuple[bytes, bytes]
    aborted: tuple[AbortedTransaction, ...]
    epochs: tuple[EpochStart, ...]
    producers: tuple[ProducerSummary, ...]


class CheckpointWriter:
    """Keeps the checksums of one log's appends since its last checkpoint."""

    __slots__ = ("_base_offset", "_batches", "_checksum", "_end", "_interval", "_spans", "_start", "is_due")

    def __init__(self) -> None:
        self._begin(-1, 0)

    def _begin(self, base_offset: int, position: int) -> None:
        self._base_offset = base_offset
        self._start = position
        self._end = position
        self._checksum = 0
        self._batches = 0
        self._spans: tuple[Span, ...] = ()
        self._interval = BATCHES_PER_CHECKPOINT
        self.is_due = False

    def note_write(self, segment: Segment, data: Buffer, batches: int) -> None:
        """Account for an append, before `Segment.note` counts its batches."""
        if segment.size != self._end or segment.base_offset != self._base_offset:  # a truncation, or a roll
            self._begin(segment.base_offset, segment.size)
        size = len(data)
        if size < batches * LARGE_BATCH:
            self._checksum = crc32c(data, self._checksum)
            self._end += size
            self._batches += batches
            self.is_due = self._batches >= self._interval
            return
        if self._end - self._start >= LARGE_BATCH and len(self._spans) < MAX_SPANS:
            self._spans += (Span(self._start, self._end, segment.next_offset, self._checksum),)
        self._start = self._end + size
        self._end = self._start
        self._checksum = 0
        self.is_due = False

    def saving(
        self, segment: Segment, epochs: EpochCache, producers: ProducerStates
    ) -> Callable[[Storage, str], None] | None:
        """Work for a thread that writes the due checkpoint into a directory; None if it has to wait.

        A checkpoint waits for as many batches as it has entries, so that its cost per batch is constant.
        """
        self.is_due = False
        self._interval = max(
            self._interval, len(segment.indexes.offsets), len(segment.aborted), len(producers)
        )
        is_current = (segment.base_offset, segment.size) == (self._base_offset, self._end)
        if not is_current or self._batches < self._interval or producers.incomplete:
            return None
        checkpoint = RecoveryCheckpoint(
            base_offset=segment.base_offset,
            spans=(*self._spans, Span(self._start, self._end, segment.next_offset, self._checksum)),
            largest_timestamp=segment.largest_timestamp,
            indexes=segment.indexes.encode(),
            aborted=tuple(segment.aborted),
            epochs=tuple(epochs.entries),
            producers=tuple(map(summary_of, producers)),
        )
        self._begin(segment.base_offset, segment.size)
        return partial(_write, checkpoint)


def _write(checkpoint: RecoveryCheckpoint, storage: Storage, directory: str) -> None:
    """Replace the file, and keep its earlier spans. After a failure, a recovery only takes longer."""
    path = f"{directory}/{RECOVERY_CHECKPOINT}"
    old = read_checkpoint(storage, directory)
    spans = checkpoint.spans
    if old is not None and old.base_offset == checkpoint.base_offset:
        spans = (*(span for span in old.spans[:MAX_SPANS] if span.end <= spans[0].start), *spans)
    body = msgspec.msgpack.encode(msgspec.structs.replace(checkpoint, spans=spans))
    with contextlib.suppress(StorageError, FileNotFoundError):
        write_whole(storage, f"{path}.tmp", crc32c(body).to_bytes(_CRC_BYTES) + body)
        storage.remove(path)  # ext4 would write a file to the disk before it replaces another
        storage.rename(f"{path}.tmp", path)


def read_checkpoint(storage: Storage, directory: str) -> RecoveryCheckpoint | None:
    """The stored checkpoint; None if the file is missing, unreadable or damaged."""
    with contextlib.suppress(StorageError, msgspec.DecodeError):
        data = read_whole(storage, f"{directory}/{RECOVERY_CHECKPOINT}") or b""
        body = data[_CRC_BYTES:]
        if data[:_CRC_BYTES] == crc32c(body).to_bytes(_CRC_BYTES):
            return msgspec.msgpack.decode(body, type=RecoveryCheckpoint)
    return None
