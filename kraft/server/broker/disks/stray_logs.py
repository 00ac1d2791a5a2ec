"""Keeps the logs that the metadata do not assign to this broker, until an operator removes them.

Metadata may be wrong, for example after controllers were restored from an old copy. A stray log is therefore
kept for weeks (`stray_expiry`). The log is renamed `topic-partition.<topic id>-stray`, with a number if that
name is taken. Its checkpoints move into its directory.

A stray log returns, with its checkpoints, only to a replica whose copy the metadata count on. Once the
replica goes on with another log, the stray log is renamed `….old-stray`, and never returns.
"""

import contextlib
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple
from uuid import UUID

from kafkawire.aliases import PartitionName
from kraft.server.broker.disks.partition_metadata import (
    PARTITION_METADATA,
    has_topic_id,
    keep_only_partition_metadata,
    read_topic_ids,
)
from logstore.checkpoints import read_offsets, write_offsets
from logstore.disk.storage import CrossDeviceError, Storage, StorageFullError

STRAY: Final = "-stray"
_NAME: Final = re.compile(r".*-([0-9]+)(?:\.([0-9a-f]{32}|unknown)(?:\.[0-9]+)?)?" + STRAY)


class RestoredLog(NamedTuple):
    """A restored log: its log directory, and its checkpoints by file name."""

    parent: str
    checkpoints: Mapping[str, int]


class StrayLogs:
    """Sets stray logs aside and restores them. All methods raise StorageError."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self._known: dict[tuple[UUID, int], list[str]] = {}

    def __len__(self) -> int:
        return len(self._known)

    def __contains__(self, key: tuple[UUID, int]) -> bool:
        return bool(self._known.get(key))

    def drop(self, path: str) -> None:
        """Forget the stray logs of a log directory that has gone offline."""
        elsewhere = (
            (key, [stray for stray in strays if stray.rpartition("/")[0] != path])
            for key, strays in self._known.items()
        )
        self._known = {key: strays for key, strays in elsewhere if strays}

    def found(self, directory: str) -> None:
        """Register the directory of a stray log."""
        parts = _NAME.fullmatch(directory.rpartition("/")[2])
        if parts is not None:
            for topic_id in read_topic_ids(self._storage, directory).readable[:1]:
                self._known.setdefault((topic_id, int(parts[1])), []).append(directory)

    def within(self, path: str) -> Iterator[tuple[UUID, int]]:
        """Topic id and partition of each stray log in a log directory that may return."""
        last = ((key, strays[-1]) for key, strays in self._known.items() if strays)
        return (key for key, stray in last if stray.rpartition("/")[0] == path)

    def set_aside(
        self,
        directory: str,
        stem: str,
        key: PartitionName,
        checkpoints: Mapping[str, Mapping[PartitionName, int]],
    ) -> str:
        """Rename `directory` to `stem` plus an unused suffix; returns the new name.

        `checkpoints` has the log directory's checkpoints by file name. The copies are not synced: there may
        be thousands. If they are lost, a restored log is verified in full.
        """
        for name, offsets in checkpoints.items():
            if key in offsets:
                with contextlib.suppress(StorageFullError):
                    write_offsets(self._storage, directory, name, {key: offsets[key]}, durable=False)
        stray = self._move(directory, stem, STRAY)
        self.found(stray)
        return stray

    def _move(self, directory: str, stem: str, suffix: str) -> str:
        stray = f"{stem}{suffix}"
        number = 0
        # A directory without a topic id is left from an interrupted move, which continues now.
        while has_topic_id(self._storage, stray):
            number += 1
            stray = f"{stem}.{number}{suffix}"
        move_directory(self._storage, directory, stray)
        return stray

    def outdate(self, topic_id: UUID, index: int) -> list[str]:
        """Make sure that no stray log of a partition ever returns; returns the new names."""
        strays = self._known.pop((topic_id, index), ())
        return [self.set_aside_for_good(stray, stray.removesuffix(STRAY)) for stray in strays]

    def set_aside_for_good(self, directory: str, stem: str) -> str:
        """Rename a log to a stray log that never returns; returns the new name."""
        return self._move(directory, stem, f".old{STRAY}")

    def forget(self, directory: str) -> None:
        """Forget a stray log that is being removed."""
        for key in [key for key, strays in self._known.items() if directory in strays]:
            self._known[key].remove(directory)
            if not self._known[key]:
                del self._known[key]

    def restore(self, topic_id: UUID, key: PartitionName, names: Sequence[str]) -> RestoredLog | None:
        """Restore the stray log of a partition, or return None. `names` are the checkpoint files."""
        strays = self._known.get((topic_id, key[1]))
        if not strays:
            return None
        stray = strays.pop()
        checkpoints = {
            name: offsets[key]
            for name in names
            if key in (offsets := read_offsets(self._storage, stray, name) or {})
        }
        parent = stray.rpartition("/")[0]
        directory = f"{parent}/{key[0]}-{key[1]}"
        move_directory(self._storage, stray, directory)
        for name in names:
            self._storage.remove(f"{directory}/{name}")
        return RestoredLog(parent, checkpoints)


def move_directory(storage: Storage, old: str, new: str) -> None:
    """Rename the directory of a log.

    Overlayfs cannot rename a directory of a container's image, so the files are then moved one by one. The
    topic id moves last, in a single file, so that an interrupted move is repeated.
    """
    try:
        storage.rename(old, new)
    except CrossDeviceError:
        storage.make_directory(new)
        keep_only_partition_metadata(storage, old)
        for name in sorted(storage.list(old), key=lambda name: (name == PARTITION_METADATA, name)):
            storage.rename(f"{old}/{name}", f"{new}/{name}")
        storage.remove_directory(old)
