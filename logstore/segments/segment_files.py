"""Opens the segment files of one log on demand, so that its descriptors do not grow with its segments.

A log keeps these files open: the active segment, the last closed segment until its sync, and the closed
segments that were opened last. With more logs than descriptors, a log opens even its active segment for each
operation. The log then *pins* that file with a memory mapping, which needs no descriptor. Without a
descriptor or a pin, the kernel could forget a failed write before the next sync reports it.

Only the thread that owns the log opens a `SegmentFile`. Other threads get a `Descriptor`.

Other replicas can repair a replica's log. In such a log a missing file counts as empty, and a failed read as
a short read. Every reader then treats both like a corrupt batch. A failed write still fails the disk.

A segment may have further names, as after a takeover from Apache Kafka. Such a file never changes: before an
overwrite or a truncation, a copy takes its name in the log. Appends need no check, because a segment becomes
the active one only by its creation, by a truncation, or when the log is opened.
"""

import contextlib
from collections.abc import Callable, Hashable, Iterator, Sequence
from functools import partial

from kafkawire.aliases import Buffer
from logstore.disk.failures import is_disk_failure
from logstore.disk.files import SyncSoon, replace_by_copy, sync_files
from logstore.disk.storage import (
    File,
    LocalFile,
    Storage,
    StorageError,
    descriptors_are_scarce,
    logs_have_their_share,
)
from logstore.segments.cold_ranges import ColdRanges
from logstore.segments.loads import DiskLoad, Load, Loads, WouldWait
from logstore.segments.scan import VerifiedRun
from logstore.system.mappings import FileMapping, pin

OPEN_FOR_READING = 2
"""Limit of a log's closed segments that stay open for their readers."""


class Descriptor(int):
    """The number of an open `file`, or -1 where there is none.

    The file closes with the last reference to this object, so never under a running read, send or sync.
    """

    file: File

    @classmethod
    def of(cls, file: File) -> Descriptor:
        """Take ownership of an open file."""
        descriptor = cls(file.fileno())
        descriptor.file = file
        return descriptor

    def __del__(self) -> None:
        self.file.close()


class FileSync:
    """A `Syncable` for a file that need not be open. A file that was deleted meanwhile needs no sync."""

    __slots__ = ("_descriptor", "_pin", "_storage", "path")

    def __init__(
        self,
        storage: Storage,
        path: str,
        descriptor: Descriptor | None = None,
        pinned: FileMapping | None = None,
    ) -> None:
        self._pin = pinned
        self._storage = storage
        self.path = path
        self._descriptor = descriptor

    def steps(self) -> Iterator[None]:
        """Sync, and yield whenever the disk has made progress. Raises StorageError."""
        descriptor = self._opened()
        self._descriptor = None
        if descriptor is None:
            return
        self._pin = None
        if isinstance(descriptor.file, LocalFile):
            yield from descriptor.file.write_back()
        descriptor.file.sync()

    def sync(self) -> None:
        """See `Syncable`; raises StorageError."""
        for _ in self.steps():
            pass

    def write_back(self, position: int, size: int, *, wait: bool) -> None:
        """See `Storage.write_back`."""
        if (descriptor := self._opened()) is not None:
            self._storage.write_back(descriptor.file, position, size, wait=wait)

    def is_covered(self, covers: Callable[[File], bool]) -> bool:
        """Ask the result of `Storage.sync_volume` about this file. Raises StorageError."""
        descriptor = self._opened()
        return descriptor is None or covers(descriptor.file)

    def _opened(self) -> Descriptor | None:
        if self._descriptor is not None:
            return self._descriptor
        try:
            return Descriptor.of(self._storage.open(self.path))
        except FileNotFoundError:
            return None


