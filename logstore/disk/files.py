"""Names the files of one log, and reads and writes small files whole.

A log is a directory. Its segments are named after their first offset in twenty digits:
`00000000000000368769.log` with `.index`, `.timeindex`, `.txnindex` and `.snapshot` beside it. Source:
`org.apache.kafka.storage.internals.log.LogFileUtils`.
"""

import contextlib
from collections.abc import Callable, Sequence

from kafkawire.aliases import Buffer
from logstore.disk.storage import File, Storage, write_paced

LOG = ".log"
OFFSET_INDEX = ".index"
TIME_INDEX = ".timeindex"
ABORTED_INDEX = ".txnindex"
ABORTED_CHECKSUM = ".txncrc"
"""The checksum of the transaction index, for which Kafka's format has no place."""
ENTRIES = ".entries"
"""A second copy of each batch's header; see `logstore.segments.entries`."""
SEGMENT_INDEXES = (OFFSET_INDEX, TIME_INDEX, ABORTED_CHECKSUM, ABORTED_INDEX)
"""The suffixes of the files that go when their segment goes."""
PRODUCER_SNAPSHOT = ".snapshot"
HEAD_SNAPSHOT = ".head"
"""A second copy of the producer snapshot at the end of a remote head. No replay could rebuild that state."""
INCOMPLETE_SNAPSHOTS = ".incomplete"
"""A mark of releases up to 0.20.0: the snapshots from its offset on lack the effect of a corrupt batch."""
PURGED = ".purged"
"""An empty mark: tombstones and transaction markers below its offset may be missing."""
DELETED = ".deleted"
"""The suffix of a deleted file that may still have readers."""

CLEANED = ".cleaned"
"""The suffix of a segment that compaction is writing."""
SWAP = ".swap"
"""The suffix of a complete segment that replaces other segments."""

LEFTOVERS = (DELETED, ".tmp")
"""Suffixes of files that can be removed after a stop, because the originals still exist."""

_DIGITS = 20
_COPIED_AT_ONCE = 1 << 20

SyncSoon = Callable[[Storage, Sequence[str]], None]
"""Syncs files at once, as `sync_files` does, or leaves that to a thread."""


def path_of(directory: str, offset: int, suffix: str) -> str:
    """`directory/<offset in twenty digits><suffix>`."""
    return f"{directory}/{offset:0{_DIGITS}d}{suffix}"


def offset_in_name(name: str, suffix: str) -> int | None:
    """The offset in a file's name; None for a different kind of file."""
    stem = name[:_DIGITS]
    if name[_DIGITS:] == suffix and len(stem) == _DIGITS and stem.isascii() and stem.isdigit():
        return int(stem)
    return None


def read_whole(storage: Storage, path: str) -> bytes | None:
    """The bytes of a file, or None if it is missing; raises StorageError."""
    try:
        file = storage.open(path)
    except FileNotFoundError:
        return None
    with contextlib.closing(file):
        return file.read_at(0, file.size())


def sync_file(storage: Storage, path: str) -> None:
    """Make a file's content durable; raises StorageError, FileNotFoundError."""
    with contextlib.closing(storage.open(path)) as file:
        file.sync()


def sync_files(storage: Storage, paths: Sequence[str]) -> None:
    """See `sync_file`."""
    for path in paths:
        sync_file(storage, path)


def write_whole(storage: Storage, path: str, data: Buffer, *, durable: bool = False) -> None:
    """Overwrite a file in place; raises StorageError.

    A crash may leave a mix of old and new bytes, so the reader must detect corruption.
    """
    with contextlib.closing(storage.open(path, create=True)) as file:
        file.truncate(0)
        file.write_at(0, data)
        if durable:
            file.sync()


def replace_by_copy(storage: Storage, file: File, path: str, size: int) -> None:
    """Durably give `path`, a name of `file`, to a copy of its first `size` bytes. Raises StorageError."""
    temporary = f"{path}.tmp"
    try:
        with contextlib.closing(storage.open(temporary, create=True)) as copy:
            copy.truncate(0)
            for position in range(0, size, _COPIED_AT_ONCE):
                write_paced(copy, position, file.read_at(position, min(_COPIED_AT_ONCE, size - position)))
            copy.sync()
        storage.rename(temporary, path)
    finally:
        storage.remove(temporary)
    storage.sync_directory(path.rpartition("/")[0])
