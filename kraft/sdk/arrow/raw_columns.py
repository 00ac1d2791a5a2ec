"""Cuts record batches into Arrow arrays, without a Python object for each key or value.

1. A record kernel follows the records' lengths, and notes where each record starts.
2. Arrow's functions then decode each varint of all records at once.
3. Keys and values are copied out of the batches by their positions.

Batches that fail a check are left to the ordinary decoder, which names the fault.
"""

from array import array
from collections.abc import Iterable, Sequence
from itertools import chain, groupby
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from kafkawire.batches.columns import Columns
from kafkawire.errors import KafkaError
from kafkawire.kernels.decoding import record_starts
from kraft.client.consuming.lazy_records import FetchedBatch, batch_error

Span = tuple[FetchedBatch, range]
"""A batch, and the indexes of its wanted records."""

# Arrow would convert a Python number at each call.
_ZERO, _ONE, _TWO = (pa.scalar(number, pa.int64()) for number in range(3))
_NO_INDEX = pa.scalar(None, pa.int64())
_NO_BITS, _LOW_BITS = (pa.scalar(bits, pa.uint8()) for bits in (0, 127))
_SHIFTS = tuple(pa.scalar(shift, pa.int64()) for shift in range(7, 56, 7))
_FIRST_NUMBERS = pa.array(range(1 << 14), pa.int64())
_KINDS = pa.int64(), pa.int64(), pa.binary(), pa.binary()


class RawColumns(NamedTuple):
    """Offsets and timestamps as int64, keys and values as binary."""

    offsets: pa.Array
    timestamps: pa.Array
    keys: pa.Array
    values: pa.Array
    may_have_headers: bool = True


class _IrregularError(Exception):
    """A batch needs the ordinary decoder."""


def raw_columns(spans: Sequence[Span]) -> RawColumns:
    """The wanted records of these batches; raises KafkaError for a malformed batch."""
    if not spans:
        return RawColumns(*(pa.array([], kind) for kind in _KINDS))
    try:
        return _in_bulk(spans)
    except _IrregularError, IndexError, KafkaError, OverflowError, pa.ArrowException:
        fields = list(zip(*decoded_columns(spans), strict=True))
    return RawColumns(
        *(
            pa.array(list(chain(*field_values)), kind)
            for field_values, kind in zip(fields, _KINDS, strict=False)
        )
    )


def spans_since(spans: list[Span], since_ms: int) -> list[Span]:
    """The parts of the spans whose records have at least this timestamp."""
    is_recent = pc.greater_equal(raw_columns(spans).timestamps, pa.scalar(since_ms, pa.int64()))
    if not is_recent.false_count:
        return spans
    flags = iter(is_recent.to_pylist())
    kept = []
    for batch, wanted in spans:
        for is_kept, run in groupby(wanted, lambda _: next(flags)):
            if is_kept:
                indexes = list(run)
                kept.append((batch, range(indexes[0], indexes[-1] + 1)))
    return kept


def decoded_columns(spans: Iterable[Span]) -> Iterable[Columns]:
    """The wanted records as Python objects; raises KafkaError for a malformed batch."""
    for batch, wanted in spans:
        try:
            yield batch.columns().part(slice(wanted.start, wanted.stop))
        except KafkaError as error:
            raise batch_error(batch.header, error) from error


def row_numbers(count: int) -> pa.Array:
    """The numbers from 0 to `count` - 1."""
    if count <= len(_FIRST_NUMBERS):
        return _FIRST_NUMBERS.slice(0, count)
    return pc.subtract(pc.cumulative_sum(pa.repeat(_ONE, count)), _ONE)