class SegmentFile:
    """A `File` that may give up its descriptor between two operations."""

    __slots__ = (
        "_cold",
        "_files",
        "_is_closed",
        "_is_replaced",
        "_new_path",
        "_unlinked",
        "edits",
        "held",
        "path",
        "pinned",
    )

    def __init__(self, files: SegmentFiles, path: str, descriptor: Descriptor | None) -> None:
        self._files = files
        self._cold: ColdRanges | None = None
        """None until a read meets a cold range."""
        self._is_closed = False
        self._is_replaced = False
        self._new_path: str | None = None
        """The path of the latest `rename`, which a thread may be doing right now."""
        self._unlinked: Descriptor | None = None
        self.path = path
        self.edits = 0
        """Counts the truncations and overwrites. Appends write to the descriptor, and do not count."""
        self.held: Descriptor | None = descriptor
        """The descriptor while the file is open."""
        self.pinned: FileMapping | None = None
        """Stands in for the descriptor of a file that may have unsynced data."""

    @property
    def is_closed(self) -> bool:
        """Whether the file is closed for good."""
        return self._is_closed

    def descriptor(self) -> Descriptor:
        """The descriptor, which stays valid while the caller refers to it. Raises StorageError."""
        held = self.held
        if held is not None:
            return held
        if self._is_closed or self._files.is_retired:
            raise StorageError(self.path, "the file is closed")
        if self._unlinked is not None:
            return self._unlinked
        held = Descriptor.of(self._open())
        self._files.keep_open(self, held)
        return held

    def _open(self) -> File:
        storage = self._files.storage
        with contextlib.suppress(FileNotFoundError):
            return storage.open(self.path)
        with contextlib.suppress(FileNotFoundError):
            if (new_path := self._new_path) is not None:
                return storage.open(new_path)
        if self._files.is_repairable:
            self.report_damage()
            with contextlib.suppress(FileNotFoundError):  # the directory is gone too
                return storage.open(self.path, create=True)
        raise StorageError(self.path, "No such file or directory")

    def sync_beside(self, paths: Sequence[str]) -> None:
        """Have other files of the segment synced soon. Raises StorageError."""
        self._files.sync_soon(self._files.storage, paths)

    @property
    def is_suspect(self) -> bool:
        """Whether `report_damage` was called, and the scrubber has not begun to verify the file."""
        return self in self._files.suspects

    def report_damage(self) -> None:
        """Have the file verified, because a read or a checksum has failed. Any thread may call."""
        self._files.suspects[self] = None
        self._files.call_scrubber()

    def append_at(self, end: int, data: Buffer) -> None:
        """As `write_at`, behind the last batch. An append does not count as an edit."""
        held = self.held or self.descriptor()
        held.file.write_at(end, data)

    def appender(self) -> Callable[[int, Buffer], None]:
        """`append_at` for another thread. The file stays open for that thread. Raises StorageError."""
        held = self.descriptor()

        def append_at(end: int, data: Buffer) -> None:
            held.file.write_at(end, data)

        return append_at

    def write_at(self, position: int, data: Buffer) -> None:
        self.unshare()
        held = self.held or self.descriptor()
        self.edits += 1
        held.file.write_at(position, data)

    def unshare(self) -> None:
        """Go on with a copy if the file has further names. Raises StorageError."""
        held = self.descriptor()
        if _is_shared(held):
            self.truncate(held.file.size())

    def read_at(self, position: int, size: int) -> bytes:
        """See `File`. Within an attempt, raises WouldWait for bytes that are not at hand."""
        if self._files.loads.read is not None or (self._cold is not None and self._cold.finished):
            kept = self.kept(position, size)
            if kept is not None:
                return kept
        return self._read(self.held or self.descriptor(), position, size)

    def reader(self) -> Callable[[int, int], bytes]:
        """`read_at` for another thread, which leaves cold bytes out of the cache. Raises StorageError."""
        return partial(self._read_in_passing, self.descriptor())

    def medium_reader(self) -> Callable[[int, int], bytes]:
        """As `reader`, but past the page cache, which may still have bytes that the disk has lost."""
        return partial(self._read_medium, self.descriptor())

    def _read_medium(self, held: Descriptor, position: int, size: int) -> bytes:
        try:
            return self._files.storage.cache.read_medium(held.file, position, size)
        except StorageError as error:
            return self._failed_read(error)

    def _read_in_passing(self, held: Descriptor, position: int, size: int) -> bytes:
        cache = self._files.storage.cache
        if cache.has(held.file, position, size):
            return self._read(held, position, size)
        try:
            data = bytes(cache.fill(held.file, position, size, is_sequential=False))
        except StorageError as error:
            return self._failed_read(error)
        cache.drop(held.file, position, len(data))
        return data

    def _read(self, held: Descriptor, position: int, size: int) -> bytes:
        try:
            return held.file.read_at(position, size)
        except StorageError as error:
            return self._failed_read(error)

    def _failed_read(self, error: StorageError) -> bytes:
        if not self._files.tolerates(error):
            raise error
        self._files.failed_reads += 1
        self.report_damage()
        return b""

    # Reading without waiting.

    @property
    def loads(self) -> Loads:
        """The loads of the file's log."""
        return self._files.loads

    @property
    def version(self) -> Hashable:
        """A value that changes when earlier loads of this file become void."""
        return self, self.path, self.edits

    def open_for_thread(self) -> Descriptor:
        """A descriptor for a load, which needs none while queued. Raises StorageError, FileNotFoundError."""
        return self.held or self._unlinked or Descriptor.of(self._files.storage.open(self.path))

    def open_at_hand(self) -> Descriptor:
        """As `descriptor`. Within an attempt, raises WouldWait if the disk must find the file first."""
        loads = self._files.loads
        storage = self._files.storage
        if self.held is None and self._unlinked is None and loads.read is not None:
            subject = self.version
            if not (loads.was_loaded(subject) or storage.cache.has_name(self.path)):
                raise WouldWait(DiskLoad(loads, self.path, subject, partial(storage.stamp, self.path)))
        return self.descriptor()

    def _ranges(self) -> ColdRanges:
        if self._cold is None:
            self._cold = ColdRanges(self._files.loads, self._files.storage.cache)
        return self._cold

    def is_cached(self, position: int, size: int) -> bool:
        """Whether the file is open, and the page cache has the range."""
        return self.held is not None and self._files.storage.cache.has(self.held.file, position, size)

    def kept(self, position: int, size: int) -> bytes | None:
        """See `ColdRanges.kept`. A failed load counts as a failed read."""
        held = self.held or self.open_at_hand()
        files = self._files
        if files.loads.is_cached(files.storage.cache, held.file, position, size):
            return None
        try:
            return self._ranges().kept(self, held.file, position, size)
        except StorageError as error:
            return self._failed_read(error)

    def expect(self, position: int, size: int) -> None:
        """Announce the whole range of a read, so that one load is enough. See `ColdRanges.expect`."""
        files = self._files
        if files.loads.read is not None and size > 0:
            held = self.held or self.open_at_hand()
            is_warm = self._cold is None or self._cold.is_warm(position)
            if not (is_warm and files.loads.is_cached(files.storage.cache, held.file, position, size)):
                self._ranges().expect(self, held.file, position, size)

    def ahead(self, position: int, size: int) -> Load | None:
        """See `ColdRanges.ahead`."""
        return None if self._cold is None else self._cold.ahead(self, position, size)

    def take_run(self, position: int, size: int) -> VerifiedRun | None:
        """See `ColdRanges.take_run`."""
        return None if self._cold is None else self._cold.take_run(self, position, size)

    def is_warm(self, position: int) -> bool:
        """Whether the file is open, and a read at `position` has had no help from a load."""
        return self.held is not None and (self._cold is None or self._cold.is_warm(position))

    def is_from_disk(self, position: int) -> bool:
        """Whether a load has recently brought this position into the cache."""
        return self._cold is not None and self._cold.trail_at(position) is not None

    # Other operations.

    def size(self) -> int:
        held = self.descriptor()
        return held.file.size()

    def truncate(self, size: int) -> None:
        self.truncating(size)()
        self.note_truncated()

    def truncating(self, size: int) -> Callable[[], None]:
        """`truncate` as work for another thread; `note_truncated` must follow. Raises StorageError.

        The file stays open for that thread.
        """
        held = self.descriptor()
        path = self.path
        self.edits += 1
        is_replaced = _is_shared(held)
        self._is_replaced = is_replaced

        def truncate() -> None:
            if is_replaced:
                replace_by_copy(self._files.storage, held.file, path, size)
            else:
                held.file.truncate(size)

        return truncate

    def note_truncated(self) -> None:
        """Go on with the copy, if the work of `truncating` has made one."""
        if self._is_replaced:
            self._is_replaced = False
            self.reopen()

    def sync(self) -> None:
        held = self.descriptor()
        # No power loss needs this sync: it completes `File`. A log syncs its segments through `FileSync`.
        held.file.sync()

    def for_write_back(self) -> FileSync:
        """The file as another thread may use it, whether or not the file is open."""
        return FileSync(self._files.storage, self.path, self.held)

    def fileno(self) -> int:
        """See `descriptor`; -1 if the file cannot be opened."""
        try:
            return self.held or self.descriptor()
        except StorageError:
            return -1

    def rename(self, path: str) -> None:
        """Rename the file, which its readers then find under the new name. Raises StorageError."""
        if not self._files.storage.exists(self.path):
            self._open().close()
        self._new_path = path
        self._files.storage.rename(self.path, path)
        self.path = path

    def unlink(self) -> None:
        """Remove the file's name, and keep the file open for its readers. Raises StorageError."""
        self._unlinked = self.descriptor()
        self._files.storage.remove(self.path)
        self.path += ".unlinked"  # a new segment may take the old name

    def keep_removed(self) -> bool:
        """Keep the bytes of a file whose name is gone, for its repair. False if the file is not open."""
        self._unlinked = self._unlinked if self.held is None else self.held
        return self._unlinked is not None

    def reopen(self) -> None:
        """Go on with the file that has this file's name now."""
        self.held = None
        self.pinned = None
        self._unlinked = None

    def relocate(self, directory: str) -> None:
        """Go on with the file of the same name in another directory. Running operations end undisturbed."""
        self.path = f"{directory}/{self.path.rpartition('/')[2]}"
        self.held = None
        self.pinned = None
        if not self.path.endswith(".unlinked"):
            self._unlinked = None

    def close(self) -> None:
        """Close the file for good, as soon as running operations have ended."""
        self._is_closed = True
        self.held = None
        self.pinned = None
        self._unlinked = None
        self._cold = None


