"""A file that holds disk space for the node, in case another program takes all that is free.

When a write finds no space, the ballast shrinks by about the size of that write, and the write is repeated.
The other program therefore gains little. The more a write matters, the deeper it may cut into the ballast:
records cannot use up the part that the metadata log needs in order to delete a topic.
"""

import contextlib
import re
import threading
from enum import Enum
from typing import Final

from kraft.server.broker.disks.partition_metadata import PARTITION_METADATA
from logstore.disk.files import CLEANED, LOG
from logstore.disk.storage import BLOCK, Storage, StorageError
from metadata.image import INTERNAL_TOPICS

BALLAST: Final = "reserve.ballast"
GROWTH: Final = 4 << 20
"""Bytes that the file grows by at a time. A write without space waits for the lock meanwhile."""

_LOG_NAME: Final = re.compile(r"(.+)-[0-9]+")


class Write(Enum):
    """A kind of write. The value is the number of eighths of the ballast that such a write must leave."""

    COPY = 8
    """Compaction, a repair, or a move between directories. Each can be repeated later."""
    NEW_LOG = 5
    RECORDS = 4
    """Batches of a user's topic: transaction markers, and batches that were under way to a follower."""
    INTERNAL_RECORDS = 2
    """Committed offsets, and the states of groups and transactions."""
    BOOKKEEPING = 1
    """Checkpoints, indexes and producer snapshots."""
    METADATA_LOG = 0


def kind_of(name: str, size: int) -> Write:
    """The kind of a write of `size` bytes. `name` is the file's path within its data directory."""
    folder, _, file = name.partition("/")
    if folder.startswith("__cluster_metadata"):
        return Write.METADATA_LOG
    if CLEANED in file or folder.endswith("-future"):
        return Write.COPY
    log = _LOG_NAME.fullmatch(folder)
    is_records = file.endswith(LOG) and size > 0
    if log is None or not (is_records or not file or file == PARTITION_METADATA):
        return Write.BOOKKEEPING
    if log[1] in INTERNAL_TOPICS:
        return Write.INTERNAL_RECORDS
    return Write.RECORDS if is_records else Write.NEW_LOG


class Ballast:
    """The ballast of one data directory. Any thread may call. A disk error leaves the ballast as it is."""

    def __init__(self, storage: Storage, directory: str) -> None:
        self._storage = storage
        self._path = f"{directory}/{BALLAST}"
        self._lock = threading.Lock()
        self.size = self._size_on_disk()
        self.full_size = self.size
        """`size` is in bytes. `full_size` is the size before the writes that have cut into the ballast."""

    def _size_on_disk(self) -> int:
        try:
            with contextlib.closing(self._storage.open(self._path)) as file:
                return file.size()
        except FileNotFoundError, StorageError:
            return 0

    def give_way(self, kind: Write, size: int) -> bool:
        """Free space for a write of `size` bytes; False if this kind of write has had its share."""
        with self._lock:
            self.size = self._size_on_disk()  # an operator may have removed the file
            least = self.full_size * kind.value // 8
            # A write may begin and end inside a block, and the file system needs blocks of its own.
            wanted = self.size - size - 2 * BLOCK
            return self.size > least and self.size - least >= size and self._resize(max(least, wanted))

    def approach(self, wanted: int, usable: int) -> None:
        """Take one step towards `wanted` bytes. Of the volume's `usable` bytes, half are left to others."""
        with self._lock:
            self.size = self._size_on_disk()
            growth = min(wanted - self.size, GROWTH, usable // 2)
            if wanted < self.size:
                self._resize(wanted)
            elif growth >= BLOCK or (growth > 0 and growth == wanted - self.size):
                self._resize(self.size + growth)
            self.full_size = min(wanted, max(self.full_size, self.size))

    def _resize(self, size: int) -> bool:
        try:
            self._storage.allocate(self._path, size)
        except StorageError:
            return False
        self.size = size
        return True
