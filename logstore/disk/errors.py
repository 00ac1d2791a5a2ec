"""The errors of the ports to a disk and to its cache. `logstore.disk.storage` offers them too."""

import errno
from typing import Final

NO_SPACE: Final = (errno.ENOSPC, errno.EDQUOT)
NO_SUCH_PATH: Final = (errno.ENOENT, errno.ENOTDIR, errno.ENAMETOOLONG, errno.EINVAL)
"""Windows gives EINVAL for a name that no file can have."""


class StorageError(Exception):
    """A disk operation failed. `path` names the file, and `reason` is the system's message."""

    def __init__(self, path: str, reason: str) -> None:
        super().__init__(f"{path}: {reason}")
        self.path = path
        self.reason = reason


class StorageFullError(StorageError):
    """No space is left. Nothing of the write may be relied on. A sync never raises this error."""


class CrossDeviceError(StorageError):
    """A directory cannot be renamed in place, because it is in a lower layer of an overlayfs."""


def storage_error(error: OSError, path: str) -> StorageError:
    """The port's error for an error of the system."""
    reason = error.strerror or str(error)
    if error.errno in NO_SPACE:
        return StorageFullError(path, reason)
    if error.errno == errno.EXDEV:
        return CrossDeviceError(path, reason)
    return StorageError(path, reason)
