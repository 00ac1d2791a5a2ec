"""A disk whose files can be shortened from outside, and of which images can be taken."""

import contextlib
from copy import deepcopy
from typing import Any, NamedTuple

from chaos.simulation.disk import PowerLossStorage
from chaos.simulation.unsynced_names import UnsyncedNames
from chaos.simulation.virtual_time import Randomness
from kafkawire.batches.header import headers
from kafkawire.errors import KafkaError
from logstore.disk.files import LOG

Appended = dict[str, dict[int, bytes]]
"""Batches by directory and base offset."""


class DiskImage(NamedTuple):
    """A virtual machine's snapshot. Files keep their inodes, and unsynced changes stay unsynced."""

    files: dict[str, Any]
    directories: dict[str, set[str]]
    names: UnsyncedNames
    appended: Appended
    damaged: list[str]


class DamageableStorage(PowerLossStorage):
    """`appended` has the batches as they were written, so that no check has to read a damaged file."""

    def __init__(self, rng: Randomness) -> None:
        super().__init__(rng)
        self.appended: Appended = {}
        self.damaged: list[str] = []
        """The paths of the files that were removed, shortened or flipped."""

    def replace(self) -> None:
        super().replace()
        self.damaged.clear()

    def write(self, path: str, inode: Any, position: int, data: bytes) -> None:
        # Recovery writes unsynced bytes again, and so also their damage.
        repeats_damage = path in self.damaged and inode.content[position : position + len(data)] == data
        super().write(path, inode, position, data)
        if repeats_damage or not path.endswith(LOG):
            return
        directory = path.rpartition("/")[0]
        with contextlib.suppress(KafkaError):  # a controller's journal has another format
            for start, header in headers(data):
                self.forget_appended(directory, header.base_offset)
                self.appended[directory][header.base_offset] = data[start : start + header.size]

    def forget_appended(self, directory: str, offset: int) -> None:
        """Forget a log's batches from `offset` on. A compacted copy may later leave a gap there."""
        batches = self.appended.setdefault(directory, {})
        while batches and next(reversed(batches)) >= offset:
            batches.popitem()

    def paths(self) -> list[str]:
        """The paths of all files."""
        return sorted(self._files)

    def content(self, path: str) -> bytes:
        """The bytes of a file."""
        return bytes(self._files[path].content)

    def rot(self, path: str, bit: int) -> None:
        """Flip a bit on the medium. No crash undoes the flip."""
        self._files[path].sync()
        self.flip_bit(path, bit)

    def shorten(self, path: str, size: int) -> None:
        """Shorten a file for good."""
        inode = self._files[path]
        inode.truncate(size)
        inode.sync()
        self._count_used()

    def overwrite(self, path: str, content: bytes) -> None:
        """Give a file other content for good."""
        inode = self._files[path]
        inode.sync()
        inode.content[:] = content
        self._count_used()

    def image(self) -> DiskImage:
        """Take a snapshot."""
        return deepcopy(DiskImage(self._files, self._directories, self._names, self.appended, self.damaged))

    def revert(self, image: DiskImage) -> None:
        """Return to a snapshot. No process may be running."""
        self.kill()
        self._files, self._directories, self._names, self.appended, self.damaged = deepcopy(image)
        self._inodes = max([self._inodes, *(file.number for file in self._files.values())])
        self._count_used()
