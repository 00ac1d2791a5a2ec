"""Temporary folders that a later process removes if their owner was killed.

The owner holds a lock on a file in its folder, which the system releases however the process ends. The file
gets its size only under that lock, so a folder that is just being created is never taken for abandoned.
"""

import os
import shutil
import tempfile
import weakref
from contextlib import suppress
from pathlib import Path
from typing import Final

from kraft.system.files import lock

_PREFIX: Final = "kraft-scratch-"
_LOCK: Final = "owner.lock"
_CLAIMED_SIZE: Final = 1


class ScratchFolder:
    """A private folder that lasts until `close`, or until the object is collected. Raises OSError."""

    def __init__(self) -> None:
        self.path = Path(tempfile.mkdtemp(prefix=_PREFIX))
        descriptor = os.open(self.path / _LOCK, os.O_CREAT | os.O_RDWR, 0o600)
        self._remove = weakref.finalize(self, _release, self.path, descriptor)
        with suppress(OSError):  # on a file system without locks, only the owner removes the folder
            lock(descriptor, wait=False)
            os.ftruncate(descriptor, _CLAIMED_SIZE)

    def close(self) -> None:
        """Remove the folder with its files."""
        self._remove()


def _release(folder: Path, descriptor: int) -> None:
    os.close(descriptor)
    shutil.rmtree(folder, ignore_errors=True)


def remove_abandoned_folders() -> None:
    """Remove the scratch folders whose owners have ended."""
    with suppress(OSError):  # a writer without upserts needs no temporary directory
        for folder in filter(_is_abandoned, Path(tempfile.gettempdir()).glob(f"{_PREFIX}*")):
            shutil.rmtree(folder, ignore_errors=True)


def _is_abandoned(folder: Path) -> bool:
    with suppress(OSError):  # the folder is in use, is another user's, or has just been removed
        if (folder / _LOCK).lstat().st_size == _CLAIMED_SIZE:
            with (folder / _LOCK).open("r+b") as file:
                lock(file.fileno(), wait=False)
            return True
    return False
