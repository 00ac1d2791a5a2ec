"""Tells the failure of a disk from errors that a healthy disk gives too."""

import errno
from typing import Final

from logstore.disk.storage import StorageError, StorageFullError

_PROCESS_LIMITS: Final = (errno.EMFILE, errno.ENFILE, errno.ENOMEM)


def is_disk_failure(error: BaseException | None) -> bool:
    """Whether an error shows that a disk has failed. A lack of space, descriptors or memory does not."""
    if isinstance(error, OSError):
        return error.errno not in (*_PROCESS_LIMITS, errno.ENOSPC, errno.EDQUOT)
    if not isinstance(error, StorageError) or isinstance(error, StorageFullError):
        return False
    return not (isinstance(error.__cause__, OSError) and error.__cause__.errno in _PROCESS_LIMITS)
