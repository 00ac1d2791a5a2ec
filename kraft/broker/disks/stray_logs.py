"""Keeps the logs of unknown topics until an operator removes them or their topic returns.

Metadata may be wrong, for example after controllers were restored from an old copy. A stray log is therefore
never deleted. The log is renamed `topic-partition.<topic id>-stray`, with a number if that name is taken. Its
checkpoints move into its directory. When the metadata have the topic id again, log and checkpoints are
restored.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple
from uuid import UUID

from kafkawire.aliases import PartitionName
from kraft.broker.disks.partition_metadata import PARTITION_METADATA, read_topic_id
from logstore.checkpoints import read_offsets, write_offsets
from logstore.disk.storage import CrossDeviceError, Storage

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
        self._known: dict[tuple[UUID, int], str] = {}

    def __len__(self) -> int:
        return len(self._known)

    def found(self, directory: str) -> None:
        """Register the directory of a stray log."""
        parts = _NAME.fullmatch(directory.rpartition("/")[2])
        topic_id = None if parts is None else read_topic_id(self._storage, directory)
        if parts is not None and topic_id is not None:
            self._known[topic_id, int(parts[1])] = directory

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
                write_offsets(self._storage, directory, name, {key: offsets[key]}, durable=False)
        stray, number = f"{stem}{STRAY}", 0
        # A directory without `partition.metadata` is left from an interrupted move, which continues now.
        while self._storage.exists(f"{stray}/{PARTITION_METADATA}"):
            number += 1
            stray = f"{stem}.{number}{STRAY}"
        move_directory(self._storage, directory, stray)
        self.found(stray)
        return stray

    def restore(self, topic_id: UUID, key: PartitionName, names: Sequence[str]) -> RestoredLog | None:
        """Restore the stray log of a partition, or return None. `names` are the checkpoint files."""
        stray = self._known.pop((topic_id, key[1]), None)
        if stray is None:
            return None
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

    Overlayfs cannot rename a directory of a container's image, so the files are then moved one by one.
    `partition.metadata` moves last, so that an interrupted move is repeated.
    """
    try:
        storage.rename(old, new)
    except CrossDeviceError:
        storage.make_directory(new)
        for name in sorted(storage.list(old), key=lambda name: (name == PARTITION_METADATA, name)):
            storage.rename(f"{old}/{name}", f"{new}/{name}")
        storage.remove_directory(old)
