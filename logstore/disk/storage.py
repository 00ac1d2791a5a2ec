"""The port to a disk: the file operations that a log needs.

`LocalStorage` uses the real disk, and `logstore.disk.memory` simulates crashes. All calls are synchronous; a
shell runs `File.sync` in a thread.
"""

import contextlib
import os
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final, Protocol

from kafkawire.aliases import Buffer
from logstore.disk.dirty_pages import DirtyPages, measure_dirty_pages
from logstore.disk.errors import NO_SPACE, NO_SUCH_PATH, storage_error
from logstore.disk.errors import CrossDeviceError as CrossDeviceError  # noqa: PLC0414 - offered with the port
from logstore.disk.errors import StorageError as StorageError  # noqa: PLC0414 - offered with the port
from logstore.disk.errors import StorageFullError as StorageFullError  # noqa: PLC0414 - offered with the port
from logstore.disk.page_cache import PageCache, system_cache
from logstore.system.files import (
    BINARY,
    changed_ns,
    descriptor_limit,
    pread,
    preallocate,
    pwrite,
    sync_all,
    sync_data,
    sync_names,
    volume_space,
)
from logstore.system.write_back import PIECE, begin_write_back, check_written, write_back

_NEW_FILE: Final = 0o666
"""The umask decides who may use a file."""
BLOCK: Final = 4096
"""Bytes that most file systems allocate at a time."""

Stamp = tuple[int, int, int]
"""The inode, the size and the time of the last change of a file or directory. No copy has the same stamp."""

MakeRoom = Callable[[str, int], bool]
"""Frees space for that many bytes of the file at a path, and returns whether it did. Any thread may call.

A node gives its storage such a function. An operation that finds no space calls the function, and is repeated
for as long as space is freed.
"""


class Syncable(Protocol):
    """A file, or a directory's entries, whose changes a shell makes durable in a thread."""

    def sync(self) -> None:
        """Return when every earlier change survives a power loss.

        A failure is final: a retry proves nothing (Rebello et al., ATC'20).
        """


class File(Syncable, Protocol):
    """An open file. Positions and sizes are bytes."""

    @property
    def path(self) -> str: ...

    def write_at(self, position: int, data: Buffer) -> None:
        """Write all of `data` at `position`; raises StorageError, StorageFullError."""

    def read_at(self, position: int, size: int) -> bytes:
        """Up to `size` bytes from `position`; fewer at the end of the file."""

    def size(self) -> int: ...

    def truncate(self, size: int) -> None: ...

    def fileno(self) -> int:
        """The descriptor for sendfile, or -1 where there is none."""

    def close(self) -> None: ...


