"""Decodes fetched batches, skipping control records and, for `read_committed`, aborted records.

A broker lists the aborted transactions that overlap the fetched range. The client drops their records
(KIP-98).
"""

from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from kafkawire.aliases import Buffer
from kafkawire.batches.header import COMPRESSION_MASK
from kafkawire.batches.old_formats import as_record_batches
from kafkawire.batches.reader import check_record_count, records_section
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import (
    BATCH_OVERHEAD,
    BatchHeader,
    ControlType,
    DecodedRecord,
    check_crc,
    headers,
    parse_control_record,
    records,
)
from kraft.client.consuming.lazy_records import FetchedBatch, LazyRecords, batch_error
from kraft.client.consuming.offset_lookup import NO_EPOCH, Found

MAX_DECOMPRESSED = 32 * 1024 * 1024
"""Decompressed bytes of one partition's response after which the remaining batches are left for later."""

_SHARED_BATCH = 64 * 1024
"""Batches below this many bytes are copied, so that they do not keep the whole response in memory."""


class Decoded(NamedTuple):
    """Records of one partition, and the next offset to fetch.

    `epochs` has a pair (first offset, leader epoch) for each leader epoch among the batches.
    """

    records: Sequence[DecodedRecord]
    next_offset: int
    epochs: list[tuple[int, int]]

    def after(self, offset: int) -> Found:
        """The position after the record at `offset`."""
        epoch = NO_EPOCH
        for first, first_epoch in self.epochs:
            if first <= offset:
                epoch = first_epoch
        return Found(offset + 1, epoch)

    @property
    def end(self) -> Found:
        """The position after the last batch."""
        return self.after(self.next_offset - 1)


class Packed(NamedTuple):
    """Batches as the broker has sent them. `aborted` are (producer id, first offset)."""

    data: memoryview
    aborted: Sequence[tuple[int, int]] | None
    position: int | None = None
    """If known, the start of `data` within the object that it views."""


def decode(
    data: memoryview,
    position: int,
    aborted: Sequence[tuple[int, int]] | None,
    *,
    committed_only: bool,
) -> Decoded:
    """The records from offset `position` on. `aborted` are (producer id, first offset).

    Stops before a corrupt batch. If that batch is the first, raises KafkaError with its offset.
    """
    decoded = split_batches(data, position, aborted, committed_only=committed_only, lazy=False)
    return decoded._replace(records=list(decoded.records))


def split_batches(
    data: memoryview,
    position: int,
    aborted: Sequence[tuple[int, int]] | None,
    *,
    committed_only: bool,
    lazy: bool,
) -> Decoded:
    """Like `decode`, with `LazyRecords`. With `lazy`, a malformed record raises when it is accessed."""
    packed = Packed(data, aborted)
    return unpack(packed, position, MAX_DECOMPRESSED, committed_only=committed_only, lazy=lazy)[0]


def unpack(
    packed: Packed, position: int, limit: int, *, committed_only: bool, lazy: bool
) -> tuple[Decoded, int, Packed | None]:
    """Split batches until `limit` bytes are decompressed. Also returns those bytes, and the other batches."""
    data = as_record_batches(packed.data, limit)
    aborted = packed.aborted
    converted = 0 if data.obj is packed.data.obj else len(data)
    origin = None if converted else packed.position
    first_offset = position
    count = 0
    size = 0
    rest = None
    begins = (
        deque(sorted(aborted or (), key=lambda transaction: transaction[1])) if committed_only else deque()
    )
    dropped: set[int] = set()
    taken: list[FetchedBatch] = []
    epochs: list[tuple[int, int]] = []
    for start, header in headers(data):
        if size and size >= limit:
            still_aborted = [*((offset, -1) for offset in sorted(dropped)), *begins]
            rest = Packed(data[start:], still_aborted, None if origin is None else origin + start)
            break
        next_offset = header.next_offset
        while begins and begins[0][1] < next_offset:
            dropped.add(begins.popleft()[0])
        if header.is_control:
            if header.producer_id in dropped and _is_abort(data, start):
                dropped.discard(header.producer_id)
        elif next_offset > position and not (header.producer_id in dropped and header.is_transactional):
            is_compressed = header.attributes & COMPRESSION_MASK
            payload_at = None if origin is None or is_compressed else origin + start + BATCH_OVERHEAD
            try:
                batch = FetchedBatch(header, _payload(data, start, header), count, payload_at)
                if not lazy:
                    batch.columns()
            except KafkaError as error:
                if epochs:
                    break
                raise batch_error(header, error) from error
            taken.append(batch)
            count += header.record_count
            if is_compressed:
                size += len(batch.payload)
        if next_offset > position:
            position = next_offset
            if not epochs or epochs[-1][1] != header.partition_leader_epoch:
                epochs.append((header.base_offset, header.partition_leader_epoch))
    return Decoded(LazyRecords.from_offset(taken, first_offset), position, epochs), size + converted, rest


def _payload(data: memoryview, start: int, header: BatchHeader) -> Buffer:
    if not check_crc(data, start, header):
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "wrong checksum")
    size = header.size
    payload: Buffer = data[start + BATCH_OVERHEAD : start + size]
    if header.attributes & COMPRESSION_MASK:
        payload = records_section(header, data, start)
    elif size < _SHARED_BATCH:
        payload = bytes(payload)
    check_record_count(payload, header)
    return payload


def _is_abort(data: memoryview, start: int) -> bool:
    for record in records(data, start):
        return parse_control_record(record).kind is ControlType.ABORT
    return False  # compaction has emptied the batch
