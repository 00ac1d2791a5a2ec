"""The aborted transactions of a segment, which `read_committed` consumers skip.

One entry of 34 bytes in `.txnindex`: version int16 (0), producer id, first offset, last offset (that of the
marker) and the last stable offset at that moment, each int64. Source:
`org.apache.kafka.storage.internals.log.AbortedTxn` and `TransactionIndex`.

A wrong entry would show aborted records or hide committed records. So `.txncrc` has the CRC-32C of the index,
as uint32, and recovery rebuilds an index whose checksum differs or is missing. From level 18 on, the size of
the segment follows as int64, so that an older copy of both files shows (see `abort_check`).
"""

import contextlib
from bisect import bisect_left
from collections.abc import Iterator
from operator import attrgetter
from struct import Struct
from typing import NamedTuple

from crc32c import crc32c

from kafkawire.aliases import Buffer
from logstore.disk.files import ABORTED_CHECKSUM, ABORTED_INDEX, path_of, read_whole, write_whole
from logstore.disk.storage import Storage, StorageError
from logstore.segments.index import CorruptIndexError

_ENTRY = Struct(">hqqqq")
_CHECKSUM = Struct(">I")
_SEGMENT_SIZE = Struct(">q")
_VERSION = 0
_LAST_OFFSET = attrgetter("last_offset")


class AbortedTransaction(NamedTuple):
    """A transaction whose abort marker lies at `last_offset`, in the segment that keeps the entry."""

    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


class AbortedTransactions:
    """The entries of one segment, by `last_offset`.

    An index that `is_lost` may lack entries until a replay of its segment. It is saved as an invalid file.
    A loaded index `is_unconfirmed` if it has no checksum's file, or that file names another segment size.
    """

    __slots__ = ("_entries", "is_lost", "is_unconfirmed")

    def __init__(self, *, is_lost: bool = False) -> None:
        self._entries: list[AbortedTransaction] = []
        self.is_lost = is_lost
        self.is_unconfirmed = False

    def __len__(self) -> int:
        return len(self._entries)

    def __iter__(self) -> Iterator[AbortedTransaction]:
        return iter(self._entries)

    def decided_from(self, offset: int) -> Iterator[AbortedTransaction]:
        """The entries whose marker lies at or past `offset`, in the order of the markers."""
        first = bisect_left(self._entries, offset, key=_LAST_OFFSET)
        return (self._entries[number] for number in range(first, len(self._entries)))

    def append(self, transaction: AbortedTransaction) -> None:
        """Append a transaction, in marker order."""
        self._entries.append(transaction)

    def include(self, transaction: AbortedTransaction) -> bool:
        """Insert a transaction unless its marker has an entry. Returns whether it was missing."""
        number = bisect_left(self._entries, transaction.last_offset, key=_LAST_OFFSET)
        is_missing = (
            number == len(self._entries) or self._entries[number].last_offset != transaction.last_offset
        )
        if is_missing:
            self._entries.insert(number, transaction)
        return is_missing

    def remove(self, transaction: AbortedTransaction) -> None:
        """Remove a transaction of the index."""
        self._entries.remove(transaction)

    def truncate(self, offset: int) -> None:
        """Forget the transactions whose marker lies at or past `offset`."""
        while self._entries and self._entries[-1].last_offset >= offset:
            self._entries.pop()

    def encode(self) -> bytes:
        """The content of the `.txnindex` file."""
        if self.is_lost:
            return b"lost"
        return b"".join(_ENTRY.pack(_VERSION, *entry) for entry in self._entries)

    def save(
        self,
        storage: Storage,
        directory: str,
        base_offset: int,
        *,
        segment_size: int | None = None,
        durable: bool = True,
    ) -> list[str]:
        """Write the index and its checksum, or remove both if there is no entry. Raises StorageError.

        Only the checksum's file reveals a missing index, and that file is not synced. A power loss that took
        both files would go unnoticed. So the index must be durable before a start can trust the segment.
        Returns the path that is left to sync, if any.
        """
        path = path_of(directory, base_offset, ABORTED_INDEX)
        checksum_path = path_of(directory, base_offset, ABORTED_CHECKSUM)
        if not (data := self.encode()):
            storage.remove(path)
            storage.remove(checksum_path)
            return []
        if durable:  # a crash must not leave an empty file, which is a valid index
            write_whole(storage, f"{path}.tmp", data, durable=True)
            storage.rename(f"{path}.tmp", path)
        else:
            write_whole(storage, path, data)
        _save_checksum(storage, checksum_path, data, segment_size)
        return [] if durable else [path]

    @classmethod
    def load(
        cls,
        storage: Storage,
        directory: str,
        base_offset: int,
        *,
        segment_size: int | None = None,
        is_new: bool = False,
    ) -> AbortedTransactions:
        """Read and verify a segment's index. Raises CorruptIndexError, StorageError.

        An index that `is_new` was just written by this process, and gets its checksum.
        """
        data = read_whole(storage, path_of(directory, base_offset, ABORTED_INDEX)) or b""
        index = cls.decode(base_offset, data)
        checksum_path = path_of(directory, base_offset, ABORTED_CHECKSUM)
        stored = read_whole(storage, checksum_path)
        if stored is not None and len(stored) >= _CHECKSUM.size:
            if not stored.startswith(_CHECKSUM.pack(crc32c(data))):
                raise CorruptIndexError("the checksum is wrong")
            stored_size = stored[_CHECKSUM.size :]
            if stored_size and segment_size is not None:
                index.is_unconfirmed = stored_size != _SEGMENT_SIZE.pack(segment_size)
        elif data or stored is not None:  # even the remains of a checksum show that there was an index
            if not is_new:
                raise CorruptIndexError("the checksum is missing")
            _save_checksum(storage, checksum_path, data, segment_size)
        else:
            index.is_unconfirmed = True
        return index

    @classmethod
    def decode(cls, base_offset: int, data: bytes) -> AbortedTransactions:
        """Read a `.txnindex` file; raises CorruptIndexError."""
        if len(data) % _ENTRY.size:
            raise CorruptIndexError(f"{len(data)} bytes are not a whole number of entries")
        index = cls()
        before = base_offset - 1
        for version, *fields in _ENTRY.iter_unpack(data):
            entry = AbortedTransaction(*fields)
            if version != _VERSION:
                raise CorruptIndexError(f"version {version}")
            if entry.last_offset <= before or entry.first_offset >= entry.last_offset:
                raise CorruptIndexError(f"a transaction from {entry.first_offset} to {entry.last_offset}")
            before = entry.last_offset
            index.append(entry)
        return index


def stored_from(data: Buffer, offset: int) -> Iterator[AbortedTransaction]:
    """As `decided_from`, for the verified bytes of a `.txnindex` file. Decodes only the entries in use."""

    def entry(number: int) -> AbortedTransaction:
        return AbortedTransaction(*_ENTRY.unpack_from(data, number * _ENTRY.size)[1:])

    numbers = range(len(data) // _ENTRY.size)
    first = bisect_left(numbers, offset, key=lambda number: entry(number).last_offset)
    return map(entry, numbers[first:])


def _save_checksum(storage: Storage, path: str, index: bytes, segment_size: int | None) -> None:
    size = b"" if segment_size is None else _SEGMENT_SIZE.pack(segment_size)
    # Not synced, and not needed on a full disk: without a checksum, the next start rebuilds the index.
    with contextlib.suppress(StorageError):
        write_whole(storage, path, _CHECKSUM.pack(crc32c(index)) + size)
