"""Lets a table's schema grow, and finds the column for each decoded value.

All columns are optional, and no column is ever dropped, renamed or given a new id. So old snapshots stay
readable, and readers that follow a table's changes see new records as plain appends. If a field's values
change to a type that Iceberg cannot widen its column to, the field gets a further column. Each column's
`Origin` names its field, and `views` joins the columns of a field again.

A new column takes the first of these names that is free:

1. the field's name, such as `price`
2. that name with the type, such as `price_string`
3. that name with a number, such as `price_string_2`

A name is not free if another column differs only in case, since DuckDB and Spark would refuse the table.
Nor are both `a.b` and a nested column `a` allowed, since Iceberg joins nested names with dots, and Spark
refuses two fields of one full name. The names with a type have `_` for each dot.
"""

import itertools
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from kafkawire.private.iceberg import FOR_OTHER_ENGINES
from kraft.iceberg.arrow_types import as_struct, field_id, type_name, with_id
from kraft.iceberg.leftovers import Leftovers, add_field, collected, items_of, leftovers_of
from kraft.iceberg.origins import Origin, common_time_type, guessed_origin, has_any_time
from kraft.sdk.arrow.decoders.misfits import is_partly_converted, split_misfits
from kraft.sdk.arrow.decoders.shapes import (
    LOCAL_TIME,
    MAX_FIELDS,
    MOMENT,
    Hints,
    entries_of,
    hints_of,
    same,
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
    "_change_type",
    "_change_ordinal",
    "_commit_snapshot_id",
)
"""Iceberg's metadata columns. Spark refuses to read a table's column of such a name."""
REST: Final = "_rest"
_RESERVED: Final = dict.fromkeys((*_OF_SPARK, REST), pa.null()) | OWN_COLUMNS

MAX_NAME_CHARACTERS: Final = 1000
"""Each version's metadata repeat all names, for ever."""

_MOST_IDS: Final = (MAX_FIELDS, MAX_FIELDS - 100, MAX_FIELDS - 200)
"""The limit for new columns at the top, one level down, and deeper. A huge object leaves room for others."""
_MOST_ADVICE: Final = 10
_ADVICE_CHARACTERS: Final = 500
_MOST_ALIASES: Final = 20
_ORIGINS: Final = "kraft.columns"
_WIDER: Final = {(pa.int32(), pa.int64()), (pa.float32(), pa.float64())}
"""The promotions that Iceberg allows, beside those of decimals."""


class _MisfitError(Exception):
    """Values need another column."""


class _FullError(Exception):
    """The table has no room for a column."""


class _Fitted(NamedTuple):
    """A column that has grown for some values, the values in its form, and the parts that it lacks."""

    column: pa.Field
    values: pa.Array
    leftovers: Leftovers


