"""Decodes fetched batches, skipping control records and, for `read_committed`, aborted records.

A broker lists the aborted transactions that overlap the fetched range. The client drops their records
(KIP-98).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import (
    BatchHeader,
    ControlType,
    Record,
    check_crc,
    headers,
    parse_control_record,
    records,
)
from kraft.client.consuming.offset_lookup import NO_EPOCH, Found


class Decoded(NamedTuple):
    """Records of one partition, and the next offset to fetch.

    `epochs` has a pair (first offset, leader epoch) for each leader epoch among the batches.
    """

    records: list[Record]
    next_offset: int
    epochs: list[tuple[int, int]]

    def after(self, offset: int) -> Found:
        """The position after the record at `offset`."""
        epoch = NO_EPOCH
        for first, each in self.epochs:
            if first <= offset:
                epoch = each
        return Found(offset + 1, epoch)

    @property
    def end(self) -> Found:
        """The position after the last batch."""
        return self.after(self.next_offset - 1)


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
    begins = deque(sorted(aborted or (), key=lambda each: each[1])) if committed_only else deque()
    dropped: set[int] = set()
    taken: list[Record] = []
    epochs: list[tuple[int, int]] = []
    for start, header in headers(data):
        while begins and begins[0][1] <= header.last_offset:
            dropped.add(begins.popleft()[0])
        if header.is_control:
            if header.producer_id in dropped and _is_abort(data, start):
                dropped.discard(header.producer_id)
        elif header.next_offset > position and not (
            header.is_transactional and header.producer_id in dropped
        ):
            try:
                taken += _records_from(position, data, start, header)
            except KafkaError as error:
                if epochs:
                    break
                raise KafkaError(
                    error.code, f"the batch at offset {header.base_offset}: {error.message}"
                ) from error
        if header.next_offset > position:
            position = header.next_offset
            if not epochs or epochs[-1][1] != header.partition_leader_epoch:
                epochs.append((header.base_offset, header.partition_leader_epoch))
    return Decoded(taken, position, epochs)


def _records_from(position: int, data: memoryview, start: int, header: BatchHeader) -> list[Record]:
    if not check_crc(data, start, header):
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "wrong checksum")
    held = records(data, start, header=header)
    if header.base_offset >= position:
        return list(held)
    return [record for record in held if record.offset >= position]


def _is_abort(data: memoryview, start: int) -> bool:
    for record in records(data, start):
        return parse_control_record(record).kind is ControlType.ABORT
    return False  # compaction has emptied the batch
