"""Makes columns of values whose type says nothing about their fields, such as those of `kraft.JSON`."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from typing import Any

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

NamedArrays = dict[str, pa.Array]

_NATIVE = (bytes, bytearray, datetime, date, time, timedelta)
UNFIT = (pa.ArrowException, OverflowError, TypeError)
_ALIKE: dict[type, type] = {int: float, tuple: list, bytearray: bytes}
"""Types that share a column with another type. Arrow refuses an integer that a float would round."""


def as_text(value: object) -> str:
    """A string itself, and any other value as JSON."""
    plain = value if isinstance(value, str) else msgspec.to_builtins(value, enc_hook=_described)
    return plain if isinstance(plain, str) else msgspec.json.encode(plain).decode()


def _described(value: Any) -> object:
    if hasattr(value, "model_dump"):
        return dict(value)
    if hasattr(value, "ListFields"):  # a Protobuf message
        return {field.name: _protobuf_field(value, field) for field in value.DESCRIPTOR.fields}
    if isinstance(value, Mapping):
        return dict(value)
    return list(value) if isinstance(value, Sequence) else str(value)


def _protobuf_field(message: Any, field: Any) -> object:
    return None if field.has_presence and not message.HasField(field.name) else getattr(message, field.name)


def inferred_columns(values: Sequence[object]) -> NamedArrays:
    """A column for each key of the values that are objects, and the column `value` for other values."""
    rows: list[Any] = msgspec.to_builtins(values, builtin_types=_NATIVE, str_keys=True, enc_hook=_described)
    rows = [_as_object(row) for row in rows]
    names = dict.fromkeys(name for row in rows for name in row)
    return {name: inferred_array([row.get(name) for row in rows]) for name in names}


def _as_object(row: object) -> dict[str, object]:
    if isinstance(row, dict):
        return row
    return {} if row is None else {"value": row}


def inferred_array(items: Sequence[object]) -> pa.Array:
    """An array of the items' common type, or else of text."""
    if _have_one_type(items):
        with suppress(*UNFIT):
            return pa.array(items)
    return pa.array([None if item is None else as_text(item) for item in items], pa.string())


def _have_one_type(items: Sequence[object]) -> bool:
    """Whether the items agree at every depth. Arrow would store True as 1.0, or a number as a date."""
    columns: list[Sequence[Any]] = [items]
    while columns:
        present = [value for value in columns.pop() if value is not None]
        kinds = {_ALIKE.get(value_type, value_type) for value_type in set(map(type, present))}
        if len(kinds) > 1:
            return False
        if list in kinds:
            columns.append([item for sequence in present for item in sequence])
        elif dict in kinds:
            fields: defaultdict[object, list[object]] = defaultdict(list)
            for mapping in present:
                for name, item in mapping.items():
                    fields[name].append(item)
            columns += fields.values()
    return True


def joined(pieces: Sequence[pa.Array]) -> pa.ChunkedArray:
    """One column of arrays whose types may differ."""
    if all(piece.type == pieces[0].type for piece in pieces):
        return pa.chunked_array(pieces)
    try:
        return pa.concat_tables([pa.table({"": piece}) for piece in pieces], promote_options="permissive")[0]
    except UNFIT:
        return pa.chunked_array([inferred_array([item for piece in pieces for item in piece.to_pylist()])])


def without_empty_structs(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Make maps of objects that never have a field. DuckDB and Parquet refuse a table with such a struct."""
    if "struct<>" not in str(column.type):
        return column
    kind = _with_maps(column.type)
    return pa.chunked_array([pa.array(chunk.to_pylist(), kind) for chunk in column.chunks], kind)


def _with_maps(kind: pa.DataType) -> pa.DataType:
    if pa.types.is_struct(kind):
        fields = [(field.name, _with_maps(field.type)) for field in kind]
        return pa.struct(fields) if fields else pa.map_(pa.string(), pa.string())
    if pa.types.is_map(kind):
        return pa.map_(kind.key_type, _with_maps(kind.item_type))
    return pa.list_(_with_maps(kind.value_type)) if pa.types.is_list(kind) else kind


def without_times(kind: pa.DataType) -> pa.DataType:
    """Undo the JSON parser's guess that text is a timestamp. The guess would differ between records."""
    if pa.types.is_struct(kind):
        return pa.struct([(field.name, without_times(field.type)) for field in kind])
    if pa.types.is_list(kind):
        return pa.list_(without_times(kind.value_type))
    return pa.string() if pa.types.is_timestamp(kind) else kind


def may_be_rounded(array: pa.Array) -> bool:
    """Whether the JSON parser may have rounded an integer: one beyond 64 bits, or one among floats."""
    return any(
        pa.types.is_floating(leaf.type) and (pc.max(pc.abs(leaf)).as_py() or 0) >= 2**53
        for leaf in leaves(array)
    )


def leaves(array: pa.Array) -> Iterator[pa.Array]:
    """The arrays of scalars inside structs and lists."""
    if pa.types.is_struct(array.type):
        for child in array.flatten():
            yield from leaves(child)
    elif pa.types.is_list(array.type):
        yield from leaves(array.values)
    else:
        yield array
