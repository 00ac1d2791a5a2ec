"""Producer state on disk: `<offset>.snapshot` holds the state after all batches before `offset`.

    version int16 (1), CRC-32C uint32 of all that follows, count int32, then per producer: id int64, epoch
    int16, last sequence int32, last offset int64, offset delta int32, timestamp int64, coordinator epoch
    int32, first offset of the open transaction int64 (-1 without one)

If a snapshot is unreadable, the state is rebuilt from an earlier snapshot or from the log. An incomplete
state is never saved, so a start meets the hole that has made it incomplete. `<offset>.head` is a *second
copy* of the snapshot at the local start of a tiered log.

Source: Kafka's `ProducerStateManager` (`ProducerSnapshot.json`).
"""

import contextlib
from collections.abc import Callable, Iterable
from functools import partial
from itertools import pairwise
from struct import Struct
from typing import Final

from crc32c import crc32c

from logstore.disk.files import (
    HEAD_SNAPSHOT,
    INCOMPLETE_SNAPSHOTS,
    PRODUCER_SNAPSHOT,
    offset_in_name,
    path_of,
    read_whole,
    sync_file,
    write_whole,
)
from logstore.disk.storage import Storage, StorageError, StorageFullError
from logstore.invariants import violated
from logstore.producers.producers import ProducerState, ProducerStates, RememberedBatch
from logstore.steps import LogSteps, in_thread

BATCHES_PER_SNAPSHOT: Final = 2000
"""Batches between snapshots within a segment. A truncation replays them, at 9 µs each."""
_KEPT_EXTRA = 3
"""Number of recent snapshots that are kept although no segment begins at their offset."""

_VERSION = 1
_PREFIX = Struct(">hI")
_COUNT = Struct(">i")
_ENTRY = Struct(">qhiqiqiq")
_NONE = -1
_ID_BYTES = 8
ENTRY_BYTES: Final = _ENTRY.size


class CorruptSnapshotError(Exception):
    """The bytes are not a valid snapshot."""


def encode_snapshot(states: Iterable[ProducerState]) -> bytes:
    """The content of a `.snapshot` file."""
    entries = [
        _ENTRY.pack(
            state.producer_id,
            state.epoch,
            state.last_sequence,
            state.last_offset,
            state.batches[-1].offset_delta if state.batches else 0,
            state.active_ms,
            state.coordinator_epoch,
            _NONE if state.transaction_start is None else state.transaction_start,
        )
        for state in states
    ]
    return join_entries(entries)


def join_entries(entries: list[bytes]) -> bytes:
    """The content of a `.snapshot` file with these encoded producers."""
    body = _COUNT.pack(len(entries)) + b"".join(entries)
    return _PREFIX.pack(_VERSION, crc32c(body)) + body


def split_entries(data: bytes) -> dict[bytes, bytes]:
    """The encoded producers of a verified `.snapshot` file, by their encoded ids."""
    positions = range(_PREFIX.size + _COUNT.size, len(data), ENTRY_BYTES)
    return {data[at : at + _ID_BYTES]: data[at : at + ENTRY_BYTES] for at in positions}


def decode_snapshot(data: bytes) -> list[ProducerState]:
    """Read a `.snapshot` file; raises CorruptSnapshotError."""
    if len(data) < _PREFIX.size + _COUNT.size:
        raise CorruptSnapshotError(f"{len(data)} bytes")
    version, crc = _PREFIX.unpack_from(data)
    body = data[_PREFIX.size :]
    if version != _VERSION or crc32c(body) != crc:
        raise CorruptSnapshotError(f"version {version}, or a wrong checksum")
    (count,) = _COUNT.unpack_from(body)
    if len(body) != _COUNT.size + count * _ENTRY.size:
        raise CorruptSnapshotError(f"{count} entries in {len(body)} bytes")
    return [_state(fields) for fields in _ENTRY.iter_unpack(body[_COUNT.size :])]


def _state(fields: tuple[int, ...]) -> ProducerState:
    producer_id, epoch, sequence, offset, delta, timestamp, coordinator_epoch, start = fields
    state = ProducerState(producer_id, epoch)
    state.active_ms = timestamp
    state.coordinator_epoch = coordinator_epoch
    state.transaction_start = None if start == _NONE else start
    if sequence >= 0:
        state.batches.append(RememberedBatch(sequence, offset, delta, timestamp))
    return state


def _encode_complete(states: ProducerStates) -> bytes:
    if states.incomplete:
        violated("no snapshot has an incomplete state")
    return encode_snapshot(states)


