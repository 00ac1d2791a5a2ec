"""Gives a node the files that it knows from Linux, on a disk with Windows' rules.

The log renames and removes files while fetches and syncs still use them. Windows refuses both for an open
file, and for a folder with an open file. `WindowsStorage` therefore owns all handles, and its files only
borrow them:

- A rename closes the handles first. The next use of a file opens the file under its new name.
- The removal of an open file is a rename to `<number>.removed.deleted`, which no listing shows. The file goes
  with its last user. After a kill, the next listing of the folder removes the file.
- An operation that another program's handle makes fail, such as a virus scanner's, is repeated for a while.

One lock covers each operation, except for the wait of a sync. The class makes no system call of its own, so
the simulation runs the same code on its own disk (`chaos/windows`).
"""

import contextlib
import errno
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from kafkawire.aliases import Buffer
from kraft.system.files import REFUSAL_PAUSES
from logstore.disk.dirty_pages import DirtyPages
from logstore.disk.files import DELETED
from logstore.disk.storage import BLOCK, File, MakeRoom, Stamp, Storage, StorageError, StorageFullError

REMOVED: Final = f".removed{DELETED}"
"""The suffix of a removed file that is still in use. A node on Linux removes such a file from a log too."""
MOST_HANDLES = 2000
"""The C runtime has 8,192 descriptors. Beyond this limit, the oldest handle is closed."""

_REFUSALS: Final = (errno.EACCES, errno.ENOTEMPTY)
"""A folder stays "not empty" until the scanner has closed the folder's removed files."""
_COPIED_AT_ONCE: Final = 1 << 20


class _SharedFile:
    """One file on the disk that is in use, with its present path."""

    __slots__ = ("path", "syncs", "users")

    def __init__(self, path: str) -> None:
        self.path = path
        self.users = 0
        self.syncs = 0
        """The running syncs. Each sync has a handle of its own, so that appends need not wait."""


class WindowsFile:
    """See `File`. As on Linux, `path` stays the path under which the file was opened."""

    def __init__(self, storage: WindowsStorage, shared: _SharedFile) -> None:
        self._storage = storage
        self._shared: _SharedFile | None = shared
        self.path = shared.path

    def _open(self) -> _SharedFile:
        if (shared := self._shared) is None:
            raise StorageError(self.path, "the file is closed")
        return shared

    def write_at(self, position: int, data: Buffer) -> None:
        self._storage.use(self._open(), lambda handle: handle.write_at(position, data), len(data))

    def read_at(self, position: int, size: int) -> bytes:
        return self._storage.use(self._open(), lambda handle: handle.read_at(position, size))

    def size(self) -> int:
        return self._storage.use(self._open(), lambda handle: handle.size())

    def truncate(self, size: int) -> None:
        self._storage.use(self._open(), lambda handle: handle.truncate(size))

    def sync(self) -> None:
        self._storage.sync(self._open())

    def fileno(self) -> int:
        """No descriptor is offered, because a rename may close the descriptor at any time."""
        return -1

    def close(self) -> None:
        shared = self._shared
        self._shared = None
        if shared is not None:
            self._storage.release(shared)