class Storage(Protocol):
    """A tree of directories and files, addressed by `/`-joined paths."""

    cache: PageCache
    reserves_device_names: bool
    """Whether names such as `con` and `nul.events` stand for devices, as on Windows."""

    def open(self, path: str, *, create: bool = False) -> File:
        """Open for reading and writing; FileNotFoundError if the file is missing and `create` is false."""

    def exists(self, path: str) -> bool:
        """Raises StorageError if the disk cannot tell."""

    def stamp(self, path: str) -> Stamp | None:
        """None if the path is missing or unreadable. Writes change a stamp; bit rot does not."""

    def modified_ms(self, path: str) -> int | None:
        """The wall-clock time of a file's last write; None if it is unknown."""

    def list(self, directory: str) -> Sequence[str]:
        """Names in `directory`, sorted; empty if the directory is missing."""

    def make_directory(self, directory: str) -> bool:
        """Create a directory and its parents; return whether it was missing."""

    def remove(self, path: str) -> None:
        """Remove a file, if it exists."""

    def remove_directory(self, directory: str) -> None:
        """Remove a directory with its contents."""

    def rename(self, old: str, new: str) -> None:
        """Atomically replace `new` by `old` (a file or a directory)."""

    def read_text(self, path: str) -> str | None:
        """The text of a small file, or None if it is missing. Bytes that are not UTF-8 are replaced."""

    def write_text_atomically(self, path: str, text: str, *, durable: bool = True) -> None:
        """Write a temporary file, sync, rename, sync the directory: readers see the old or the new text.

        Without `durable` nothing is synced, so a power loss may corrupt the file. A killed process still
        leaves the old or the new text.
        """

    def sync_directory(self, directory: str) -> None:
        """Make a directory's entries durable. A missing directory is ignored."""

    def sync_volume(self, directory: str) -> Callable[[File], bool] | None:
        """Sync all files and names of the directory's volume at once; None if the volume cannot.

        The result tells whether the sync has covered a file, and raises StorageError for a failed write.
        """

    def write_back(self, file: File, position: int, size: int, *, wait: bool) -> None:
        """Send a range of a file from the page cache to the disk. Only a sync makes the range durable.

        A StorageError is as final as a failed sync, and no sync reports that error again.
        """

    def dirty_pages(self) -> Sequence[DirtyPages]:
        """The dirty pages under each limit that applies to this process. Empty if that is not known."""

    def space(self, directory: str) -> tuple[int, int]:
        """Total and usable bytes of the directory's volume; -1 where that is not known."""

    def allocate(self, path: str, size: int) -> None:
        """Create or resize a file so that it occupies `size` bytes of the disk. Never uses `MakeRoom`."""

    def new_lock(self) -> contextlib.AbstractContextManager[object]:
        """A lock among the threads that use this storage. It does nothing if there is only one thread."""


def _failed_sync(error: OSError, path: str) -> StorageError:
    """A sync that finds no space has lost data like any failed sync, so freeing space does not mend it."""
    return StorageError(path, error.strerror or str(error))


def descriptors_are_scarce(newest: int) -> bool:
    """Whether half of the process's descriptors are in use. The system gives out the lowest free number."""
    return 0 < descriptor_limit() <= 2 * newest


def logs_have_their_share(newest: int) -> bool:
    """Whether five eighths of the descriptors are in use. Clients are admitted up to six eighths."""
    return 0 < 5 * descriptor_limit() <= 8 * newest


class LocalFile:
    """A file of the operating system; see `File`."""

    def __init__(self, storage: LocalStorage, path: str, descriptor: int) -> None:
        self._storage = storage
        self._path = path
        self._descriptor = descriptor
        self._written_back = 0

    @property
    def path(self) -> str:
        return self._path

    def write_at(self, position: int, data: Buffer) -> None:
        try:
            written = pwrite(self._descriptor, data, position)
            if written != len(data):
                _write_all(self._descriptor, position + written, memoryview(data)[written:])
        except OSError as error:
            write = partial(_write_all, self._descriptor, position, data)
            self._storage.repeat(write, error, self._path, len(data))

    def read_at(self, position: int, size: int) -> bytes:
        try:
            return pread(self._descriptor, size, position)
        except OSError as error:
            raise storage_error(error, self._path) from error

    def size(self) -> int:
        return os.fstat(self._descriptor).st_size

    def has_other_names(self) -> bool:
        """Whether a hard link elsewhere would show each write to this file."""
        return os.fstat(self._descriptor).st_nlink > 1

    def truncate(self, size: int) -> None:
        try:
            if size or self.size():  # ext4 would write a new file that was emptied to the disk at its close
                os.ftruncate(self._descriptor, size)
        except OSError as error:
            raise storage_error(error, self._path) from error

    def write_back(self) -> Iterator[None]:
        """Write most newly appended bytes to the disk, a piece per step, to shorten the next `sync`.

        Only `sync` makes them durable. A StorageError is as final as a failed sync.
        """
        try:
            size = self.size()
            position = min(self._written_back, size)
            while size - position > PIECE:
                write_back(self._descriptor, position)
                position += PIECE
                yield
        except OSError as error:
            raise _failed_sync(error, self._path) from error
        self._written_back = position

    def sync(self) -> None:
        try:
            sync_data(self._descriptor)
        except OSError as error:
            raise _failed_sync(error, self._path) from error

    def fileno(self) -> int:
        return self._descriptor

    def close(self) -> None:
        # Forget the descriptor first: another thread may reuse its number during the close.
        descriptor = self._descriptor
        self._descriptor = -1
        if descriptor >= 0:
            self._storage.cache.forget(self)
            self._storage.close_descriptor(descriptor)