def _is_shared(descriptor: Descriptor) -> bool:
    return isinstance(descriptor.file, LocalFile) and descriptor.file.has_other_names()


def _no_scrubber() -> None:
    """Do nothing: the owner of the log asks its `Integrity` when it wants to."""


class SegmentFiles:
    """Decides which segment files of the log in `directory` are open."""

    __slots__ = (
        "_active",
        "_reading",
        "_unsynced",
        "call_scrubber",
        "directory",
        "failed_reads",
        "identity",
        "is_repairable",
        "is_retired",
        "keeps_entries",
        "loads",
        "must_read",
        "renews_side_files",
        "storage",
        "suspects",
        "sync_soon",
    )

    def __init__(self, storage: Storage, directory: str, identity: bytes = b"") -> None:
        self.storage = storage
        self.directory = directory
        self.identity = identity
        """The topic id and the partition, without which an entry is invalid."""
        self.keeps_entries = False
        self.renews_side_files = False
        """See `LogConfig` for both."""
        self.loads = Loads()
        self.sync_soon: SyncSoon = sync_files
        self.is_retired = False
        """Whether the paths may belong to another log by now."""
        self.is_repairable = False
        """Whether a missing file or a failed read counts as damage, instead of raising StorageError."""
        self.failed_reads = 0
        """Whether a failed read has passed as damage. Such bytes may be intact, and readable again later."""
        self.must_read = False
        """See `insisting_on_reads`."""
        self.suspects: dict[SegmentFile, None] = {}
        """The files in which a reader has met damage, until the log's `Integrity` takes them."""
        self.call_scrubber: Callable[[], None] = _no_scrubber
        """See `Integrity.call_scrubber`."""
        self._active: SegmentFile | None = None
        self._unsynced: SegmentFile | None = None
        self._reading: list[SegmentFile] = []

    def open(self, path: str) -> SegmentFile:
        """Open or create a segment file; raises StorageError."""
        file = SegmentFile(self, path, Descriptor.of(self.storage.open(path, create=True)))
        self.note_reading(file)
        return file

    def keep_open(self, file: SegmentFile, descriptor: Descriptor) -> None:
        """Let a file hold its descriptor, unless the process is short of descriptors."""
        if file is self._active:
            is_scarce = logs_have_their_share(descriptor)
            if is_scarce:
                file.pinned = file.pinned or pin(descriptor)
            file.held = None if is_scarce and file.pinned else descriptor
        elif not descriptors_are_scarce(descriptor):
            file.held = descriptor
            self.note_reading(file)

    def note_reading(self, file: SegmentFile) -> None:
        """Keep a file open for readers. Beyond OPEN_FOR_READING files, close the oldest of them."""
        self._reading.append(file)
        if len(self._reading) > OPEN_FOR_READING:
            self._reading.pop(0).held = None

    def activate(self, file: SegmentFile) -> None:
        """Keep the active segment's file open. Raises StorageError.

        The previous file stays open or pinned for its sync, so that the kernel remembers a failed write.
        """
        if file is self._active:
            return
        descriptor = file.descriptor()
        if file in self._reading:
            self._reading.remove(file)
        if self._unsynced is not None and self._unsynced is not file:
            self._unsynced.pinned = None
            self.note_reading(self._unsynced)
        self._unsynced = self._active
        self._active = file
        self.keep_open(file, descriptor)

    def resume(self, file: SegmentFile) -> None:
        """Make a file the active segment's file, which then stays open from its first use on."""
        self._active = file

    def sync_of(self, file: SegmentFile) -> FileSync:
        """The sync of a file, for another thread."""
        sync = FileSync(self.storage, file.path, file.held, file.pinned)
        if file is self._unsynced:
            self._unsynced = None
            file.pinned = None
            self.note_reading(file)
        return sync

    def tolerates(self, error: StorageError) -> bool:
        """Whether a failed read counts as missing bytes, instead of failing the disk."""
        return self.is_repairable and not self.must_read and is_disk_failure(error)

    @contextlib.contextmanager
    def insisting_on_reads(self) -> Iterator[None]:
        """Let failed reads raise StorageError, in a change that would drop what it cannot read."""
        self.must_read = True
        try:
            yield
        finally:
            self.must_read = False

    def rest(self) -> None:
        """Close the files that are open for readers only."""
        while self._reading:
            self._reading.pop().held = None

    def close(self) -> None:
        """Forget the files of a closed log. Their reference cycles would wait for the garbage collector."""
        self._reading = []
        self.suspects.clear()
        self._active = None
        self._unsynced = None