class Columns:
    """A schema that grows. `last_id` is the highest id so far, and `properties` are those of the table."""

    def __init__(
        self, schema: pa.Schema | None = None, last_id: int = 0, properties: Mapping[str, str] | None = None
    ) -> None:
        self.last_id = last_id
        self.has_records = False
        """Whether any record lies before those that are being placed."""
        self.schema = schema or pa.schema([self._own_column(*column) for column in OWN_COLUMNS.items()])
        self.origins = msgspec.json.decode((properties or {}).get(_ORIGINS, "{}"), type=dict[int, Origin])
        for path, columns in _structs((), pa.struct(self.of_values())):
            for position, column in enumerate(columns):
                if field_id(column) not in self.origins:
                    reserved = () if path else _RESERVED
                    self.origins[field_id(column)] = guessed_origin(column, columns[:position], reserved)

    def properties(self) -> dict[str, str]:
        """The table properties that belong to this schema."""
        return {_ORIGINS: msgspec.json.encode(self.origins).decode()}

    def of_values(self) -> list[pa.Field]:
        """The columns at the top, without OWN_COLUMNS."""
        return [column for column in self.schema if column.name not in OWN_COLUMNS]

    def origin(self, column: pa.Field) -> Origin:
        """The origin of a column of the values, or of a part of a struct."""
        return self.origins[field_id(column)]

    def by_field(self, columns: Iterable[pa.Field]) -> dict[str, list[pa.Field]]:
        """The columns of one struct by the names of their fields. `_rest` belongs to no field."""
        found = defaultdict(list)
        for column in columns:
            if not (origin := self.origin(column)).is_rest:
                found[origin.field].append(column)
        return dict(found)

    def advice(self) -> list[str]:
        """Tells other query engines about each field whose values are not all in the column of its name."""
        lines = []
        for path, columns in _structs((), pa.struct(self.of_values())):
            for field, family in self.by_field(columns).items():
                origins = {".".join((*path, column.name)): self.origin(column) for column in family}
                names = [name for name, origin in origins.items() if not origin.is_placeholder]
                full_name = ".".join((*path, field))
                listed = ", ".join(names)
                verb = "may be" if any(origin.is_guessed for origin in origins.values()) else "is"
                if len(names) > 1:
                    remedy = f"cast them to one type and read coalesce({listed})"
                    lines.append(f"the field {full_name} {verb} stored in {len(names)} columns: {remedy}")
                elif names and listed != full_name:
                    lines.append(f"the field {full_name} {verb} stored in the column {listed}")
        if len(lines) > _MOST_ADVICE:
            lines[_MOST_ADVICE:] = [f"the table property {_ORIGINS} names the columns of further such fields"]
        incomplete = (origin for origin in self.origins.values() if not origin.is_in_all_schemas)
        if defaulted := sorted({origin.field for origin in incomplete if origin.has_default}):
            lines.append(f"older rows may have null instead of the default of: {', '.join(defaulted)}")
        return [(FOR_OTHER_ENGINES + line)[:_ADVICE_CHARACTERS] for line in lines]

    def place(
        self, values: pa.Array, *, is_plain_json: bool = False
    ) -> tuple[dict[str, pa.Array], Leftovers]:
        """Add the columns that these structs need.

        Returns the values by the names of their columns, and the values that fit no column.
        """
        top = _Struct(self, self.of_values(), 0, is_plain_json)
        top.place(values)
        self._set_columns(top.columns.values())
        self.has_records |= values.null_count < len(values)
        return top.placed, top.leftovers

    def rest_column(self) -> str:
        """The name of the column for leftovers, which is added at its first use, even to a full table."""
        columns = self.of_values()
        rest = next((column for column in columns if self.origin(column).is_rest), None)
        if rest is None:
            others = {column.name: column.type for column in columns}
            rest = self.new_column(_free_name([REST], f"{REST}_string", pa.string(), others), pa.string())
            self.origins[field_id(rest)] = Origin(REST, is_rest=True)
            self._set_columns([*columns, rest])
        return str(rest.name)

    def new_column(self, name: str, kind: pa.DataType, *, nullable: bool = True) -> pa.Field:
        """A column with new ids. A struct in it has no fields yet."""
        if is_partly_converted(kind):
            kind = kind.field(0).type
        number = self.last_id + 1
        self.last_id = number
        if pa.types.is_struct(kind):
            kind = pa.struct([])
        elif pa.types.is_map(kind):
            keys = self.new_column("key", kind.key_type, nullable=False)
            kind = pa.map_(keys, self.new_column("value", kind.item_type))
        elif pa.types.is_list(kind):
            kind = pa.list_(self.new_column("element", kind.value_type))
        return with_id(name, kind, number, nullable=nullable)

    def _own_column(self, name: str, kind: pa.DataType) -> pa.Field:
        column = self.new_column(name, kind)
        if not pa.types.is_list(kind):
            return column
        header = pa.struct([self.new_column(part.name, part.type) for part in kind.value_type])
        return column.with_type(pa.list_(column.type.value_field.with_type(header)))

    def _set_columns(self, of_values: Iterable[pa.Field]) -> None:
        self.schema = pa.schema([*of_values, *map(self.schema.field, OWN_COLUMNS)])


