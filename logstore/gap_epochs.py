"""Stores the leader epochs that begin in a gap between copied batches, before those batches are appended.

A recovery could not rebuild such epochs from the batches (see `EpochCache.assign_copied`). A checkpoint may
be ahead of its log: a start drops the epochs past the log's end.
"""

import contextlib
from collections.abc import Sequence

from logstore.changes import Change
from logstore.checkpoints import LEADER_EPOCHS, epochs_text
from logstore.content import LogContent
from logstore.disk.storage import StorageFullError
from logstore.epochs import EpochCache, EpochStart
from logstore.validation import StampedBatch


def epochs_with_gaps(
    content: LogContent, batches: Sequence[StampedBatch], starts: Sequence[EpochStart]
) -> list[EpochStart]:
    """The log's epochs, up to the last one that begins in a gap before one of `batches`; else empty."""
    epochs = EpochCache(content.epochs.entries)
    end = content.end_offset
    wanted: list[EpochStart] = []
    for batch in batches:
        epoch = batch.header.partition_leader_epoch
        base_offset = batch.header.base_offset
        if epoch > epochs.latest and epochs.assign_copied(epoch, end, base_offset, starts):
            wanted = list(epochs.entries)
        end = batch.next_offset
    return wanted


def storing_gap_epochs(
    content: LogContent, batches: Sequence[StampedBatch], starts: Sequence[EpochStart]
) -> Change:
    """Write and sync the checkpoint that `batches` need, if any. Raises StorageError."""
    entries = epochs_with_gaps(content, batches, starts)
    if entries and not content.epochs.is_guessed:
        with contextlib.suppress(StorageFullError):
            text = epochs_text(entries, with_checksum=content.config.checksums_epochs)
            yield from content.changes.replace_file(content.storage, content.directory, LEADER_EPOCHS, text)
