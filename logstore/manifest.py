"""The manifest lists a log's segments. A listed segment that is missing was lost, and not deleted.

The file `log-manifest` has the CRC-32C of its second line in hexadecimal, and then a `Listing` in JSON.

- A removal at either end is recorded before it happens. A new segment is recorded after its creation.
- A swap needs no record: the batches of each closed segment reach the next segment, before and after.
- The file is replaced by a rename, and synced with the log. A power loss is assumed to keep a prefix of a
  directory's changes, so the manifest is then true or unreadable. An unreadable manifest counts as missing.
- A log of one segment that starts at offset 0 has no manifest.
- An empty file `<offset>.first` names the first segment, unless that is at 0. A name survives a power loss
  and a full disk, so this *mark* tells a deletion from a loss when the manifest is gone.

A release before 0.6.0 would leave the file stale. So a log begins its manifest only with
`LogConfig.keeps_manifest`.
"""

import contextlib
from collections.abc import Iterable, Sequence
from typing import Final

import msgspec
from crc32c import crc32c

from logstore.changes import Change, ChangeQueue
from logstore.disk.files import offset_in_name, path_of
from logstore.disk.storage import Storage, StorageError, StorageFullError
from logstore.segments.segment import Segment

MANIFEST: Final = "log-manifest"
FIRST: Final = ".first"
_SHORT: Final = -1


class ListedSegment(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A closed segment. `size` is -1 if the segment is known to lack its last batches."""

    base_offset: int
    next_offset: int
    size: int
    has_aborted: bool

    @property
    def is_short(self) -> bool:
        return self.size == _SHORT


class Listing(msgspec.Struct, frozen=True, omit_defaults=True):
    """The local start offset, the closed segments, the active segment's base offset, and the purge offset.

    Segments below the local start offset may be gone.
    """

    start: int
    closed: tuple[ListedSegment, ...]
    active: int
    purged_to: int | None
    whole_start: int | None = None
    """The log start offset, if the log has a remote head (see `LogContent`)."""

    @classmethod
    def of(
        cls,
        start: int,
        segments: Sequence[Segment],
        purged_to: int | None,
        whole_start: int,
        known: tuple[ListedSegment, ...] = (),
    ) -> Listing:
        """The listing of a log with these segments. `known` has the entries of the first segments."""
        closed = known + tuple(
            ListedSegment(
                segment.base_offset,
                segment.next_offset,
                _SHORT if segment.lacks_end else segment.size,
                bool(segment.aborted) or segment.aborted.is_lost,
            )
            for segment in segments[len(known) : -1]
        )
        return cls(
            start, closed, segments[-1].base_offset, purged_to, whole_start if whole_start < start else None
        )


NEW_LOG: Final = Listing(0, (), 0, None)
"""The listing that needs no file."""


class Manifest:
    """Tracks the manifest of one open log. The methods raise StorageError."""

    __slots__ = ("_listing", "_storage", "exists")

    def __init__(self, storage: Storage, listing: Listing | None) -> None:
        self._storage = storage
        self._listing = listing
        """The file's content, if this process knows it."""
        self.exists = listing is not None

    @staticmethod
    def path(directory: str) -> str:
        return f"{directory}/{MANIFEST}"

    def look_for_file(self, directory: str) -> None:
        """Find out whether the file `exists`, without reading it."""
        self.exists = self._storage.exists(self.path(directory))

    def entries_before_roll(self, segments: Sequence[Segment]) -> tuple[ListedSegment, ...]:
        """The file's entries, if the log has just one segment more; otherwise none.

        A roll leaves the earlier segments as they were, so it need not look at thousands of them again.
        """
        listing = self._listing
        if listing is None or len(segments) != len(listing.closed) + 2:
            return ()
        return listing.closed if listing.active == segments[-2].base_offset else ()

    def differs_from(self, listing: Listing) -> bool:
        """Whether the file exists, and may say something else than `listing`."""
        return self.exists and listing != self._listing

    def needs(self, listing: Listing, *, may_begin: bool) -> bool:
        """Whether `listing` has to be written. `may_begin` allows a log's first manifest."""
        return self.differs_from(listing) or (not self.exists and may_begin and listing != NEW_LOG)

    def writing(
        self, changes: ChangeQueue, directory: str, listing: Listing, first_offset: int, *, durable: bool
    ) -> Change:
        """Replace the file in a thread. `first_offset` is the base offset of the log's first segment."""
        storage = self._storage
        is_first = not self.exists

        def write() -> bool:
            if is_first:  # the first segments may have gone before the log had a mark
                mark_first(storage, directory, first_offset, first_offset)
            return write_manifest(storage, directory, listing, durable=durable)

        had_room = yield from changes.in_thread(write)
        self.exists = had_room and listing != NEW_LOG
        self._listing = listing if self.exists else None

    def remove(self, directory: str) -> None:
        """Remove the file, before all segments of the log go."""
        if self.exists:
            self._storage.remove(self.path(directory))
            self.exists = False
            self._listing = None


def read_manifest(storage: Storage, directory: str) -> Listing | None:
    """The stored listing; None if the file is missing or damaged. Raises StorageError."""
    checksum, _, body = (storage.read_text(f"{directory}/{MANIFEST}") or "").partition("\n")
    if checksum != _checksum(body):
        return None
    try:
        return msgspec.json.decode(body, type=Listing)
    except msgspec.DecodeError:
        return None


def write_manifest(storage: Storage, directory: str, listing: Listing, *, durable: bool) -> bool:
    """Replace the manifest. Raises StorageError.

    On a full disk the file is removed, and the result is False. No manifest is safer than a stale one.
    """
    path = f"{directory}/{MANIFEST}"
    if listing == NEW_LOG:
        storage.remove(path)
        return True
    try:
        storage.write_text_atomically(path, _text(listing), durable=durable)
    except StorageFullError:
        storage.remove(path)
        return False
    return True


def marked_first(names: Iterable[str]) -> int:
    """The base offset of the first segment, by the mark among a log's file names."""
    return max((offset_in_name(name, FIRST) or 0 for name in names), default=0)


def mark_first(storage: Storage, directory: str, old: int, new: int) -> None:
    """Move the mark of the first segment, which must never lie before that segment. Raises StorageError."""
    old_path = path_of(directory, old, FIRST)
    new_path = path_of(directory, new, FIRST)
    with contextlib.suppress(StorageFullError):  # retention must go on
        if not new:
            storage.remove(old_path)
        elif not storage.exists(old_path):
            try:
                storage.open(new_path, create=True).close()
            except FileNotFoundError as error:
                raise StorageError(directory, "the directory is gone") from error
        elif old != new:
            storage.rename(old_path, new_path)


def _text(listing: Listing) -> str:
    body = msgspec.json.encode(listing).decode()
    return f"{_checksum(body)}\n{body}"


def _checksum(body: str) -> str:
    return f"{crc32c(body.encode()):08x}"
