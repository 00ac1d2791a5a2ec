"""The store of a `file://` URL. Unlike obstore's `LocalStore`, it syncs its files, and keeps them private."""

import asyncio
import contextlib
import errno
import os
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Generator, Sequence
from functools import partial
from itertools import islice
from typing import Any, Final

from kafkawire.aliases import Buffer
from kraft.server.object_store.store import StoredObject, check_name
from kraft.server.object_store.threads import in_own_thread
from kraft.system import files, modes
from logstore.remote.extents import BucketError, MissingObjectError, StoreFullError, UnreadableObjectError
from replication.backups.names import OWNERS

MAX_THREADS: Final = 8
TIMEOUT = 60.0
NAMES_PER_CALL: Final = 1000
ABANDONED_AFTER: Final = 86_400
"""Seconds after which a deletion also removes the file of a put that has not ended."""

_UNFINISHED: Final = ".unfinished"
_UNREADABLE: Final = (errno.EACCES, errno.EPERM, errno.EIO, errno.EISDIR, errno.EBADMSG)
_COMPARED_BYTES: Final = 1 << 20


class DirectoryStore:
    """See `ObjectStore`. The directory's parent stands for the bucket, and must exist."""

    def __init__(self, url: str, directory: str) -> None:
        self.url = url
        self._root = directory
        self._threads = asyncio.Semaphore(MAX_THREADS)
        self._made: set[str] = set()
        """The folders that this store has created or found."""

    async def put(self, name: str, data: Buffer) -> None:
        """See `ObjectStore`."""
        await self._call("write to", partial(self._put, self._path(name), data))

    async def get(self, name: str, position: int = 0, size: int | None = None) -> Buffer:
        """See `ObjectStore`."""
        return await self._call("read", partial(self._get, name, position, size))

    async def list(self, folder: str) -> AsyncIterator[StoredObject]:
        """See `ObjectStore`."""
        found = self._walk(folder)
        while some := await self._call("list", lambda: tuple(islice(found, NAMES_PER_CALL))):
            for stored in some:
                yield stored

    async def delete(self, names: Sequence[str]) -> None:
        """See `ObjectStore`."""
        for at in range(0, len(names), NAMES_PER_CALL):
            await self._call("delete in", partial(self._delete, names[at : at + NAMES_PER_CALL]))

    async def _call[T](self, verb: str, work: Callable[[], T]) -> T:
        def run() -> T:
            self._look_for_markers()
            return work()

        try:
            async with asyncio.timeout(TIMEOUT):
                await self._threads.acquire()
                running = in_own_thread(run)
                running.add_done_callback(self._ended)
                await asyncio.wait([running])  # a hanging thread keeps its place
                return running.result()
        except OSError as error:
            kind = StoreFullError if error.errno in (errno.ENOSPC, errno.EDQUOT) else BucketError
            raise kind(f"cannot {verb} {self.url}: {_cause(error)}") from None

    def _look_for_markers(self) -> None:
        """Remember a directory that is in use, so that even the first put notices an unmount; see `_make`."""
        if not self._made and os.path.isdir(f"{self._root}/{OWNERS}"):
            self._made.update((self._root, f"{self._root}/{_UNFINISHED}"))

    def _ended(self, running: asyncio.Future[Any]) -> None:
        self._threads.release()
        running.exception()  # the caller may have left

    def _path(self, name: str) -> str:
        check_name(name)
        return f"{self._root}/{name}"

    def _put(self, path: str, data: Buffer) -> None:
        folder = os.path.dirname(path)
        unfinished = f"{self._root}/{_UNFINISHED}"
        self._make(unfinished)
        descriptor, draft = tempfile.mkstemp(dir=unfinished)
        try:
            with open(descriptor, "wb") as file:
                if modes.is_shared_with_group():  # the draft is private, and some volumes refuse a new mode
                    files.set_mode(descriptor, files.PRIVATE)
                file.write(data)
                file.flush()
                files.sync_file(descriptor)
            _confirm(draft, data)
            self._make(folder)
            files.replace(draft, path)
        except OSError:
            with contextlib.suppress(OSError):
                files.remove(draft)
            raise
        _sync(folder)

    def _make(self, folder: str) -> None:
        """Create a folder and its parents, unless the volume has been unmounted.

        An unmounted volume leaves an empty mount point, in which objects would fill the wrong disk. So a
        folder that has vanished is created again only while the markers are still there.
        """
        if folder in self._made:
            is_unmounted = not os.path.isdir(f"{self._root}/{OWNERS}")
            if is_unmounted or os.path.isdir(folder):
                return
        if folder != self._root:
            self._make(os.path.dirname(folder))
        with contextlib.suppress(FileExistsError):
            os.mkdir(folder, modes.under_rule(0o700))
        with contextlib.suppress(PermissionError):  # the root's parent may be closed to readers
            _sync(os.path.dirname(folder))
        self._made.add(folder)

    def _get(self, name: str, position: int, size: int | None) -> bytes:
        try:
            with open(self._path(name), "rb") as file:
                rest = max(0, os.fstat(file.fileno()).st_size - position)
                file.seek(position)
                return file.read(rest if size is None else min(size, rest))
        except FileNotFoundError:
            self._check_mounted()
            raise MissingObjectError(f"{name} is missing in {self.url}") from None
        except OSError as error:
            if error.errno not in _UNREADABLE:
                raise
            self._check_mounted()
            raise UnreadableObjectError(f"cannot read {name} in {self.url}: {_cause(error)}") from None

    def _walk(self, folder: str) -> Generator[StoredObject]:
        try:
            entries = os.scandir(self._path(folder))
        except FileNotFoundError:
            self._check_mounted()
            return
        with entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    yield from self._walk(f"{folder}/{entry.name}")
                    continue
                with contextlib.suppress(FileNotFoundError):
                    yield StoredObject(f"{folder}/{entry.name}", entry.stat().st_size)

    def _delete(self, names: Sequence[str]) -> None:
        self._check_mounted()
        paths = [self._path(name) for name in names]
        with contextlib.suppress(FileNotFoundError), os.scandir(f"{self._root}/{_UNFINISHED}") as drafts:
            paths += [draft.path for draft in drafts if time.time() - draft.stat().st_mtime > ABANDONED_AFTER]
        for path in paths:
            with contextlib.suppress(FileNotFoundError):
                files.remove(path)
        for folder in set(map(os.path.dirname, paths)):
            with contextlib.suppress(FileNotFoundError):
                _sync(folder)

    def _check_mounted(self) -> None:
        os.stat(self._root if self._made else os.path.dirname(self._root))


def _confirm(path: str, data: Buffer) -> None:
    """Read a synced file back from its volume, and raise OSError unless the file has these bytes."""
    expected = memoryview(data)
    with open(path, "rb") as file:
        files.drop_cached(file.fileno())  # or the page cache would answer in place of the volume
        for position in range(0, len(expected) + 1, _COMPARED_BYTES):
            if file.read(_COMPARED_BYTES) != bytes(expected[position : position + _COMPARED_BYTES]):
                raise OSError(errno.EIO, "the volume returns different bytes than were written")


def _sync(folder: str) -> None:
    try:
        files.sync_folder(folder)
    except OSError as error:
        if error.errno not in {errno.EINVAL, errno.ENOTSUP}:  # some network volumes sync no directory
            raise


def _cause(error: OSError) -> str:
    match error:
        case TimeoutError():
            return "the volume does not respond"
        case FileNotFoundError():
            return "the directory does not exist. Mount the volume, or create the directory"
        case PermissionError():
            return f"the user {files.user_label()} has no permission"
        case OSError(errno=errno.ENOSPC | errno.EDQUOT):
            return "the volume is full"
    return (error.strerror or str(error)).lower()
