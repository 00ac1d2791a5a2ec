"""Decodes records of equal size without a loop over the records.

Records with the same field lengths form a table with a fixed stride. A strided slice then checks one byte of
all records at once, and `struct` cuts out a field of all records. A batch of such records has a few runs,
because the varints of the offset and the timestamp grow.

Only an installation without compiled kernels takes this shortcut.
"""

from struct import iter_unpack
from typing import NamedTuple

from kafkawire.aliases import Buffer
from kafkawire.codec.varints import read_varint, read_varlong

_RECORDS_PER_RUN = 16
"""The mean length of runs below which decoding record by record is faster."""

_HIGH_BIT = bytes(byte >> 7 for byte in range(256))


class _Field(NamedTuple):
    """A field's position within its record, and its size; -1 for null."""

    start: int
    size: int


class UniformRun(NamedTuple):
    """`length` records without headers in `table`, each `stride` bytes long."""

    table: memoryview
    length: int
    stride: int
    timestamp: _Field
    key: _Field
    value: _Field

    def column(self, field: _Field) -> list[bytes] | list[None]:
        """The key or the value of each record."""
        return [None] * self.length if field.size < 0 else self._cut(field)

    def timestamps(self, base: int) -> list[int]:
        """The timestamp of each record."""
        if self.timestamp.size == 1:
            small = bytes(self.table[self.timestamp.start :: self.stride])
            by_byte = {byte: base + read_varlong(bytes([byte]), 0)[0] for byte in set(small)}
            return [by_byte[byte] for byte in small]
        deltas = self._cut(self.timestamp)
        decoded = {delta: base + read_varlong(delta, 0)[0] for delta in set(deltas)}
        return [decoded[delta] for delta in deltas]

    def _cut(self, field: _Field) -> list[bytes]:
        layout = f"{field.start}x{field.size}s{self.stride - field.start - field.size}x"
        return [content for (content,) in iter_unpack(layout, self.table)]


def uniform_runs(payload: Buffer, count: int) -> list[UniformRun] | None:
    """Split a records section of `count` records into runs; None if sizes differ or a record has headers.

    A truncated record raises IndexError, and an overlong varint KafkaError.
    """
    runs: list[UniformRun] = []
    start = 0
    for _ in range(min(count // _RECORDS_PER_RUN, 8)):
        run = _run_at(payload, start)
        if run is None or (runs and (run.key.size, run.value.size) != (runs[0].key.size, runs[0].value.size)):
            return None
        runs.append(run)
        start += len(run.table)
        if start == len(payload):
            return runs if sum(found_run.length for found_run in runs) == count else None
    return None


def _run_at(payload: Buffer, start: int) -> UniformRun | None:
    size, attributes = read_varint(payload, start)
    _, offset = read_varlong(payload, attributes + 1)
    _, key_length = read_varint(payload, offset)
    key_size, key = read_varint(payload, key_length)
    value_length = key + max(key_size, 0)
    value_size, value = read_varint(payload, value_length)
    last = value + max(value_size, 0)
    if payload[last] or last + 1 != attributes + size or min(key_size, value_size) < -1:
        return None
    stride = last + 1 - start
    length = (len(payload) - start) // stride
    for at in (*range(start, key), *range(value_length, value), last):
        column = bytes(payload[at : start + length * stride : stride])
        if attributes < at < key_length:  # the deltas differ, but must have the same widths
            column = column.translate(_HIGH_BIT)
        if column != column[:1] * length:
            length -= len(column.lstrip(column[:1]))
    return UniformRun(
        memoryview(payload)[start : start + length * stride],
        length,
        stride,
        _Field(attributes + 1 - start, offset - attributes - 1),
        _Field(key - start, key_size),
        _Field(value - start, value_size),
    )
