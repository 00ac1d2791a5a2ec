"""Decodes the records of a batch in bulk, into one list for each field."""

from collections.abc import Sequence
from typing import NamedTuple

from kafkawire.aliases import Buffer
from kafkawire.batches.header import BatchHeader
from kafkawire.batches.uniform_runs import uniform_runs
from kafkawire.kernels import IS_COMPILED
from kafkawire.kernels.decoding import decode_columns

RecordHeaders = Sequence[tuple[str, bytes | None]]

_LARGE_RECORD = 512
"""Record size in bytes from which slicing a memoryview is cheaper than copying."""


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


def read_columns(payload: Buffer, header: BatchHeader, position: int | None = None) -> Columns:
    """Decode a batch's decompressed records section, which has passed `check_record_count`.

    The kernel reads only `bytes`. If the payload is a view of `bytes`, its `position` in them saves a copy.
    Raises KafkaError(INVALID_RECORD).
    """
    count = header.record_count
    is_dense = has_every_offset(header)
    offsets = range(header.base_offset, header.next_offset)
    columns = None
    if is_dense and not IS_COMPILED:
        columns = _of_equal_sizes(payload, offsets, header.base_timestamp)
    if columns is None:
        data = payload.obj if isinstance(payload, memoryview) else None
        if position is None or not isinstance(data, bytes):
            data = bytes(payload)
            position = 0
        base_offset = None if is_dense else header.base_offset
        sparse, timestamps, keys, values, headers = decode_columns(
            data, count, base_offset, header.base_timestamp, position, position + len(payload)
        )
        columns = tuple.__new__(Columns, (offsets if is_dense else sparse, timestamps, keys, values, headers))
    return columns._replace(timestamps=[header.max_timestamp] * count) if header.log_append_time else columns


def _of_equal_sizes(payload: Buffer, offsets: range, base_timestamp: int) -> Columns | None:
    """A shortcut that is several times faster than the uncompiled kernel. None if it does not apply."""
    if len(payload) < len(offsets) * _LARGE_RECORD:
        payload = bytes(payload)
    try:
        runs = uniform_runs(payload, len(offsets))
    except IndexError:
        return None
    if runs is None:
        return None
    timestamps: list[int] = []
    keys: list[bytes | None] = []
    values: list[bytes | None] = []
    for run in runs:
        timestamps += run.timestamps(base_timestamp)
        keys += run.column(run.key)
        values += run.column(run.value)
    return Columns(offsets, timestamps, keys, values, [()] * len(offsets))
