"""Lets a table's schema grow, and fits rows into that schema.

A schema is an Arrow schema whose fields carry Iceberg's ids. All columns are optional, and no column is ever
dropped or renamed. A field takes the first of these names that is free, or that has a fitting column:

1. its own name, such as `price`
2. its name with its type, such as `price_string`
3. that name with a number, such as `price_string_2`

There is one exception. JSON writes the price 10.0 as `10`, so a field may show its first fraction only after
some commits. Iceberg cannot widen `long` to `double`. A small table therefore replaces the field by a new
field of the same name, and rewrites its files.

A name is not free if another column differs only in case, since DuckDB and Spark would refuse the table.
Nor are both `a.b` and a nested column `a` allowed, since Iceberg joins nested names with dots, and Spark
refuses two fields of one full name. The names with a type have `_` for each dot.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc

from kraft.sdk.arrow.decoders.shapes import (
    LOCAL_TIME,
    MAX_FIELDS,
    MOMENT,
    fields_of,
    with_entries,
    with_items,
)

OWN_COLUMNS: Final = {
    "_key": pa.binary(),
    "_kafka_partition": pa.int32(),
    "_offset": pa.int64(),
    "_timestamp": MOMENT,
    "_headers": pa.list_(pa.struct([("name", pa.string()), ("value", pa.binary())])),
    "_error": pa.string(),
    "_value": pa.binary(),
}
"""The columns of each table. Their types never change."""
_OF_SPARK: Final = (
    "_partition",
    "_file",
    "_pos",
    "_deleted",
    "_spec_id",
    "_row_id",
    "_last_updated_sequence_number",
)
"""Iceberg's metadata columns. Spark refuses to read a table's column of such a name."""
_RESERVED: Final = dict.fromkeys(_OF_SPARK, pa.null()) | OWN_COLUMNS

MAX_NAME_CHARACTERS: Final = 1000
"""Each version's metadata repeat all names, for ever."""

_ID: Final = b"PARQUET:field_id"
_NAMES: Final = {
    pa.bool_(): "boolean",
    pa.int32(): "int",
    pa.int64(): "long",
    pa.float32(): "float",
    pa.float64(): "double",
    pa.string(): "string",
    pa.binary(): "binary",
    pa.date32(): "date",
    MOMENT: "timestamptz",
    LOCAL_TIME: "timestamp",
}
_TYPES: Final = {name: kind for kind, name in _NAMES.items()}
_WIDER: Final = {(pa.int32(), pa.int64()), (pa.float32(), pa.float64())}
"""The promotions that Iceberg allows, beside those of decimals."""


class _MisfitError(Exception):
    """Values need another column."""


class _FullError(Exception):
    """The table has MAX_FIELDS fields."""


def field_id(field: pa.Field) -> int:
    """Iceberg's id of a field."""
    return int(field.metadata[_ID])


def with_id(name: str, kind: pa.DataType, number: int, *, nullable: bool = True) -> pa.Field:
    """A field with Iceberg's id."""
    return pa.field(name, kind, nullable, {_ID: str(number)})


