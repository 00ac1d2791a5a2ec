"""Pending records of one partition: collected into a batch, encoded once, acknowledged together."""

from __future__ import annotations

import asyncio
from collections.abc import Generator
from typing import Any, NamedTuple

from kafkawire.compression import Compression
from kafkawire.errors import KafkaError
from kafkawire.records import NewRecord, build_batch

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
    """A batch that grows until it is full or its linger time ends."""

    __slots__ = ("acknowledged", "attempts", "encoded", "records", "size")

    def __init__(self) -> None:
        self.records: list[NewRecord] = []
        self.size = BATCH_OVERHEAD
        self.attempts = 0
        self.encoded = b""
        self.acknowledged: asyncio.Future[int] = asyncio.get_running_loop().create_future()

    def add(self, record: NewRecord, size: int) -> Delivery:
        """Append a record of `size` bytes."""
        self.records.append(record)
        self.size += size
        return Delivery(self, len(self.records) - 1)

    def fail(self, error: KafkaError) -> None:
        """Fail the deliveries of all records in the batch."""
        if not self.acknowledged.done():
            self.acknowledged.set_exception(error)
            self.acknowledged.exception()  # avoids asyncio's warning; `flush` and `send` raise the error too

    def fits(self, size: int, limit: int) -> bool:
        """Whether a record of `size` bytes fits. The first record always fits."""
        return not self.records or (self.size + size <= limit and len(self.records) < MAX_RECORDS)

    def encode(
        self, producer: Producer, sequence: int, compression: Compression, *, transactional: bool
    ) -> int:
        """Encode the batch at `sequence`, and return the next sequence number.

        Retries send the same bytes.
        """
        self.encoded = build_batch(
            self.records,
            compression=compression,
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
        acknowledged = self._batch.acknowledged
        if acknowledged.done():
            base = acknowledged.result()
        else:
            base = yield from asyncio.shield(acknowledged).__await__()
        return base + self._index if base >= 0 else -1

    @property
    def begins_batch(self) -> bool:
        """True for the first record of a batch."""
        return self._index == 0

    @property
    def done(self) -> bool:
        """True once the record is acknowledged or has failed."""
        return self._batch.acknowledged.done()


def record_size(key: bytes | None, value: bytes | None) -> int:
    """Estimate a record's bytes. Raises TypeError for `str`, whose encoding is unknown."""
    if isinstance(key, str) or isinstance(value, str):
        raise TypeError("key and value of a record are bytes, not text")
    return RECORD_OVERHEAD + len(key or b"") + len(value or b"")
