"""The column statistics of a manifest entry, with which readers skip files.

They come from the Parquet footer, so they cost no further pass over the rows. Only NaNs are counted here.
"""

import struct
import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from kraft.iceberg.arrow_types import field_id

MAX_COLUMNS: Final = 100
"""Only the oldest columns get statistics, as in Iceberg's Java library. Each commit rewrites a manifest."""
BOUND_LENGTH: Final = 16
"""The characters or bytes to which a bound is truncated."""
KINDS: Final = (
    "column_sizes",
    "value_counts",
    "null_value_counts",
    "nan_value_counts",
    "lower_bounds",
    "upper_bounds",
)
_FORMATS: Final = {"BOOLEAN": "?", "INT32": "<i", "INT64": "<q", "FLOAT": "<f", "DOUBLE": "<d"}
_BEFORE_SURROGATES: Final = 0xD7FF

Statistics = dict[str, Any]
"""For each of KINDS, a dictionary by field id."""


def count_nans(fields: Iterable[pa.Field], columns: Iterable[pa.ChunkedArray]) -> Counter[int]:
    """The NaNs of each floating-point field outside lists and maps, by id."""
    counts: Counter[int] = Counter()
    for field, values in zip(fields, columns, strict=True):
        if pa.types.is_struct(field.type):
            counts += count_nans(field.type, values.flatten())
        elif pa.types.is_floating(field.type):
            counts[field_id(field)] = pc.sum(pc.is_nan(values), min_count=0).as_py()
    return counts


def statistics_of(footer: pq.FileMetaData, schema: pa.Schema, nans: Mapping[int, int]) -> Statistics:
    """The statistics of a file that was written with this schema."""
    found: Statistics = {kind: {} for kind in KINDS}
    groups = [footer.row_group(index) for index in range(footer.num_row_groups)]
    plain = {
        field_id(field): (index, field.type)
        for index, field in enumerate(_leaves(schema))
        if not footer.schema.column(index).max_repetition_level
    }
    for number in sorted(plain)[:MAX_COLUMNS]:
        index, kind = plain[number]
        chunks = [group.column(index) for group in groups]
        parts = [chunk.statistics for chunk in chunks]
        found["column_sizes"][number] = sum(chunk.total_compressed_size for chunk in chunks)
        found["value_counts"][number] = footer.num_rows
        if pa.types.is_floating(kind):
            found["nan_value_counts"][number] = nans.get(number, 0)
        if not all(part is not None and part.has_null_count for part in parts):
            continue
        found["null_value_counts"][number] = sum(part.null_count for part in parts)
        filled = [part for part in parts if part.num_values]
        # Bounds exclude NaN, but in SQL engines NaN is the greatest number: `x > 5` must not skip the file.
        if filled and all(part.has_min_max for part in filled) and not nans.get(number):
            found["lower_bounds"][number], upper = _bounds(kind, filled)
            if upper is not None:
                found["upper_bounds"][number] = upper
    return found


def _leaves(fields: Iterable[pa.Field]) -> Iterator[pa.Field]:
    """The primitive fields, in the order of Parquet's columns."""
    for field in fields:
        if field.type.num_fields:
            yield from _leaves(map(field.type.field, range(field.type.num_fields)))
        else:
            yield field


def _bounds(kind: pa.DataType, parts: list[pq.Statistics]) -> tuple[bytes, bytes | None]:
    """The lower and the upper bound in Iceberg's binary single-value serialization."""
    values = [value for part in parts for value in (part.min_raw, part.max_raw)]
    if pa.types.is_decimal(kind):
        unscaled = [int.from_bytes(raw, signed=True) if isinstance(raw, bytes) else raw for raw in values]
        return _shortest(min(unscaled)), _shortest(max(unscaled))
    least = min(values)
    most = max(values)
    if pa.types.is_floating(kind):
        # Iceberg orders the two zeros.
        least = least or -0.0
        most = most or 0.0
    if layout := _FORMATS.get(parts[0].physical_type):
        return struct.pack(layout, least), struct.pack(layout, most)
    encoding, greatest = ("utf-8", sys.maxunicode) if pa.types.is_string(kind) else ("latin-1", 0xFF)
    try:
        lower = least.decode(encoding)[:BOUND_LENGTH]
        upper = _truncated_up(most.decode(encoding), greatest)
    except UnicodeDecodeError:
        return b"", None
    return lower.encode(encoding), None if upper is None else upper.encode(encoding)


def _shortest(number: int) -> bytes:
    return number.to_bytes(max(number, ~number).bit_length() // 8 + 1, signed=True)


def _truncated_up(text: str, greatest: int) -> str | None:
    """A text of at most BOUND_LENGTH characters that is not below `text`, if there is one."""
    if len(text) <= BOUND_LENGTH:
        return text
    prefix = text[:BOUND_LENGTH].rstrip(chr(greatest) + chr(_BEFORE_SURROGATES))
    return prefix[:-1] + chr(ord(prefix[-1]) + 1) if prefix else None