class Columns:
    """A schema that grows. `last_id` is the highest id so far."""

    def __init__(self, schema: pa.Schema | None = None, last_id: int = 0) -> None:
        self.last_id = last_id
        self.may_become_double: Callable[[str], bool] = lambda _: False
        """Whether the whole numbers of a field, by its name, may be stored again as doubles."""
        self.has_replaced_field = False
        """Whether a field has a new id. Its values in the existing files are then lost, unless rewritten."""
        own = schema or [self._new(name, pa.nulls(0, kind)) for name, kind in OWN_COLUMNS.items()]
        self.schema = pa.schema(own)

    def place(self, values: pa.Array) -> tuple[dict[str, pa.Array], list[pa.Array]]:
        """Add the columns that these structs need.

        Returns the values by the names of their columns, and the fields for which the table has no room.
        """
        fields = [field for field in self.schema if field.name not in OWN_COLUMNS]
        placed, left_out = self._place(fields, values, reserved=_RESERVED)
        self.schema = pa.schema([*fields, *map(self.schema.field, OWN_COLUMNS)])
        return placed, left_out

    def _place(
        self, fields: list[pa.Field], structs: pa.Array, reserved: Mapping[str, pa.DataType]
    ) -> tuple[dict[str, pa.Array], list[pa.Array]]:
        placed: dict[str, pa.Array] = {}
        left_out = []
        positions = {field.name.casefold(): number for number, field in enumerate(fields)}
        for name, values in fields_of(structs).items():
            is_untyped = _is_untyped(values.type)  # nulls and empty lists make no column, but may use one
            if not is_untyped and (len(name) > MAX_NAME_CHARACTERS or "\0" in name):
                left_out.append(values)  # a zero byte would end the name on its way to DuckDB
                continue
            for candidate in [name] if is_untyped else _candidates(name, values.type):
                at = positions.get(candidate.casefold())
                is_other_case = at is not None and fields[at].name != candidate
                if candidate.casefold() in reserved or candidate in placed or is_other_case:
                    continue
                if at is None and (is_untyped or _shares_a_path(candidate, values.type, fields, reserved)):
                    continue
                before = self.last_id
                try:
                    field = self._new(candidate, values) if at is None else fields[at]
                    field, placed[candidate] = self._fit(field, values)
                except _MisfitError:
                    self.last_id = before
                    continue
                except _FullError:
                    self.last_id = before
                    left_out.append(values)
                    break
                at = positions.setdefault(candidate.casefold(), len(fields))
                fields[at : at + 1] = [field]
                break
        return placed, left_out

    def _new(self, name: str, values: pa.Array, *, nullable: bool = True) -> pa.Field:
        if self.last_id >= MAX_FIELDS:
            raise _FullError
        number = self.last_id = self.last_id + 1
        kind = values.type
        if pa.types.is_struct(kind):
            fields: list[pa.Field] = []
            if self._place(fields, values, {})[1]:
                raise _FullError
            kind = pa.struct(fields) if fields else pa.string()
        elif pa.types.is_map(kind):
            keys = self._new("key", values.keys, nullable=False)
            kind = pa.map_(keys, self._new("value", values.items))
        elif pa.types.is_list(kind):
            kind = pa.list_(self._new("element", values.values))
        return with_id(name, kind, number, nullable=nullable)

    def _fit(self, field: pa.Field, values: pa.Array) -> tuple[pa.Field, pa.Array]:
        """The grown field, and the values under the field's names. Raises _MisfitError or _FullError."""
        have, new = field.type, values.type
        if have == new and not have.num_fields:
            return field, values
        if pa.types.is_null(new):
            return field, pa.nulls(len(values), have)
        if new == pa.struct([]) and have == pa.string():
            return field, pc.if_else(values.is_valid(), "{}", pa.scalar(None, pa.string()))
        if pa.types.is_struct(have) and pa.types.is_struct(new):
            fields = list(have)
            placed, left_out = self._place(fields, values, {})
            if left_out:
                raise _FullError
            return field.with_type(pa.struct(fields)), _struct(placed, pa.struct(fields), values)
        grown: list[pa.Field] = []

        def fit_part(part: pa.Field, items: pa.Array) -> pa.Array:
            part, items = self._fit(part, items)
            grown.append(part)
            return items

        if pa.types.is_map(have) and pa.types.is_map(new):
            values = with_entries(
                values, lambda keys: fit_part(have.key_field, keys), lambda it: fit_part(have.item_field, it)
            )
            return field.with_type(pa.map_(*grown)), values
        if pa.types.is_list(have) and pa.types.is_list(new):
            values = with_items(values, lambda items: fit_part(have.value_field, items))
            return field.with_type(pa.list_(*grown)), values
        if (have, new) in _WIDER or _is_longer_decimal(new, have):
            return field.with_type(new), values
        if pa.types.is_integer(have) and new == pa.float64() and self.may_become_double(field.name):
            replacement, self.has_replaced_field = (
                self._new(field.name, values, nullable=field.nullable),
                True,
            )
            return replacement, values
        is_whole_number = pa.types.is_integer(new) and have == pa.float64()
        if (new, have) in _WIDER or _is_longer_decimal(have, new) or is_whole_number:
            try:
                return field, values.cast(have)
            except pa.ArrowInvalid:  # a double would round the integer
                pass
        raise _MisfitError


def _is_longer_decimal(one: pa.DataType, other: pa.DataType) -> bool:
    are_decimals = pa.types.is_decimal(one) and pa.types.is_decimal(other)
    return bool(are_decimals and one.scale == other.scale and one.precision > other.precision)


