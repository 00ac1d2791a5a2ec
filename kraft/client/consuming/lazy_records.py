"""A sequence of fetched records that decodes a batch when a record of that batch is accessed."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import cast, overload

from kafkawire.aliases import Buffer
from kafkawire.batches.columns import Columns, has_every_offset, read_columns
from kafkawire.errors import KafkaError
from kafkawire.records import BatchHeader, DecodedRecord


class FetchedBatch:
    """A decompressed batch with a valid checksum. `first` numbers its first record within the response."""

    __slots__ = ("_columns", "_searched", "first", "header", "offsets", "payload", "position")

    def __init__(self, header: BatchHeader, payload: Buffer, first: int, position: int | None = None) -> None:
        self.header = header
        self.payload = payload
        self.position = position
        """If known, the start of a payload that is a view, within the object that it views."""
        self.first = first
        self._columns: Columns | None = None
        self._searched = b"", True
        self.offsets: Sequence[int] = range(header.base_offset, header.next_offset)
        if not has_every_offset(header):
            self.offsets = self.columns().offsets

    def columns(self, *, keep: bool = True) -> Columns:
        """Decode the batch, unless an earlier call has kept the result; raises KafkaError(INVALID_RECORD)."""
        columns = self._columns or read_columns(self.payload, self.header, self.position)
        if keep:
            self._columns = columns
        return columns

    def contains(self, text: bytes) -> bool:
        """Whether the records' bytes have `text` anywhere. The latest answer is remembered."""
        if self._searched[0] != text:
            data = self.payload
            start = 0
            if isinstance(data, memoryview):  # a view cannot be searched
                is_placed = self.position is not None and isinstance(data.obj, bytes)
                data, start = (cast(bytes, data.obj), self.position or 0) if is_placed else (bytes(data), 0)
            self._searched = text, data.find(text, start, start + len(self.payload)) >= 0
        return self._searched[1]


def batch_error(header: BatchHeader, error: KafkaError) -> KafkaError:
    """Add a batch's offset to the reason why the batch cannot be decoded."""
    return KafkaError(error.code, f"the batch at offset {header.base_offset}: {error.message}")


class LazyRecords(Sequence[DecodedRecord]):
    """The records of `batches` that have the given `numbers`. Length, parts and offsets decode nothing."""

    __slots__ = ("_batches", "_numbers")

    def __init__(self, batches: Sequence[FetchedBatch], numbers: range) -> None:
        self._batches = batches
        self._numbers = numbers

    @classmethod
    def from_offset(cls, batches: Sequence[FetchedBatch], offset: int) -> LazyRecords:
        """All records from `offset` on. Only the first batch may have earlier records."""
        if not batches:
            return cls(batches, range(0))
        last = batches[-1]
        return cls(batches, range(bisect_left(batches[0].offsets, offset), last.first + len(last.offsets)))

    def __len__(self) -> int:
        return len(self._numbers)

    @overload
    def __getitem__(self, index: int) -> DecodedRecord: ...
    @overload
    def __getitem__(self, index: slice) -> Sequence[DecodedRecord]: ...
    def __getitem__(self, index: int | slice) -> DecodedRecord | Sequence[DecodedRecord]:
        if isinstance(index, slice):
            return self.part(index.start, index.stop) if index.step is None else list(self)[index]
        number = self._numbers[index]
        return next(iter(LazyRecords(self._batches, range(number, number + 1))))

    def __iter__(self) -> Iterator[DecodedRecord]:
        for offsets, timestamps, keys, values, headers in self.columns():
            yield from map(DecodedRecord, offsets, timestamps, keys, values, map(list, headers), strict=False)

    @property
    def size(self) -> int:
        """Decompressed bytes of all batches that this sequence keeps in memory."""
        return sum(len(batch.payload) for batch in self._batches)

    def part(self, start: int | None, stop: int | None = None) -> LazyRecords:
        """The records `[start:stop]`."""
        return LazyRecords(self._batches, self._numbers[start:stop])

    def offset(self, index: int) -> int:
        """The offset of the record at `index`."""
        number = self._numbers[index]
        batch = self._batches[self._batch_index(number)]
        return batch.offsets[number - batch.first]

    def columns(self) -> Iterator[Columns]:
        """Decode batch after batch. A malformed batch raises KafkaError with its offset.

        Only a batch that has other records too keeps its columns. A response of many partitions has thousands
        of small batches, whose columns would keep the garbage collector busy until the response is used up.
        """
        start = self._numbers.start
        stop = self._numbers.stop
        if start >= stop:
            return
        for batch in self._batches[self._batch_index(start) : self._batch_index(stop - 1) + 1]:
            is_cut = batch.first < start or batch.first + len(batch.offsets) > stop
            try:
                columns = batch.columns(keep=is_cut)
            except KafkaError as error:
                raise batch_error(batch.header, error) from error
            yield columns.part(slice(max(0, start - batch.first), stop - batch.first)) if is_cut else columns

    def spans(self) -> Iterator[tuple[FetchedBatch, range]]:
        """Each batch, with the indexes of its records that belong to this sequence."""
        start = self._numbers.start
        stop = self._numbers.stop
        if start < stop:
            for batch in self._batches[self._batch_index(start) : self._batch_index(stop - 1) + 1]:
                yield batch, range(max(0, start - batch.first), min(len(batch.offsets), stop - batch.first))

    def __reduce__(self) -> tuple[object, ...]:
        """Copy the needed batches. A payload may be a view of a whole response."""
        batches = [FetchedBatch(batch.header, bytes(batch.payload), batch.first) for batch, _ in self.spans()]
        return LazyRecords, (batches, self._numbers)

    def _batch_index(self, number: int) -> int:
        return bisect_right(self._batches, number, key=lambda batch: batch.first) - 1
