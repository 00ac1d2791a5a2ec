"""The way from a schema's values to Arrow, which the reference decoder and the fast decoder share."""

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

MAX_DEPTH: Final = 16
"""Levels of nesting. Deeper values become JSON text."""
MAX_FIELDS: Final = 1000
"""Fields of one table, at all levels together."""
MOMENT: Final = pa.timestamp("us", "UTC")
LOCAL_TIME: Final = pa.timestamp("us")
_HINTS: Final = b"kraft.hints"


def same(value: Any) -> Any:
    """The value itself."""
    return value


class Shape(NamedTuple):
    """One type of a schema. Both decoders make an array of the type `stored`, and `finish` completes it."""

    stored: pa.DataType
    finish: Callable[[pa.Array], pa.Array] = same
    plain: Callable[[Any], Any] = same
    """Turns a value of the reference decoder, other than None, into an item for `pa.array`."""
    is_fast: bool = True

    def item(self, value: Any) -> Any:
        """The item for `pa.array`."""
        return None if value is None else self.plain(value)


class FieldBudget:
    """Counts the fields of a schema. Named types that use each other twice would otherwise never end."""

    def __init__(self) -> None:
        self._left = MAX_FIELDS

    def spend(self) -> None:
        """Count a field."""
        self._left -= 1

    @property
    def is_spent(self) -> bool:
        """Whether a table has no room for further fields, so that nested types need not be expanded."""
        return self._left < 0


class Hints(msgspec.Struct, frozen=True):
    """What a schema says about a field across its versions. See the same names of a column's `Origin`."""

    aliases: tuple[str, ...] = ()
    required_by: str = ""
    default: Any = None
    has_default: bool = False


def hints_of(field: pa.Field) -> Hints:
    """The hints that a field of decoded structs carries."""
    return msgspec.json.decode((field.metadata or {}).get(_HINTS, b"{}"), type=Hints)


def struct_of(
    columns: Mapping[str, pa.Array], like: pa.Array, metadata: Mapping[str, Any] | None = None
) -> pa.Array:
    """A struct array that is null where `like` is null. `metadata` has that of each field."""
    if not columns:
        return pa.array([{} if is_valid else None for is_valid in like.is_valid().to_pylist()], pa.struct([]))
    mask = like.is_null() if like.null_count else None
    fields = [
        pa.field(name, part.type, metadata=(metadata or {}).get(name)) for name, part in columns.items()
    ]
    return pa.StructArray.from_arrays(list(columns.values()), fields=fields, mask=mask)


def fields_of(structs: pa.Array) -> dict[str, pa.Array]:
    """The array of each field. A field is null where its struct is null."""
    return {field.name: part for field, part in zip(structs.type, structs.flatten(), strict=True)}


def entries_of(lists: pa.Array) -> tuple[pa.Array, pa.Array]:
    """The offsets of lists or maps, counted from 0, and the items that these offsets select."""
    offsets = lists.offsets
    first = offsets[0]
    end = offsets[-1]
    return pc.subtract(offsets, first), lists.values.slice(first.as_py(), end.as_py() - first.as_py())


def with_items(lists: pa.Array, change: Callable[[pa.Array], pa.Array]) -> pa.Array:
    """The lists with changed items."""
    offsets, items = entries_of(lists)
    return pa.ListArray.from_arrays(offsets, change(items), mask=lists.is_null())


def with_entries(
    maps: pa.Array, change_keys: Callable[[pa.Array], pa.Array], change_values: Callable[[pa.Array], pa.Array]
) -> pa.Array:
    """Maps with changed keys and values, from maps or from lists of pairs."""
    offsets, entries = entries_of(maps)
    keys, values = entries.flatten()
    return pa.MapArray.from_arrays(offsets, change_keys(keys), change_values(values), mask=maps.is_null())


def struct_shape(
    fields: Mapping[str, Shape], read: Callable[[Any, str], Any], hints: Mapping[str, Hints] | None = None
) -> Shape:
    """A record. `read` takes a field's value from a decoded record."""
    metadata = {name: {_HINTS: msgspec.json.encode(hint)} for name, hint in (hints or {}).items()}

    def finish(structs: pa.Array) -> pa.Array:
        parts = fields_of(structs)
        return struct_of(
            {name: shape.finish(parts[name]) for name, shape in fields.items()}, structs, metadata
        )

    return Shape(
        pa.struct([(name, shape.stored) for name, shape in fields.items()]),
        finish,
        lambda record: {name: shape.item(read(record, name)) for name, shape in fields.items()},
        bool(fields) and all(shape.is_fast for shape in fields.values()),
    )


def list_shape(item: Shape) -> Shape:
    """A list."""
    return Shape(
        pa.list_(item.stored),
        lambda lists: with_items(lists, item.finish),
        lambda items: list(map(item.item, items)),
        item.is_fast,
    )


def map_shape(key: Shape, value: Shape) -> Shape:
    """A map."""
    return Shape(
        pa.map_(key.stored, value.stored),
        lambda maps: with_entries(maps, key.finish, value.finish),
        lambda entries: [(name, value.item(entries[name])) for name in entries],
        value.is_fast,
    )