def _in_bulk(spans: Sequence[Span]) -> RawColumns:
    payload = b"".join([batch.payload for batch, _ in spans])
    data = pa.Array.from_buffers(pa.uint8(), len(payload), [None, pa.py_buffer(payload)])
    sizes, attributes = _varints(data, _int64s(_starts(payload, spans)))
    time_deltas, at = _varints(data, pc.add(attributes, _ONE))
    offset_deltas, at = _varints(data, at)
    key_sizes, keys = _varints(data, at)
    key_ends = _ends(keys, key_sizes)
    value_sizes, values = _varints(data, key_ends)
    value_ends = _ends(values, value_sizes)
    spare = pc.subtract(pc.add(attributes, sizes), value_ends)  # the headers, after their count
    has_no_headers = pc.equal(data.take(value_ends), _NO_BITS)
    if pc.min(spare).as_py() < 1 or not has_no_headers.equals(pc.equal(spare, _ONE)):
        raise _IrregularError
    headers = [batch.header for batch, _ in spans]
    if any(header.log_append_time for header in headers):
        time_deltas = pc.multiply(
            time_deltas, _repeated([not header.log_append_time for header in headers], spans)
        )
    times = [header.max_timestamp if header.log_append_time else header.base_timestamp for header in headers]
    return RawColumns(
        pc.add(_repeated([header.base_offset for header in headers], spans), offset_deltas),
        pc.add(_repeated(times, spans), time_deltas),
        _cut(payload, keys, key_ends, key_sizes),
        _cut(payload, values, value_ends, value_sizes),
        bool(has_no_headers.false_count),
    )


def _starts(payload: bytes, spans: Sequence[Span]) -> array[int]:
    """The position of each wanted record in the joined payloads."""
    starts = array("q")
    end = 0
    for batch, wanted in spans:
        found = record_starts(payload, end, wanted.stop)
        reached = found.pop()
        end = end + len(batch.payload)
        if reached > end or (reached < end and wanted.stop == len(batch.offsets)):
            raise _IrregularError
        starts.fromlist(found[wanted.start :] if wanted.start else found)
    return starts


def _varints(data: pa.Array, at: pa.Array) -> tuple[pa.Array, pa.Array]:
    """The zigzag varint at each position, and the position after each varint."""
    byte = data.take(at)
    number = pc.bit_wise_and(byte, _LOW_BITS).cast(pa.int64())
    at = pc.add(at, _ONE)
    for shift in _SHIFTS:
        continues = pc.greater(byte, _LOW_BITS)
        if not continues.true_count:
            sign = pc.negate(pc.bit_wise_and(number, _ONE))
            return pc.bit_wise_xor(pc.shift_right(number, _ONE), sign), at
        byte = pc.if_else(continues, data.take(at), _NO_BITS)
        number = pc.add(number, pc.shift_left(pc.bit_wise_and(byte, _LOW_BITS).cast(pa.int64()), shift))
        at = pc.add(at, continues.cast(pa.int64()))
    raise _IrregularError


def _ends(starts: pa.Array, sizes: pa.Array) -> pa.Array:
    """The position after each field. The size -1 means null."""
    if (smallest := pc.min(sizes).as_py()) < -1:
        raise _IrregularError
    return pc.add(starts, sizes if smallest >= 0 else pc.max_element_wise(sizes, _ZERO))


def _cut(payload: bytes, starts: pa.Array, ends: pa.Array, sizes: pa.Array) -> pa.Array:
    """Copy fields. The payload counts as an array in which every second item is a field."""
    count = len(starts)
    is_null = pc.less(sizes, _ZERO)
    if is_null.true_count == count:
        return pa.nulls(count, pa.binary())
    bounds = array("i", bytes(8 * count))
    for first, positions in enumerate((starts, ends)):
        bounds[first::2] = array("i", positions.cast(pa.int32()).buffers()[1][: 4 * count].to_pybytes())
    buffers = [None, pa.py_buffer(bounds), pa.py_buffer(payload)]
    indexes = pc.multiply(row_numbers(count), _TWO)
    if is_null.true_count:
        indexes = pc.if_else(is_null, _NO_INDEX, indexes)
    return pa.Array.from_buffers(pa.binary(), 2 * count - 1, buffers).take(indexes)


def _repeated(numbers: Sequence[int], spans: Sequence[Span]) -> pa.Array:
    """A number of each batch, once for each wanted record."""
    result = array("q")
    for number, (_, wanted) in zip(numbers, spans, strict=True):
        result += array("q", (number,)) * len(wanted)
    return _int64s(result)


def _int64s(numbers: array[int]) -> pa.Array:
    return pa.Array.from_buffers(pa.int64(), len(numbers), [None, pa.py_buffer(numbers)])