class _Struct:
    """Places one array of structs in the columns of a struct, or in those at the top of the table."""

    def __init__(self, table: Columns, columns: Iterable[pa.Field], depth: int, is_plain_json: bool) -> None:
        self.columns = {column.name: column for column in columns}
        self.placed: dict[str, pa.Array] = {}
        self.leftovers: Leftovers = {}
        self._table = table
        self._depth = depth
        self._is_plain_json = is_plain_json
        self._families = table.by_field(self.columns.values())
        origins = map(table.origin, self.columns.values())
        self._aliases = {alias: origin.field for origin in origins for alias in origin.aliases}

    def place(self, structs: pa.Array) -> None:
        present = {field.name for field in structs.type}
        for field, values in zip(structs.type, structs.flatten(), strict=True):
            if _is_absent(values):
                continue
            hints = hints_of(field)
            name = self._current_name(field.name, hints, present)
            present.add(name)
            try:
                fitted = self._in_old_column(name, values) or self._in_new_column(name, values, hints)
            except _FullError:
                add_field(self.leftovers, field.name, leftovers_of(values))
                continue
            self.columns[fitted.column.name] = fitted.column
            self.placed[fitted.column.name] = fitted.values
            add_field(self.leftovers, field.name, fitted.leftovers)
            self._update_origin(fitted, hints)
        if structs.null_count < len(structs):
            for name in self._families.keys() - present:
                for column in self._families[name]:
                    self._table.origin(column).is_in_all_schemas = False

    def _current_name(self, name: str, hints: Hints, present: set[str]) -> str:
        """The name under which the origins know a field. A renamed field takes over its former columns.

        Two names that are `present` in the same record are different fields, whatever their aliases say.
        """
        if name in self._families:
            return name
        if (newer := self._aliases.get(name, name)) not in present:
            return newer
        for alias in hints.aliases:
            former = self._aliases.get(alias, alias)
            if former in self._families and former not in present:
                self._families[name] = self._families.pop(former)
                for origin in map(self._table.origin, self._families[name]):
                    origin.field = name
                    origin.aliases = (*origin.aliases, former)
                break
        return name

    def _in_old_column(self, name: str, values: pa.Array) -> _Fitted | None:
        family = self._families.get(name, [])
        origin_of = self._table.origin
        if name in self.columns and origin_of(self.columns[name]).is_guessed:
            family = [self.columns[name], *family]  # the column may have been this field's all along
        for column in sorted(family, key=lambda column: origin_of(column).is_placeholder):
            is_placeholder = origin_of(column).is_placeholder
            if column.name in self.placed or (is_placeholder and not _is_empty(values)):
                continue
            try:
                return self._fit(column, _as_placeholders(values) if is_placeholder else values)
            except _MisfitError:
                continue
        return None

    def _in_new_column(self, name: str, values: pa.Array, hints: Hints) -> _Fitted:
        """Empty values show no type. They leave the field's name to the first value that does."""
        table = self._table
        most_ids = _MOST_IDS[min(self._depth, len(_MOST_IDS) - 1)]
        # A zero byte would end the name on its way to DuckDB.
        if table.last_id >= most_ids or len(name) > MAX_NAME_CHARACTERS or "\0" in name:
            raise _FullError
        is_placeholder = _is_empty(values)
        last_id = table.last_id
        if is_placeholder:
            values = _as_placeholders(values)
        try:
            fitted = self._fit(table.new_column(name, values.type), values)
        except _FullError:
            table.last_id = last_id
            raise
        kind = fitted.column.type
        table.origins[field_id(fitted.column)] = Origin(
            name,
            is_placeholder=is_placeholder,
            time_type="DATE" if kind == pa.string() else "",
            required_by=hints.required_by,
            default=hints.default,
            is_in_all_schemas=not (self._is_plain_json or self._table.has_records),
        )
        others = {column.name: column.type for column in self.columns.values()}
        typed = f"{name.replace('.', '_')}_{'empty' if is_placeholder else type_name(kind)}"
        preferred = [name] if name and not is_placeholder else []
        free = _free_name(preferred, typed, kind, others if self._depth else others | _RESERVED)
        return fitted._replace(column=fitted.column.with_name(free))

    def _update_origin(self, fitted: _Fitted, hints: Hints) -> None:
        """Keep only those statements of the origin that also hold for the new values."""
        origin = self._table.origin(fitted.column)
        origin.aliases = tuple(dict.fromkeys((*origin.aliases, *hints.aliases)))[-_MOST_ALIASES:]
        if self._is_plain_json:
            origin.is_schemaless = True
        else:
            origin.has_default = origin.has_default or hints.has_default or hints.default is not None
        if origin.required_by != hints.required_by:
            origin.required_by = ""
            origin.default = None
        if hints.has_default and origin.default != hints.default:  # the registry knows which is newer
            origin.default = None
        if self._is_plain_json and fitted.column.type == pa.string() and not origin.has_times:
            origin.has_times = has_any_time(fitted.values)
        if origin.time_type:
            origin.time_type = (
                common_time_type(origin.time_type, fitted.values) if self._is_plain_json else ""
            )

    def _fit(self, column: pa.Field, values: pa.Array) -> _Fitted:
        """Raises _MisfitError, or _FullError for a new column. Either comes before an origin has changed."""
        values, misfits = split_misfits(values)
        have = column.type
        new = values.type
        if pa.types.is_null(have):  # a new column, none of whose values could be converted
            raise _FullError
        if pa.types.is_null(new):
            fitted = _Fitted(column, pa.nulls(len(values), have), {})
        elif pa.types.is_struct(have) and pa.types.is_struct(new):
            inner = _Struct(self._table, have, self._depth + 1, self._is_plain_json)
            inner.place(values)
            if not inner.columns:  # Parquet has no struct without fields
                raise _FullError
            kind = pa.struct(inner.columns.values())
            fitted = _Fitted(column.with_type(kind), as_struct(inner.placed, kind, values), inner.leftovers)
        elif pa.types.is_map(have) and pa.types.is_map(new):
            keys = self._fit(have.key_field, entries_of(values)[1].field(0))
            items = self._fit(have.item_field, items_of(values))
            maps = with_entries(values, lambda _: keys.values, lambda _: items.values)
            kind = pa.map_(keys.column, items.column)
            fitted = _Fitted(column.with_type(kind), maps, collected(values, items.leftovers))
        elif pa.types.is_list(have) and pa.types.is_list(new):
            items = self._fit(have.value_field, items_of(values))
            lists = with_items(values, lambda _: items.values)
            kind = pa.list_(items.column)
            fitted = _Fitted(column.with_type(kind), lists, collected(values, items.leftovers))
        else:
            fitted = _fit_scalars(column, values)
        fitted.leftovers.update(leftovers_of(misfits))
        return fitted