class SnapshotFiles:
    """The snapshots in the directory of one log."""

    __slots__ = ("_directory", "_storage", "rewrites")

    def __init__(self, storage: Storage, directory: str) -> None:
        self._storage = storage
        self._directory = directory
        self.rewrites = 0
        """Counts the calls of `rewrite`."""

    def offsets(self, suffix: str = PRODUCER_SNAPSHOT) -> list[int]:
        """Offsets of all snapshots, or of the files with another suffix, ascending."""
        names = self._storage.list(self._directory)
        found = (offset_in_name(name, suffix) for name in names)
        return [offset for offset in found if offset is not None]

    def save(self, offset: int, states: ProducerStates) -> str:
        """Write the snapshot at `offset` and return its path; raises StorageError."""
        path = path_of(self._directory, offset, PRODUCER_SNAPSHOT)
        write_whole(self._storage, path, _encode_complete(states))
        return path

    def saving(self, offset: int, states: ProducerStates) -> Callable[[], str]:
        """As `save`, as work for a thread. `load` never meets the unfinished file."""
        path = path_of(self._directory, offset, PRODUCER_SNAPSHOT)
        data = _encode_complete(states)
        return partial(self._replace, path, data)

    def saving_extra(self, offset: int, states: ProducerStates, bases: list[int]) -> Callable[[], None]:
        """As `saving` and then `prune`, for a snapshot within a segment. The work ignores failures."""
        save = self.saving(offset, states)

        def work() -> None:
            with contextlib.suppress(StorageError, FileNotFoundError):
                save()
                self.prune(bases)

        return work

    def _replace(self, path: str, data: bytes) -> str:
        try:
            write_whole(self._storage, f"{path}.tmp", data)
        except StorageFullError:
            self._storage.remove(f"{path}.tmp")
            raise
        self._storage.rename(f"{path}.tmp", path)
        return path

    def _copies(self) -> list[tuple[int, str]]:
        """The offsets and suffixes of all files with a state, ascending. A second copy comes first."""
        suffixes = (HEAD_SNAPSHOT, PRODUCER_SNAPSHOT)
        names = [name for name in self._storage.list(self._directory) if name.endswith(suffixes)]
        found = ((offset_in_name(name, suffix), suffix) for name in names for suffix in suffixes)
        return sorted((offset, suffix) for offset, suffix in found if offset is not None)

    def save_head(self, offset: int, states: ProducerStates) -> str:
        """Write the second copy of the state at `offset`, and return its path. Raises StorageError."""
        path = path_of(self._directory, offset, HEAD_SNAPSHOT)
        data = _encode_complete(states)
        if read_whole(self._storage, path) != data:  # the file may be the only synced copy
            write_whole(self._storage, path, data)
        return path

    def remove_heads_before(self, offset: int) -> None:
        """Remove the second copies of earlier local starts."""
        self._remove((found for found in self.offsets(HEAD_SNAPSHOT) if found < offset), HEAD_SNAPSHOT)

    def rewrite(self, offset: int, states: ProducerStates) -> LogSteps[None]:
        """Save and sync a snapshot before a swap; raises StorageError, FileNotFoundError.

        A power loss could otherwise restore the old snapshot, with transactions that no replay would end.
        """
        self.rewrites += 1
        path = self.save(offset, states)
        yield from in_thread(lambda: sync_file(self._storage, path))

    def stage_empty(self, offset: int) -> LogSteps[Callable[[], None]]:
        """As `rewrite` without producers. The returned call puts the snapshot in place, without a sync."""
        path = path_of(self._directory, offset, PRODUCER_SNAPSHOT)
        data = encode_snapshot(())
        yield from in_thread(partial(write_whole, self._storage, f"{path}.tmp", data, durable=True))
        return partial(self._storage.rename, f"{path}.tmp", path)

    def load(self, at_most: int) -> tuple[int | None, ProducerStates]:
        """The latest readable snapshot at or before an offset, with its offset.

        Corrupt snapshots are removed.
        """
        for offset, suffix in reversed(self._copies()):
            if offset > at_most:
                continue
            path = path_of(self._directory, offset, suffix)
            try:
                states = ProducerStates(decode_snapshot(read_whole(self._storage, path) or b""))
            except CorruptSnapshotError:
                self._storage.remove(path)
            else:
                return offset, states
        return None, ProducerStates()

    def remove_incomplete(self, marks: list[int]) -> None:
        """Remove the snapshots that an earlier release has marked as incomplete, and then the marks."""
        self.remove_after(min(marks) - 1)
        self._remove(marks, INCOMPLETE_SNAPSHOTS)

    def remove_after(self, offset: int) -> None:
        """Remove the snapshots after `offset`."""
        for found, suffix in self._copies():
            if found > offset:
                self._remove((found,), suffix)

    def prune(self, segment_bases: Iterable[int]) -> None:
        """Remove the snapshots that belong to no segment, except the latest of them.

        A few older snapshots of the active segment stay, so that a deep truncation replays no more offsets
        than it removes. So the distances between the kept snapshots shrink towards the log end.
        """
        bases = set(segment_bases)
        extras = [found for found in self.offsets() if found not in bases]
        kept = max(bases)
        for offset, following in list(pairwise(extras))[: 1 - _KEPT_EXTRA]:
            # Without this snapshot, a truncation just below `following` would replay from `kept`.
            replayed = following - kept
            removed = extras[-1] - following
            if offset > kept and replayed > removed:
                kept = offset
            else:
                self.remove(offset)

    def remove(self, offset: int) -> None:
        """Remove a snapshot, if it exists."""
        self._remove((offset,))

    def _remove(self, offsets: Iterable[int], suffix: str = PRODUCER_SNAPSHOT) -> None:
        for offset in offsets:
            self._storage.remove(path_of(self._directory, offset, suffix))
