"""Locks, syncs, replaces and protects files. Functions raise OSError."""

import contextlib
import errno
import os
import stat
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from kraft.system.modes import under_rule

PRIVATE: Final = 0o600
PUBLIC: Final = 0o644
NOT_A_DIRECTORY: Final = (errno.ENOTDIR, errno.EINVAL) if sys.platform == "win32" else (errno.ENOTDIR,)
"""The errors for the listing of a file. Wine gives EINVAL."""
_NO_SUCH_PATH: Final = (errno.ENOENT, errno.ENOTDIR, errno.ENAMETOOLONG, errno.EINVAL)
"""Windows gives EINVAL for a name that no file can have."""

REFUSAL_PAUSES: Final = (0.001, 0.01, 0.03, *[0.1] * 10, *[0.5] * 8)
"""Seconds between the attempts to change a file that another program has open on Windows, five in all.

Virus scanners and indexers open each new file for a moment.
"""

if sys.platform == "win32":
    import msvcrt
    import re

    HOME_VARIABLE: Final = "USERPROFILE"
    _LOCK_POLL_SECONDS: Final = 0.05

    def lock(descriptor: int, *, wait: bool) -> None:
        """Lock a file until its descriptor closes. Without `wait`, a locked file raises BlockingIOError."""
        while True:
            try:
                msvcrt.locking(descriptor, msvcrt.LK_NBLCK, 1)
                return
            except PermissionError:
                if not wait:
                    raise BlockingIOError(errno.EAGAIN, "the file is locked") from None
            time.sleep(_LOCK_POLL_SECONDS)

    def _open_for_lock(folder: Path) -> int:
        return os.open(folder / ".lock", os.O_CREAT | os.O_RDWR)

    def sync_file(descriptor: int) -> None:
        """Bring a file to the drive."""
        os.fsync(descriptor)

    def sync_folder(folder: str | Path) -> None:
        """Do nothing: Windows opens no folder for a sync. NTFS journals changes of names in order."""

    def _despite_refusals(change: Callable[[], None]) -> None:
        for pause in REFUSAL_PAUSES:
            with contextlib.suppress(PermissionError):
                return change()
            time.sleep(pause)
        return change()

    def set_mode(descriptor: int, mode: int) -> None:
        """Make an open file PRIVATE by an access list. A PUBLIC file keeps the list of its folder."""
        from kraft.system.windows_access import make_private

        if mode == PRIVATE:
            make_private(descriptor)

    def has_mode(path: Path, mode: int) -> bool:
        """Windows has no modes, so any file counts as right."""
        del path, mode
        return True

    def take_owner(descriptor: int, earlier: os.stat_result) -> None:
        """Do nothing: access does not depend on the owner here."""

    def user_label() -> str:
        """This process's user, for a message."""
        return os.environ.get("USERNAME", "of this process")

    def path_in_url(path: str) -> str:
        """The file for the decoded path of a `file://` URL, such as `/C:/backup`."""
        return path[1:] if re.match(r"/[A-Za-z]:", path) else path

else:
    import fcntl

    HOME_VARIABLE: Final = "HOME"

    def lock(descriptor: int, *, wait: bool) -> None:
        """Lock a file until its descriptor closes. Without `wait`, a locked file raises BlockingIOError."""
        fcntl.flock(descriptor, fcntl.LOCK_EX if wait else fcntl.LOCK_EX | fcntl.LOCK_NB)

    def _open_for_lock(folder: Path) -> int:
        return os.open(folder, os.O_RDONLY | os.O_DIRECTORY)

    def sync_file(descriptor: int) -> None:
        """Bring a file to the drive. On macOS, `fsync` ends at the drive's cache."""
        if (full_sync := getattr(fcntl, "F_FULLFSYNC", None)) is not None:
            try:
                fcntl.fcntl(descriptor, full_sync)
                return
            except OSError as error:
                if error.errno not in (errno.ENOTSUP, errno.ENOTTY, errno.EINVAL):  # as on a network volume
                    raise
        os.fsync(descriptor)

    def sync_folder(folder: str | Path) -> None:
        """Make the entries of a folder durable."""
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
        try:
            sync_file(descriptor)
        finally:
            os.close(descriptor)

    def _despite_refusals(change: Callable[[], None]) -> None:
        change()

    def set_mode(descriptor: int, mode: int) -> None:
        """Make an open file PRIVATE or PUBLIC, within the rule of `kraft.system.modes`."""
        os.fchmod(descriptor, under_rule(mode))

    def has_mode(path: Path, mode: int) -> bool:
        """Whether a file has exactly these permissions, or those that `set_mode` makes of them."""
        return path.stat().st_mode & 0o777 in (mode, under_rule(mode))

    def take_owner(descriptor: int, earlier: os.stat_result) -> None:
        """Give an open file the owner of an earlier file."""
        os.fchown(descriptor, earlier.st_uid, earlier.st_gid)

    def user_label() -> str:
        """This process's user, for a message."""
        return str(os.geteuid())

    def path_in_url(path: str) -> str:
        """The file for the decoded path of a `file://` URL."""
        return path


@contextlib.contextmanager
def locked_folder(folder: Path) -> Iterator[None]:
    """Let other processes wait for the folder until the block ends."""
    descriptor = _open_for_lock(folder)
    try:
        lock(descriptor, wait=True)
        yield
    finally:
        os.close(descriptor)


def replace(draft: str | Path, path: str | Path) -> None:
    """Rename a closed file atomically. On Windows, waits for the readers of either file."""
    _despite_refusals(lambda: os.replace(draft, path))


def remove(path: str | Path) -> None:
    """Remove a closed file. On Windows, waits for the file's readers."""
    _despite_refusals(lambda: os.unlink(path))


def exists(path: str | Path) -> bool:
    """Whether there is such a file or folder. Unlike `os.path.exists`, takes no failure for a no."""
    return _status(path) is not None


def is_folder(path: str | Path) -> bool:
    """Like `exists`, for a folder."""
    return (status := _status(path)) is not None and stat.S_ISDIR(status.st_mode)


def _status(path: str | Path) -> os.stat_result | None:
    try:
        return os.stat(path)
    except ValueError:  # no file has such a name
        return None
    except OSError as error:
        if error.errno in _NO_SUCH_PATH:
            return None
        raise


def drop_cached(descriptor: int) -> None:
    """Have the next read of a synced file come from its volume. Only Linux can."""
    if (advise := getattr(os, "posix_fadvise", None)) is not None and sys.platform == "linux":
        advise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)


@contextlib.contextmanager
def file_in_memory(content: bytes) -> Iterator[str | None]:
    """The path of a file that never reaches a disk. None on a system without such files."""
    if sys.platform == "linux" and hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):
        with open(os.memfd_create("key"), "wb", buffering=0) as file:
            file.write(content)
            yield f"/proc/self/fd/{file.fileno()}"
    else:
        yield None


def skip_syncs() -> None:
    """Make all syncs of this process do nothing. Must precede the import of the log."""
    vars(os).update(dict.fromkeys(("fsync", "fdatasync"), lambda _: None))
    if sys.platform != "win32":
        vars(fcntl).pop("F_FULLFSYNC", None)