def _fit_scalars(column: pa.Field, values: pa.Array) -> _Fitted:
    have = column.type
    new = values.type
    if have == new:
        return _Fitted(column, values, {})
    if (have, new) in _WIDER or _is_longer_decimal(new, have):
        return _Fitted(column.with_type(new), values, {})
    is_narrower = (new, have) in _WIDER or _is_longer_decimal(have, new)
    is_whole_number = pa.types.is_integer(new) and have == pa.float64()
    if is_narrower or is_whole_number or (new, have) == (LOCAL_TIME, MOMENT):
        try:
            return _Fitted(column, values.cast(have), {})
        except pa.ArrowInvalid:  # a double would round the integer
            pass
    raise _MisfitError


def _is_longer_decimal(one: pa.DataType, other: pa.DataType) -> bool:
    are_decimals = pa.types.is_decimal(one) and pa.types.is_decimal(other)
    return bool(are_decimals and one.scale == other.scale and one.precision > other.precision)


def _is_empty(values: pa.Array) -> bool:
    """Whether the values show no type for a column, like null, `[]`, `[{}]` and `{"a": null}`."""
    if pa.types.is_struct(values.type):
        return all(map(_is_absent, values.flatten()))
    if pa.types.is_map(values.type) or pa.types.is_list(values.type):
        return _is_empty(items_of(values))
    return bool(pa.types.is_null(values.type))


def _is_absent(values: pa.Array) -> bool:
    return values.null_count == len(values) and _is_empty(values)


def _as_placeholders(values: pa.Array) -> pa.Array:
    """Empty values in types that Iceberg has: an object is the text `{}`, and a null is a null integer."""
    if pa.types.is_map(values.type):
        return with_entries(values, same, _as_placeholders)
    if pa.types.is_list(values.type):
        return with_items(values, _as_placeholders)
    if pa.types.is_struct(values.type):
        return pc.if_else(values.is_valid(), "{}", pa.scalar(None, pa.string()))
    return values.cast(pa.int32())


def placeholders_meaning(kind: pa.DataType) -> pa.DataType:
    """The type of the empty values that a placeholder column of this type stands for."""
    if pa.types.is_map(kind):
        return pa.map_(kind.key_type, placeholders_meaning(kind.item_type))
    if pa.types.is_list(kind):
        return pa.list_(placeholders_meaning(kind.value_type))
    return pa.struct([]) if kind == pa.string() else pa.null()


def _structs(path: tuple[str, ...], kind: pa.DataType) -> Iterator[tuple[tuple[str, ...], list[pa.Field]]]:
    """The path and the columns of each struct within a type."""
    if pa.types.is_struct(kind):
        yield path, list(kind)
        for column in kind:
            yield from _structs((*path, column.name), column.type)
    elif pa.types.is_map(kind):
        yield from _structs(path, kind.item_type)
    elif pa.types.is_list(kind):
        yield from _structs(path, kind.value_type)


def _free_name(preferred: list[str], typed: str, kind: pa.DataType, others: Mapping[str, pa.DataType]) -> str:
    """The first name that a new column can have beside the `others`."""
    taken = {name.casefold(): other for name, other in others.items()}

    def is_free(name: str) -> bool:
        encloses = kind.num_fields and any(other.startswith(f"{name}.") for other in taken)
        is_enclosed = "." in name and any(
            name.startswith(f"{other}.") and taken[other].num_fields for other in taken
        )
        return not (name in taken or encloses or is_enclosed)

    numbered = (f"{typed}_{number}" for number in itertools.count(2))
    return next(name for name in itertools.chain(preferred, [typed], numbered) if is_free(name.casefold()))
