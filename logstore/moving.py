"""Copies the files of an open log into another directory, while the log stays in use.

The copy goes in rounds. Each round brings the copy up to date, and syncs the copy. `catch_up` then adds the
rest without a pause, so both directories have the same batches, and the log can go on in the copy
(`Log.relocate`).

Batches are copied once. A segment is copied again if it was truncated or replaced meanwhile.
"""

import contextlib
import re
from collections.abc import Callable
from functools import partial
from typing import Final

import msgspec

from logstore.checkpoints import LEADER_EPOCHS
from logstore.content import LogContent
from logstore.disk.files import ENTRIES, LOG, path_of, read_whole, write_whole
from logstore.disk.storage import Storage, StorageError, write_paced
from logstore.manifest import MANIFEST
from logstore.segments.entries import SLOT
from logstore.segments.segment import Segment
from logstore.steps import LogSteps, in_thread, run

CHUNK: Final = 1 << 20
"""Bytes that one step copies."""
_SMALL_FILES_COST: Final = 128 * 1024
"""The work of copying a segment's indexes and snapshot, in bytes of batches."""
_OFFSET_FILE: Final = re.compile(r"([0-9]{20})\.[a-z]+")
"""The files that are named after an offset, without the leftovers of deletions and cleanings."""


class ShortSegmentError(Exception):
    """A segment's file is unreadable, or shorter than the log knows."""


class _Copied(msgspec.Struct):
    """The progress of one segment. `edits` is the file's count at the start of its copy."""

    segment: Segment
    edits: int
    size: int = 0
    entries_size: int = 0
    is_synced: bool = False
    """Whether the copy is durable, and the segment had no unsaved entries."""
    small_files_version: tuple[int, ...] | None = None
    """The `_small_files_version` when the small files of the closed segment were copied."""


class LogCopy:
    """The copy of a log in `directory`. The directory must exist, and may hold an earlier attempt."""

    def __init__(self, content: LogContent, directory: str) -> None:
        self.directory = directory
        self._content = content
        self._storage = content.segments.files.storage
        self._segments: dict[int, _Copied] = {}
        self._synced_files: set[str] = set()
        """The small files that this object has written and synced."""
        self._synced_end = 0
        """The log end offset at the beginning of the last finished round."""

    @property
    def size(self) -> int:
        """Bytes of the copied batches."""
        return sum(copied.size for copied in self._segments.values() if self._is_current(copied))

    @property
    def offset_lag(self) -> int:
        """The number of offsets that the copy lacks, estimated from the bytes."""
        lag = 0
        for segment in self._content.segments.all:
            if segment.size:
                offsets = segment.next_offset - segment.base_offset
                missing_bytes = segment.size - self._size_of(segment)
                lag += (offsets * missing_bytes + segment.size - 1) // segment.size  # rounded up
        return lag

    @property
    def work_left(self) -> int:
        """The bytes that the next round would copy, with an allowance for small files."""
        segments = self._content.segments
        outdated = sum(
            not self._has_current_small_files(segment.base_offset) for segment in segments.all[:-1]
        )
        return segments.size - self.size + outdated * _SMALL_FILES_COST

    @property
    def can_be_exact(self) -> bool:
        """Whether the log's files are at rest. A cleaning or a repair has files that are not copied."""
        return not self._content.rewriting and self._content.changes.busy() is None

    @property
    def history(self) -> tuple[int | None, ...]:
        """A value that stays the same while the log only grows."""
        content = self._content
        segments = self._content.segments
        edits = sum(segment.file.edits for segment in segments.all)
        starts = content.log_start, content.local_start, segments.first_offset
        return *self._small_files_version(), *starts, content.purges.end, edits

    def _size_of(self, segment: Segment) -> int:
        known = self._segments.get(segment.base_offset)
        return known.size if known is not None and self._is_current(known) else 0

    def _is_current(self, copied: _Copied) -> bool:
        segments = self._content.segments
        segment = copied.segment
        is_in_log = segments.all[segments.holding(segment.base_offset)] is segment
        return is_in_log and segment.file.edits == copied.edits

    def _small_files_version(self) -> tuple[int, ...]:
        """A value that changes whenever the small files of closed segments may have changed."""
        content = self._content
        return content.rewrites, content.snapshots.rewrites, content.truncations

    def _has_current_small_files(self, base_offset: int) -> bool:
        known = self._segments.get(base_offset)
        return (
            known is not None
            and known.small_files_version == self._small_files_version()
            and self._is_current(known)
        )

    def steps(self, chunk: int = CHUNK) -> LogSteps[None]:
        """One round. The log must not be closed or fail between steps.

        Raises StorageError, ShortSegmentError, and FileNotFoundError if the directory is gone.
        """
        end = self._content.end_offset
        yield from self._round(chunk, durable=True)
        yield from in_thread(partial(self._storage.sync_directory, self.directory))
        self._synced_end = end

    def catch_up(self) -> None:
        """Do a round at once, and leave its syncs to the log's next sync. Raises as `steps` does.

        `history` must be as before the last round. A power loss then takes only what this round adds.
        """
        durability = self._content.durability
        durability.lower(self._synced_end)
        durability.names_changed = True
        run(self._round(CHUNK, durable=False))

    def _round(self, chunk: int, *, durable: bool) -> LogSteps[None]:
        self._forget_lost_files()
        for segment in tuple(self._content.segments.all):
            yield from self._copy_batches(segment, chunk, durable=durable)
            yield None
        yield from self._copy_small_files(durable=durable)
        yield from self._remove_others()

    def _forget_lost_files(self) -> None:
        """Have those files copied again that are missing or short since an earlier round."""
        self._synced_files.intersection_update(self._storage.list(self.directory))
        for base_offset, copied in tuple(self._segments.items()):
            stamp = self._storage.stamp(path_of(self.directory, base_offset, LOG))
            if stamp is None or stamp[1] < copied.size:
                del self._segments[base_offset]

    def _copy_batches(self, segment: Segment, chunk: int, *, durable: bool) -> LogSteps[None]:
        copied = self._segments.get(segment.base_offset)
        if copied is None or not self._is_current(copied):
            copied = _Copied(segment, segment.file.edits)
            self._segments[segment.base_offset] = copied
        if not self._is_current(copied) or (copied.is_synced and copied.size == segment.size):
            return
        copied.is_synced = False
        end = segment.size
        synced_to = segment.next_offset if durable else self._synced_end
        path = path_of(self.directory, segment.base_offset, LOG)
        with contextlib.closing(self._storage.open(path, create=True)) as target:
            yield from in_thread(partial(target.truncate, copied.size))
            yield from segment.at_hand(lambda: self._is_current(copied) and segment.file.open_at_hand())
            write = partial(write_paced, target) if durable else target.write_at
            while copied.size < end and self._is_current(copied):
                size = min(chunk, end - copied.size)
                work = partial(_copy_range, segment.file.reader(), write, copied.size, size)
                if (yield from in_thread(work, size)) == size:
                    copied.size += size
                elif self._is_current(copied):
                    segment.file.report_damage()
                    raise ShortSegmentError(f"{segment.file.path} is shorter than {end} bytes")
            if durable:
                yield from in_thread(target.sync)
        has_unsaved_entries = bool(segment.entries.unsaved)
        if self._content.config.keeps_entries and self._is_current(copied):
            source = segment.path(ENTRIES)
            path = path_of(self.directory, segment.base_offset, ENTRIES)
            adapt = partial(segment.entries.first_slot_of_copy, synced_to=synced_to)
            copy = partial(
                _copy_entries, self._storage, source, path, copied.entries_size, adapt, durable=durable
            )
            copied.entries_size = yield from in_thread(copy)
            if not durable:
                self._content.durability.note_written(source)
        copied.is_synced = durable and not has_unsaved_entries

    def _copy_small_files(self, *, durable: bool) -> LogSteps[None]:
        content = self._content
        version = self._small_files_version()
        closed = [self._segments.get(segment.base_offset) for segment in content.segments.all[:-1]]
        names = [
            name
            for name, offset in _log_files(self._storage, content.directory).items()
            if not name.endswith((LOG, ENTRIES))
            and not (name in self._synced_files and self._has_current_small_files(offset))
        ]
        for name in names:
            is_synced = name in self._synced_files
            self._synced_files.discard(name)
            source = f"{content.directory}/{name}"
            target = f"{self.directory}/{name}"
            copy = partial(_copy_file, self._storage, source, target, is_synced=is_synced, durable=durable)
            if (yield from in_thread(copy)):
                self._synced_files.add(name)
            else:
                content.durability.unsynced.append(source)
        for copied in filter(None, closed):
            copied.small_files_version = version if durable else None

    def _remove_others(self) -> LogSteps[None]:
        """Remove the files that the log has no more."""
        self._segments = {base: copied for base, copied in self._segments.items() if self._is_current(copied)}
        wanted = _log_files(self._storage, self._content.directory)
        for name, offset in _log_files(self._storage, self.directory).items():
            if name not in wanted or (name.endswith((LOG, ENTRIES)) and offset not in self._segments):
                self._synced_files.discard(name)
                yield from in_thread(partial(self._storage.remove, f"{self.directory}/{name}"))