def write_paced(file: File, position: int, data: Buffer) -> None:
    """Write the next part of a large file at the disk's pace, in a thread. Raises StorageError.

    The file's dirty pages would otherwise bring the kernel's throttle on all writers.
    """
    file.write_at(position, data)
    if isinstance(file, LocalFile):
        for _ in file.write_back():
            pass


class LocalStorage:
    """The disk of this machine, for one thread; see `Storage`."""

    cache: PageCache = system_cache()
    reserves_device_names = False
    _make_room: MakeRoom | None = None

    def __init__(self, make_room: MakeRoom | None = None) -> None:
        self._make_room = make_room

    def repeat[T](self, operation: Callable[[], T], error: OSError, path: str, size: int = 0) -> T:
        """Repeat an operation that failed with `error`, while `MakeRoom` frees space. Raises StorageError.

        Each attempt asks for twice as much, since another program may take the space first.
        """
        if error.errno in NO_SPACE and self.free_pending():
            try:
                return operation()
            except OSError as again:
                error = again
        while error.errno in NO_SPACE and self._make_room is not None and self._make_room(path, size):
            try:
                return operation()
            except OSError as again:
                error = again
                size = 2 * size
        raise storage_error(error, path) from error

    def close_descriptor(self, descriptor: int) -> None:
        """Close a file. A subclass may leave the last close of a removed file for later."""
        os.close(descriptor)

    def free_pending(self) -> bool:
        """Finish the closes that were left for later. Returns whether that may have freed space."""
        return False

    def open(self, path: str, *, create: bool = False) -> LocalFile:
        flags = os.O_RDWR | BINARY | (os.O_CREAT if create else 0)
        try:
            return LocalFile(self, path, os.open(path, flags, _NEW_FILE))
        except FileNotFoundError:
            raise
        except OSError as error:
            return LocalFile(self, path, self.repeat(partial(os.open, path, flags, _NEW_FILE), error, path))

    def exists(self, path: str) -> bool:
        try:
            os.stat(path)
        except OSError as error:
            if error.errno in NO_SUCH_PATH:
                return False
            raise storage_error(error, path) from error
        return True

    def stamp(self, path: str) -> Stamp | None:
        try:
            status = os.stat(path)
        except OSError:
            return None
        return status.st_ino, status.st_size, changed_ns(status)

    def modified_ms(self, path: str) -> int | None:
        try:
            return os.stat(path).st_mtime_ns // 1_000_000
        except OSError:
            return None

    def list(self, directory: str) -> Sequence[str]:
        try:
            return sorted(os.listdir(directory))
        except FileNotFoundError:
            return ()
        except OSError as error:
            raise storage_error(error, directory) from error

    def make_directory(self, directory: str) -> bool:
        try:
            try:
                os.mkdir(directory)
            except FileNotFoundError:
                os.makedirs(directory, exist_ok=True)
        except FileExistsError as error:
            if not os.path.isdir(directory):
                raise storage_error(error, directory) from error
            return False
        except OSError as error:
            self.repeat(partial(os.makedirs, directory, exist_ok=True), error, directory, BLOCK)
        return True

    def remove(self, path: str) -> None:
        try:
            os.remove(path)
        except FileNotFoundError:
            return
        except OSError as error:
            raise storage_error(error, path) from error

    def remove_directory(self, directory: str) -> None:
        for name in self.list(directory):
            path = os.path.join(directory, name)
            if os.path.isdir(path) and not os.path.islink(path):
                self.remove_directory(path)
            else:
                self.remove(path)
        try:
            with contextlib.suppress(FileNotFoundError):
                os.rmdir(directory)
        except OSError as error:
            raise storage_error(error, directory) from error

    def rename(self, old: str, new: str) -> None:
        try:
            os.replace(old, new)
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise storage_error(error, old) from error
            self.repeat(partial(os.replace, old, new), error, new)

    def read_text(self, path: str) -> str | None:
        try:
            with open(path, encoding="utf-8", errors="replace") as file:
                return file.read()
        except FileNotFoundError:
            return None
        except OSError as error:
            raise storage_error(error, path) from error

    def write_text_atomically(self, path: str, text: str, *, durable: bool = True) -> None:
        try:
            _replace_text(path, text, durable)
        except OSError as error:
            self.repeat(partial(_replace_text, path, text, durable), error, path, len(text))
        if durable:
            self.sync_directory(os.path.dirname(path) or ".")

    def sync_directory(self, directory: str) -> None:
        try:
            sync_names(directory)
        except FileNotFoundError:
            return
        except OSError as error:
            raise _failed_sync(error, directory) from error

    def sync_volume(self, directory: str) -> Callable[[File], bool] | None:
        from logstore.system.volume_sync import sync_file_system

        device = sync_file_system(directory)
        return None if device is None else partial(_is_written_to, device)

    def write_back(self, file: File, position: int, size: int, *, wait: bool) -> None:
        try:
            (write_back if wait else begin_write_back)(file.fileno(), position, size)
        except OSError as error:
            raise _failed_sync(error, file.path) from error

    def dirty_pages(self) -> Sequence[DirtyPages]:
        return measure_dirty_pages()

    def space(self, directory: str) -> tuple[int, int]:
        try:
            total, usable = volume_space(directory)
        except OSError:
            return -1, -1
        return (total, usable) if total else (-1, -1)  # a tmpfs without a limit has no total

    def allocate(self, path: str, size: int) -> None:
        try:
            descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | BINARY, _NEW_FILE)
            try:
                _resize(descriptor, size)
            finally:
                os.close(descriptor)
        except OSError as error:
            raise storage_error(error, path) from error

    def new_lock(self) -> contextlib.AbstractContextManager[object]:
        return contextlib.nullcontext()