class WindowsStorage:
    """See `Storage`. `native` gives a path's form for `disk`, and `pause` waits after a refusal."""

    reserves_device_names = True

    def __init__(
        self,
        disk: Storage,
        native: Callable[[str], str] = str,
        pause: Callable[[float], None] = time.sleep,
        make_room: MakeRoom | None = None,
    ) -> None:
        self.cache = disk.cache
        self._make_room = make_room
        self._disk = disk
        self._native = native
        self._pause = pause
        self._lock = threading.Lock()
        self._sync_ended = threading.Condition(self._lock)
        self._in_use: dict[str, _SharedFile] = {}
        self._handles: dict[_SharedFile, File] = {}
        self._released: deque[_SharedFile] = deque()
        self._removals = 0

    # The contract of `Storage`.

    def open(self, path: str, *, create: bool = False) -> WindowsFile:
        def open_shared() -> WindowsFile:
            shared = self._in_use.get(path) or _SharedFile(path)
            self._handle(shared, create=create)
            self._in_use[path] = shared
            shared.users += 1
            return WindowsFile(self, shared)

        return self._locked(path, open_shared)

    def exists(self, path: str) -> bool:
        return self._disk.exists(self._native(path))

    def stamp(self, path: str) -> Stamp | None:
        return self._disk.stamp(self._native(path))

    def modified_ms(self, path: str) -> int | None:
        return self._disk.modified_ms(self._native(path))

    def list(self, directory: str) -> Sequence[str]:
        def list_and_tidy() -> Sequence[str]:
            names = self._on_disk(self._disk.list, directory)
            for name in names:
                if name.endswith(REMOVED) and f"{directory}/{name}" not in self._in_use:
                    with contextlib.suppress(StorageError):
                        self._disk.remove(self._native(f"{directory}/{name}"))
            return [name for name in names if not name.endswith(REMOVED)]

        return self._locked(directory, list_and_tidy)

    def make_directory(self, directory: str) -> bool:
        return self._locked(directory, lambda: self._on_disk(self._disk.make_directory, directory), BLOCK)

    def remove(self, path: str) -> None:
        def remove_or_hide() -> None:
            if users := self._close_handles(lambda: self._file_in_use(path)):
                self._hide(users[0], _parent(path))
            else:
                self._on_disk(self._disk.remove, path)

        self._locked(path, remove_or_hide)

    def remove_directory(self, directory: str) -> None:
        def empty_and_remove() -> None:
            for shared in self._close_handles(lambda: self._in_use_below(directory)):
                self._hide(shared, _parent(directory))
            self._on_disk(self._disk.remove_directory, directory)

        self._locked(directory, empty_and_remove)

    def rename(self, old: str, new: str) -> None:
        self._locked(new, lambda: self._rename(old, new))

    def read_text(self, path: str) -> str | None:
        return self._locked(path, lambda: self._on_disk(self._disk.read_text, path))

    def write_text_atomically(self, path: str, text: str, *, durable: bool = True) -> None:
        try:
            temporary = self.open(f"{path}.tmp", create=True)
        except FileNotFoundError as error:
            raise StorageError(path, "No such file or directory") from error
        with contextlib.closing(temporary):
            temporary.truncate(0)
            temporary.write_at(0, text.encode())
            if durable:
                temporary.sync()
        self.rename(temporary.path, path)
        if durable:
            self.sync_directory(_parent(path))

    def sync_directory(self, directory: str) -> None:
        self._on_disk(self._disk.sync_directory, directory)

    def sync_volume(self, directory: str) -> None:
        """Only an administrator may sync a volume."""

    def write_back(self, file: File, position: int, size: int, *, wait: bool) -> None:
        """Do nothing: Windows writes no single range."""

    def new_lock(self) -> contextlib.AbstractContextManager[object]:
        return threading.Lock()

    def dirty_pages(self) -> Sequence[DirtyPages]:
        return ()

    def space(self, directory: str) -> tuple[int, int]:
        return self._disk.space(self._native(directory))

    def allocate(self, path: str, size: int) -> None:
        self._on_disk(lambda native: self._disk.allocate(native, size), path)

    # Operations for `WindowsFile`.

    def use[T](self, shared: _SharedFile, operation: Callable[[File], T], size: int = 0) -> T:
        """Run an operation on the file's handle. `size` is the space that the operation may need."""

        def run() -> T:
            with _reporting(shared.path):
                return operation(self._handle(shared))

        return self._locked(shared.path, run, size)

    def sync(self, shared: _SharedFile) -> None:
        """Sync a file, while other operations go on."""
        with self._lock, _reporting(shared.path):
            handle = self._on_disk(self._disk.open, shared.path)
            shared.syncs += 1
        try:
            with _reporting(shared.path):
                handle.sync()
        finally:
            with self._lock:
                shared.syncs -= 1
                self._sync_ended.notify_all()
                handle.close()

    def release(self, shared: _SharedFile) -> None:
        """Note that a user has closed the file.

        The garbage collector may call this method in a thread that holds the lock. So the method never waits
        for the lock, and the lock's holder finishes the release.
        """
        self._released.append(shared)
        if self._lock.acquire(blocking=False):
            try:
                self._finish_releases()
            finally:
                self._lock.release()

    def _locked[T](self, path: str, operation: Callable[[], T], size: int = 0) -> T:
        """Run an operation under the lock, and again for as long as `MakeRoom` frees space."""
        while True:
            try:
                with self._lock:
                    self._finish_releases()
                    result = operation()
                    self._finish_releases()
                    return result
            except StorageFullError:
                if self._make_room is None or not self._make_room(path, size):
                    raise
                size *= 2  # another program may take the space first

    def _on_disk[T](self, operation: Callable[[str], T], path: str) -> T:
        """Run an operation of the disk on a path, and again while another program is in the way."""
        pauses = iter(REFUSAL_PAUSES)
        while True:
            try:
                return operation(self._native(path))
            except StorageError as error:
                is_refusal = isinstance(error.__cause__, OSError) and error.__cause__.errno in _REFUSALS
                if not is_refusal or (seconds := next(pauses, None)) is None:
                    raise type(error)(path, error.reason) from error.__cause__
            self._pause(seconds)

    # The following methods need the lock.

    def _handle(self, shared: _SharedFile, *, create: bool = False) -> File:
        if (handle := self._handles.get(shared)) is None:
            if len(self._handles) >= MOST_HANDLES:
                self._close_handle(next(iter(self._handles)))
            handle = self._on_disk(lambda native: self._disk.open(native, create=create), shared.path)
            self._handles[shared] = handle
        return handle

    def _close_handle(self, shared: _SharedFile) -> None:
        if (handle := self._handles.pop(shared, None)) is not None:
            handle.close()

    def _close_handles(self, find: Callable[[], Sequence[_SharedFile]]) -> Sequence[_SharedFile]:
        """Close the handles of the files that `find` returns. The wait for their syncs releases the lock."""
        self._sync_ended.wait_for(lambda: not any(shared.syncs for shared in find()))
        found = find()
        for shared in found:
            self._close_handle(shared)
        return found

    def _file_in_use(self, path: str) -> Sequence[_SharedFile]:
        return [self._in_use[path]] if path in self._in_use else []

    def _in_use_below(self, directory: str) -> Sequence[_SharedFile]:
        prefix = f"{directory}/"
        return [shared for path, shared in self._in_use.items() if path.startswith(prefix)]

    def _finish_releases(self) -> None:
        while self._released:
            shared = self._released.popleft()
            shared.users -= 1
            if not shared.users:
                del self._in_use[shared.path]
                self._close_handle(shared)
                if shared.path.endswith(REMOVED):
                    with contextlib.suppress(StorageError):  # the next listing tries again
                        self._on_disk(self._disk.remove, shared.path)

    def _rename(self, old: str, new: str) -> None:
        affected = self._close_handles(
            lambda: [*self._file_in_use(new), *(self._file_in_use(old) or self._in_use_below(old))]
        )
        if old != new and new in self._in_use:
            self._hide_copy(self._in_use[new])
        elif self._disk.exists(self._native(new)) and self._has_entries(old) and not self._has_entries(new):
            self._on_disk(self._disk.remove_directory, new)  # Linux replaces an empty folder
        self._on_disk(lambda native: self._disk.rename(native, self._native(new)), old)
        for shared in affected:
            if shared.path == old or shared.path.startswith(f"{old}/"):
                self._follow(shared, new + shared.path.removeprefix(old))

    def _has_entries(self, path: str) -> bool:
        try:
            return bool(self._disk.list(self._native(path)))
        except StorageError:  # a file
            return False

    def _follow(self, shared: _SharedFile, path: str) -> None:
        del self._in_use[shared.path]
        shared.path = path
        self._in_use[path] = shared

    def _hidden_path(self, directory: str) -> str:
        while True:
            self._removals += 1
            path = f"{directory}/{self._removals}{REMOVED}"
            if not self.exists(path):
                return path

    def _hide(self, shared: _SharedFile, directory: str) -> None:
        hidden = self._hidden_path(directory)
        if self.exists(shared.path):  # another program may have removed the file
            self._on_disk(lambda native: self._disk.rename(native, self._native(hidden)), shared.path)
        self._follow(shared, hidden)

    def _hide_copy(self, shared: _SharedFile) -> None:
        """Give the users of a file a copy, before a rename replaces the file.

        If the file itself were hidden, a crash before the rename would leave no file of that name.
        """
        hidden = self._hidden_path(_parent(shared.path))
        with _reporting(shared.path):
            source = self._handle(shared)
            target = self._on_disk(lambda native: self._disk.open(native, create=True), hidden)
            with contextlib.closing(target):
                for position in range(0, source.size(), _COPIED_AT_ONCE):
                    target.write_at(position, source.read_at(position, _COPIED_AT_ONCE))
        self._close_handle(shared)
        self._follow(shared, hidden)


@contextlib.contextmanager
def _reporting(path: str) -> Iterator[None]:
    """Raise the errors of a file that is in use as StorageError, with the path that the node knows."""
    try:
        yield
    except FileNotFoundError as error:
        raise StorageError(path, "No such file or directory") from error
    except StorageError as error:
        raise type(error)(path, error.reason) from error.__cause__


def _parent(path: str) -> str:
    return path.rpartition("/")[0]