def _log_files(storage: Storage, directory: str) -> dict[str, int]:
    """The names of a log's files, each with its offset or -1. Raises StorageError."""
    names = storage.list(directory)
    found = {name: int(parts[1]) for name in names if (parts := _OFFSET_FILE.fullmatch(name))}
    if not names:
        raise StorageError(directory, "the directory is gone")
    return found | {name: -1 for name in (LEADER_EPOCHS, MANIFEST) if name in names}


def _copy_range(
    read_at: Callable[[int, int], bytes], write_at: Callable[[int, bytes], None], position: int, size: int
) -> int:
    data = read_at(position, size)
    write_at(position, data)
    return len(data)


def _copy_entries(
    storage: Storage, source: str, target: str, start: int, adapt: Callable[[bytes], bytes], *, durable: bool
) -> int:
    """Copy the entries from the byte `start` on, and then the adapted first slot. Returns the copy's size."""
    if not start:
        storage.remove(target)
    if not storage.exists(source):
        return 0
    with (
        contextlib.closing(storage.open(source)) as old,
        contextlib.closing(storage.open(target, create=True)) as new,
    ):
        size = old.size()
        for position in range(max(start, SLOT), size, CHUNK):
            new.write_at(position, old.read_at(position, min(CHUNK, size - position)))
        new.write_at(0, adapt(old.read_at(0, SLOT)))
        if durable:
            new.sync()
    return size


def _copy_file(storage: Storage, source: str, target: str, *, is_synced: bool, durable: bool) -> bool:
    """Returns whether the copy is synced."""
    data = read_whole(storage, source)
    if data is None or (is_synced and data == read_whole(storage, target)):
        return True
    if not durable:
        # A power loss may undo an overwrite, and bring the old bytes back. A removal stays in order with the
        # directory's later changes.
        storage.remove(target)
    write_whole(storage, target, data, durable=durable)
    return durable