def _is_untyped(kind: pa.DataType) -> bool:
    if pa.types.is_map(kind):
        return _is_untyped(kind.item_type)
    if pa.types.is_struct(kind):
        return bool(kind.num_fields) and all(_is_untyped(field.type) for field in kind)
    return _is_untyped(kind.value_type) if pa.types.is_list(kind) else bool(pa.types.is_null(kind))


def _shares_a_path(
    name: str, kind: pa.DataType, fields: list[pa.Field], reserved: Mapping[str, pa.DataType]
) -> bool:
    """Whether a new column and one of its neighbours are named like a nested column and a part of it."""

    def encloses(outer: str, outer_kind: pa.DataType, inner: str) -> bool:
        return inner.casefold().startswith(f"{outer.casefold()}.") and bool(outer_kind.num_fields)

    others = {**reserved, **{field.name: field.type for field in fields}}
    return any(encloses(name, kind, other) or encloses(other, others[other], name) for other in others)


def _candidates(name: str, kind: pa.DataType) -> Iterator[str]:
    if name:
        yield name
    if kind == pa.struct([]):  # Parquet has no struct without fields
        kind = pa.string()
    kind_name = _NAMES.get(kind) or str(kind).partition("<")[0].partition("128")[0]
    typed = f"{name.replace('.', '_')}_{kind_name}"
    yield typed
    yield from (f"{typed}_{number}" for number in itertools.count(2))


def _struct(parts: Mapping[str, pa.Array], kind: pa.DataType, like: pa.Array) -> pa.Array:
    arrays = [widened(parts.get(field.name), field.type, len(like)) for field in kind]
    return pa.StructArray.from_arrays(arrays, fields=list(kind), mask=like.is_null())


def widened(values: pa.Array | None, kind: pa.DataType, count: int) -> pa.Array:
    """The values of a column, in a later type of that column."""
    if values is None or values.null_count == count:
        return pa.nulls(count, kind)
    if values.type == kind:
        return values
    if pa.types.is_struct(kind):
        return _struct(fields_of(values), kind, values)
    if pa.types.is_map(kind):
        values = with_entries(
            values,
            lambda keys: keys.cast(kind.key_type),
            lambda items: widened(items, kind.item_type, len(items)),
        )
    elif pa.types.is_list(kind):
        values = with_items(values, lambda items: widened(items, kind.value_type, len(items)))
    return values.cast(kind)


def as_batch(columns: Mapping[str, pa.Array], schema: pa.Schema, count: int) -> pa.RecordBatch:
    """Rows with all columns of the schema."""
    arrays = [widened(columns.get(field.name), field.type, count) for field in schema]
    return pa.RecordBatch.from_arrays(arrays, schema=schema)


def to_iceberg(kind: pa.DataType) -> Any:
    """A type in the JSON of Iceberg's specification."""
    if pa.types.is_struct(kind):
        fields = [
            {"id": field_id(it), "name": it.name, "required": False, "type": to_iceberg(it.type)}
            for it in kind
        ]
        return {"type": "struct", "fields": fields}
    if pa.types.is_map(kind):
        key = {"key-id": field_id(kind.key_field), "key": to_iceberg(kind.key_type)}
        value = {"value-id": field_id(kind.item_field), "value": to_iceberg(kind.item_type)}
        return {"type": "map", **key, **value, "value-required": False}
    if pa.types.is_list(kind):
        element = {"element-id": field_id(kind.value_field), "element": to_iceberg(kind.value_type)}
        return {"type": "list", **element, "element-required": False}
    return f"decimal({kind.precision}, {kind.scale})" if pa.types.is_decimal(kind) else _NAMES[kind]


def from_iceberg(kind: Any) -> pa.DataType:
    """The reverse of `to_iceberg`."""
    if isinstance(kind, str):
        return _TYPES.get(kind) or pa.decimal128(*map(int, kind.removeprefix("decimal(")[:-1].split(",")))
    if kind["type"] == "struct":
        return pa.struct([with_id(it["name"], from_iceberg(it["type"]), it["id"]) for it in kind["fields"]])
    if kind["type"] == "list":
        return pa.list_(with_id("element", from_iceberg(kind["element"]), kind["element-id"]))
    key = with_id("key", from_iceberg(kind["key"]), kind["key-id"], nullable=False)
    return pa.map_(key, with_id("value", from_iceberg(kind["value"]), kind["value-id"]))
