"""Stores the leader epochs that begin in a gap between copied batches, before those batches are appended.

A recovery could not rebuild such epochs from the batches (see `EpochCache.assign_copied`). A checkpoint may
be ahead of its log: a start drops the epochs past the log's end.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from logstore.checkpoints import LEADER_EPOCHS, encode_entries
from logstore.content import LogContent
from logstore.disk.storage import StorageFullError
from logstore.epochs import EpochCache, EpochStart
from logstore.owed_syncs import SyncedChange
from logstore.validation import StampedBatch


def announce_gap_epochs(
    content: LogContent, batches: Sequence[StampedBatch], starts: Sequence[EpochStart]
) -> None:
    """Owe the checkpoint that `batches` need, unless it is stored. Raises StorageError."""
    epochs, end = EpochCache(content.epochs.entries), content.end_offset
    wanted: tuple[EpochStart, ...] = ()
    for batch in batches:
        epoch, base_offset = batch.header.partition_leader_epoch, batch.header.base_offset
        if epoch > epochs.latest and epochs.assign_copied(epoch, end, base_offset, starts):
            wanted = tuple(epochs.entries)
        end = batch.next_offset
    if wanted != content.durability.announced_epochs[: len(wanted)]:
        content.owed.owe(_storing(content, wanted))


def _storing(content: LogContent, entries: tuple[EpochStart, ...]) -> SyncedChange:
    storage = content.segments.files.storage
    with contextlib.suppress(StorageFullError):
        yield from content.owed.replace_file(
            storage, content.directory, LEADER_EPOCHS, encode_entries(entries)
        )
    content.durability.announced_epochs = entries
