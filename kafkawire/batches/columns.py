"""Decodes the records of a batch in bulk, into one list for each field.

1. Records of equal size are extracted as a table (`uniform_runs`).
2. Other records take one loop, which inlines the common varints and checks each record's length.
3. `reader.parse_records` decodes a compacted batch, and names the fault of a batch that fails a check.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from kafkawire.aliases import Buffer
from kafkawire.batches.header import BatchHeader
from kafkawire.batches.reader import parse_records, read_headers
from kafkawire.batches.uniform_runs import uniform_runs
from kafkawire.codec.varints import read_varint, read_varlong

RecordHeaders = Sequence[tuple[str, bytes | None]]

_Fields = tuple[list[int], list[bytes | None], list[bytes | None], list[RecordHeaders]]
"""Timestamps, keys, values and headers."""

_LARGE_RECORD = 512
"""Record size in bytes from which slicing a memoryview is cheaper than copying."""

_NULL = 1
"""The length -1 as a zigzag varint."""

_ONE_BYTE = tuple((byte >> 1) ^ -(byte & 1) for byte in range(128))
"""The number that a varint of one byte stands for."""

_LOW_BITS = tuple(-(1 << 20) if byte & 1 else (byte & 127) >> 1 for byte in range(256))
"""The first byte's share of a length of two bytes. A negative length stays negative in the sum."""


class Columns(NamedTuple):
    """The fields of consecutive records, in the order of the fields of `Record`."""

    offsets: Sequence[int]
    timestamps: Sequence[int]
    keys: Sequence[bytes | None]
    values: Sequence[bytes | None]
    headers: Sequence[RecordHeaders]

    def part(self, wanted: slice) -> Columns:
        """The same range of records from each field."""
        offsets, timestamps, keys, values, headers = self
        return Columns(offsets[wanted], timestamps[wanted], keys[wanted], values[wanted], headers[wanted])


def has_every_offset(header: BatchHeader) -> bool:
    """Whether the batch's offsets are consecutive. Compaction leaves gaps."""
    return header.record_count == header.last_offset_delta + 1


def read_columns(payload: Buffer, header: BatchHeader) -> Columns:
    """Decode a batch's decompressed records section, which has passed `check_record_count`.

    Raises KafkaError(INVALID_RECORD).
    """
    if len(payload) < header.record_count * _LARGE_RECORD:
        payload = bytes(payload)
    if has_every_offset(header):
        with suppress(IndexError):
            if fields := _of_equal_sizes(payload, header) or _of_any_sizes(bytes(payload), header):
                timestamps, keys, values, headers = fields
                if header.log_append_time:
                    timestamps = [header.max_timestamp] * header.record_count
                return Columns(
                    range(header.base_offset, header.next_offset), timestamps, keys, values, headers
                )
    rows = [(*record[:4], tuple(record.headers)) for record in parse_records(bytes(payload), header)]
    return Columns(*zip(*rows, strict=True)) if rows else Columns((), (), (), (), ())


def _of_equal_sizes(payload: Buffer, header: BatchHeader) -> _Fields | None:
    runs = uniform_runs(payload, header.record_count)
    if runs is None:
        return None
    fields: _Fields = [], [], [], [()] * header.record_count
    timestamps, keys, values, _ = fields
    for run in runs:
        timestamps += run.timestamps(header.base_timestamp)
        keys += run.column(run.key)
        values += run.column(run.value)
    return fields


def _of_any_sizes(payload: bytes, header: BatchHeader) -> _Fields | None:
    count, base = header.record_count, header.base_timestamp
    timestamps = [base] * count
    keys: list[bytes | None] = [None] * count
    values = keys.copy()
    headers: list[RecordHeaders] = [()] * count
    end = 0
    for index in range(count):
        if (size := payload[end]) < 128:
            at, size = end + 1, _ONE_BYTE[size]
        elif (high := payload[end + 1]) < 128:
            at, size = end + 2, _LOW_BITS[size] + high * 64
        else:
            size, at = read_varint(payload, end)
        end = at + size
        if (delta := payload[at + 1]) < 128:
            at += 2
            if delta:
                timestamps[index] = base + _ONE_BYTE[delta]
        else:
            delta, at = read_varlong(payload, at + 1)
            timestamps[index] = base + delta
        while payload[at] > 127:  # the offset delta is the index
            at += 1
        if (size := payload[at + 1]) == _NULL:
            at += 2
        else:
            size, at = (_ONE_BYTE[size], at + 2) if size < 128 else read_varint(payload, at + 1)
            if size < 0:
                return None
            keys[index] = payload[at : (at := at + size)]
        if (size := payload[at]) < 128:
            at, size = at + 1, _ONE_BYTE[size]
        elif (high := payload[at + 1]) < 128:
            at, size = at + 2, _LOW_BITS[size] + high * 64
        else:
            size, at = read_varint(payload, at)
        if size >= 0:
            values[index] = payload[at : (at := at + size)]
        if payload[at]:
            headers[index], at = _headers(payload, at, end)
        if at + 1 != end or size < -1:
            return None
    return (timestamps, keys, values, headers) if end == len(payload) else None


def _headers(payload: bytes, at: int, end: int) -> tuple[RecordHeaders, int]:
    """A record's headers, and the position of their last byte."""
    found: list[tuple[str, bytes | None]] = []
    after = read_headers(payload, at, end, found)
    return tuple(found), after - 1
