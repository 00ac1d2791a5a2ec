"""Pending records of one partition: collected into a batch, encoded once, acknowledged together."""

import asyncio
from bisect import bisect_left, bisect_right
from collections.abc import Container, Generator, Iterator
from itertools import pairwise
from typing import Any, NamedTuple

from kafkawire.compression import Compression
from kafkawire.errors import KafkaError
from kafkawire.records import Headers, NewRecord, build_batch

RECORD_OVERHEAD = 24
"""Upper bound of a record's bytes besides key and value, in a batch of usual size."""

BATCH_OVERHEAD = 61
MAX_RECORDS = 50_000
MAX_SEQUENCE = 0x7FFFFFFF


class Producer(NamedTuple):
    """The producer id and epoch from InitProducerId."""

    producer_id: int
    epoch: int


class PendingBatch:
    """A batch that grows until it is full or its linger time ends.

    - `attempts` counts the requests that may have stored the batch.
    - `awaited` has the indexes of the records whose senders wait for the outcome.
    - A batch that was split is `acknowledged` at -1, and its `parts` have the outcomes.
    """

    __slots__ = (
        "_bounds",
        "_waiters",
        "acknowledged",
        "attempts",
        "awaited",
        "compression",
        "encoded",
        "error",
        "parts",
        "records",
        "sequence",
        "size",
    )

    def __init__(self, loop: asyncio.AbstractEventLoop | None = None) -> None:
        self.records: list[NewRecord] = []
        self.size = BATCH_OVERHEAD
        self.attempts = 0
        self.compression: Compression | None = None
        """The codec, if the sender has chosen a codec in place of the producer's."""
        self.encoded = b""
        self.sequence = -1
        self.awaited: list[range] = []
        self.parts: dict[int, PendingBatch] = {}
        """The batches that replace this batch, by the index of their first record."""
        self._bounds: tuple[int, ...] = ()
        """The start of each part, and the end of the last. A part that waits again may take new records."""
        self.error: KafkaError | None = None
        self._waiters: list[asyncio.Future[None]] = []
        self.acknowledged: asyncio.Future[int] = (loop or asyncio.get_running_loop()).create_future()

    def add(self, record: NewRecord, size: int) -> Delivery:
        """Append a record of `size` bytes."""
        self.records.append(record)
        self.size += size
        return Delivery(self, len(self.records) - 1)

    def succeed(self, base_offset: int) -> None:
        """Complete the deliveries of all records in the batch."""
        if not self.acknowledged.done():
            self.acknowledged.set_result(base_offset)
            self._wake()

    def fail(self, error: KafkaError) -> None:
        """Fail the deliveries of all records in the batch."""
        if not self.acknowledged.done():
            self.error = error  # first: another thread takes a finished batch without an error for stored
            self.acknowledged.set_exception(error)
            self.acknowledged.exception()  # avoids asyncio's warning; `flush` and `send` raise the error too
            self._wake()

    def _wake(self) -> None:
        for waiter in self._waiters:
            if not waiter.done():
                waiter.set_result(None)
        self._waiters.clear()

    async def settled(self, indexes: range) -> KafkaError | None:
        """Wait until these records are stored or have failed, and return the first error."""
        if not self.acknowledged.done():
            # A future for each caller wakes one pass of the loop earlier than `shielded`.
            self._waiters.append(waiter := self.acknowledged.get_loop().create_future())
            await waiter
        error = self.error
        if self.parts:
            for part, within in self.parts_with(indexes):
                failure = await part.settled(within)
                error = error or failure
        return error

    def parts_with(self, indexes: range) -> Iterator[tuple[PendingBatch, range]]:
        """The parts that hold some of these records, with the records' indexes in each part."""
        bounds = self._bounds
        first = bisect_right(bounds, indexes.start) - 1
        last = bisect_left(bounds, indexes.stop)
        for start, stop in pairwise(bounds[first : last + 1]):
            if within := range(max(indexes.start - start, 0), min(indexes.stop, stop) - start):
                yield self.parts[start], within

    def split(self, limit: int, boundaries: Container[int] = ()) -> list[PendingBatch]:
        """Hand the records over to new batches of up to `limit` bytes. Each of `boundaries` begins one."""
        part = None
        for index, record in enumerate(self.records):
            size = record_size(record[1], record[2]) + (headers_size(record[3]) if len(record) == 4 else 0)
            if part is None or index in boundaries or not part.fits(size, limit):
                part = PendingBatch()
                self.parts[index] = part
                part.attempts = self.attempts
                part.compression = self.compression
            part.add(record, size)
        self._bounds = (*self.parts, len(self.records))
        for indexes in self.awaited:
            for part, within in self.parts_with(indexes):
                part.awaited.append(within)
        self.succeed(-1)
        return list(self.parts.values())

    def fits(self, size: int, limit: int) -> bool:
        """Whether a record of `size` bytes fits. The first record always fits."""
        return not self.records or (self.size + size <= limit and len(self.records) < MAX_RECORDS)

    def encode(
        self, producer: Producer, sequence: int, compression: Compression, *, transactional: bool
    ) -> int:
        """Encode the batch at `sequence`, and return the next sequence number.

        Retries send the same bytes.
        """
        self.sequence = sequence
        self.encoded = build_batch(
            self.records,
            compression=compression if self.compression is None else self.compression,
            producer_id=producer.producer_id,
            producer_epoch=producer.epoch,
            base_sequence=sequence,
            transactional=transactional,
        )
        return (sequence + len(self.records)) & MAX_SEQUENCE


class Delivery:
    """The pending result of one record. `await delivery` returns its offset, or -1 if unknown.

    Awaiting raises OutcomeUnknownError if the record may be stored, and another KafkaError if it is not.
    """

    __slots__ = ("_batch", "_index")

    def __init__(self, batch: PendingBatch, index: int) -> None:
        self._batch = batch
        self._index = index

    def __await__(self) -> Generator[Any, None, int]:
        yield from self._batch.settled(range(self._index, self._index + 1)).__await__()
        batch, index = self._locate()
        base = batch.acknowledged.result()
        return base + index if base >= 0 else -1

    def _locate(self) -> tuple[PendingBatch, int]:
        batch = self._batch
        index = self._index
        while batch.parts:
            batch, (index,) = next(batch.parts_with(range(index, index + 1)))
        return batch, index

    @property
    def begins_batch(self) -> bool:
        """True for the first record of a batch."""
        return self._index == 0

    @property
    def done(self) -> bool:
        """True once the record is acknowledged or has failed."""
        return self._locate()[0].acknowledged.done()


def headers_size(headers: Headers) -> int:
    """Estimate the bytes of a record's headers."""
    return sum(record_size(name.encode(), content) for name, content in headers)


def record_size(key: bytes | None, value: bytes | None) -> int:
    """Estimate a record's bytes. Raises TypeError for `str`, whose encoding is unknown."""
    if isinstance(key, str) or isinstance(value, str):
        raise TypeError("key and value of a record must be bytes, not text")
    return RECORD_OVERHEAD + len(key or b"") + len(value or b"")