def _is_written_to(device: int, file: File) -> bool:
    try:
        return os.fstat(file.fileno()).st_dev == device and check_written(file.fileno())
    except OSError as error:
        raise _failed_sync(error, file.path) from error


def _write_all(descriptor: int, position: int, data: Buffer) -> None:
    view = memoryview(data)
    written = 0
    while written < len(view):
        written += pwrite(descriptor, view[written:], position + written)


def _replace_text(path: str, text: str, durable: bool) -> None:
    # Use few system calls: each new log has such a file, and there may be thousands.
    temporary = f"{path}.tmp"
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | BINARY, _NEW_FILE)
    try:
        data = memoryview(text.encode())
        while data:
            data = data[os.write(descriptor, data) :]
        if durable:
            sync_all(descriptor)
    finally:
        os.close(descriptor)
    os.replace(temporary, path)


def _resize(descriptor: int, size: int) -> None:
    """Resize a file without leaving a hole. After an OSError the file has its earlier size."""
    before = os.fstat(descriptor).st_size
    if size <= before:
        os.ftruncate(descriptor, size)
        return
    try:
        if not preallocate(descriptor, before, size - before):
            _write_all(descriptor, before, bytes(size - before))
    except OSError:
        os.ftruncate(descriptor, before)
        raise


class DirectoryNames:
    """A `Syncable` for a directory's entries: files that were created, renamed or removed."""

    def __init__(self, storage: Storage, directory: str) -> None:
        self._storage = storage
        self._directory = directory

    def sync(self) -> None:
        """See `Syncable`; raises StorageError."""
        self._storage.sync_directory(self._directory)
