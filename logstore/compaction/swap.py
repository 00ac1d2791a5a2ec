"""Replaces segments by their cleaned segment. A crash at any point leaves the old or the new state.

1. The new files are written as `….log.cleaned`, `….index.cleaned` and so on, and synced with their directory.
2. All are renamed to `.swap`. The last rename commits the swap.
3. The old segments are removed. The indexes get their final names, then the log file.

Recovery completes the swap if it finds a `.log.swap` and no `.cleaned`; otherwise it removes both. A power
loss is assumed to keep a prefix of the renames, as journalling file systems do. Source:
`LocalLog.replaceSegments` and Kafka's `LogLoader`.
"""

import contextlib
from typing import Final

from kafkawire.errors import KafkaError
from logstore.disk.files import (
    ABORTED_CHECKSUM,
    ABORTED_INDEX,
    CLEANED,
    ENTRIES,
    LOG,
    OFFSET_INDEX,
    PRODUCER_SNAPSHOT,
    SWAP,
    TIME_INDEX,
    offset_in_name,
    path_of,
)
from logstore.disk.storage import Storage
from logstore.segments.scan import in_order, scan_headers

_INDEXES: Final = (ENTRIES, OFFSET_INDEX, TIME_INDEX, ABORTED_INDEX)
_ALL: Final = (*_INDEXES, LOG)


def decide(storage: Storage, directory: str, base_offset: int) -> None:
    """Commit the swap of a complete and synced segment. Raises StorageError."""
    for suffix in _ALL:
        path = path_of(directory, base_offset, suffix)
        if suffix != ENTRIES or storage.exists(path + CLEANED):
            storage.rename(path + CLEANED, path + SWAP)


def complete(storage: Storage, directory: str, base_offset: int) -> None:
    """Give the files their final names, once the old segments are removed. Raises StorageError."""
    storage.remove(path_of(directory, base_offset, ABORTED_CHECKSUM))  # loading the segment writes it anew
    for suffix in _ALL:
        path = path_of(directory, base_offset, suffix)
        if storage.exists(path + SWAP):
            storage.rename(path + SWAP, path)


def discard(storage: Storage, directory: str, base_offset: int) -> None:
    """Remove an uncommitted cleaned segment, if any."""
    for suffix in _ALL:
        storage.remove(path_of(directory, base_offset, suffix) + CLEANED)


def finish_swap(storage: Storage, directory: str) -> None:
    """Complete or undo an interrupted swap; leaves no `.cleaned` and no `.swap`. Raises StorageError."""
    names = storage.list(directory)
    found = (offset_in_name(name, LOG + SWAP) for name in names)
    bases = [base for base in found if base is not None]
    if any(name.endswith(CLEANED) for name in names):
        _remove(storage, directory, [name for name in names if name.endswith(LOG + SWAP)])
        _remove(storage, directory, [name for name in names if name.endswith((SWAP, CLEANED))])
        return
    for base in bases:
        end = _end_of(storage, directory, base)
        for name in names:
            for suffix in (LOG, *_INDEXES, PRODUCER_SNAPSHOT):
                offset = offset_in_name(name, suffix)
                if offset is not None and base < offset < end:
                    storage.remove(f"{directory}/{name}")
        complete(storage, directory, base)
    if bases:
        storage.sync_directory(directory)
    _remove(storage, directory, [name for name in storage.list(directory) if name.endswith(SWAP)])


def _end_of(storage: Storage, directory: str, base_offset: int) -> int:
    """The offset up to which a swap segment replaces the old segments.

    No checksum covers a batch's offset, and an offset that is too high would remove later segments. So the
    end of a batch counts only if the next batch or a segment confirms it. Compaction always keeps a segment's
    last batch, so an intact swap segment ends where the next segment begins.
    """
    confirmed = base_offset
    end = base_offset
    with (
        contextlib.closing(storage.open(path_of(directory, base_offset, LOG) + SWAP)) as file,
        contextlib.suppress(KafkaError),  # corrupt: keep the original segments instead
    ):
        for _, header in in_order(scan_headers(file, 0, file.size()), base_offset):
            confirmed = end
            end = header.next_offset
        if storage.exists(path_of(directory, end, LOG)):
            return end
    return confirmed


def _remove(storage: Storage, directory: str, names: list[str]) -> None:
    for name in names:
        storage.remove(f"{directory}/{name}")
