"""Writes the SQL that shows each field of the records as one column, however a table has stored the field.

The stored columns depend on the order of the records and on the commits. The view's types depend only on
which values a field has: numbers of several types become a type that holds them all, other mixed scalars
become text, and a mixture with objects or lists becomes JSON. Lists, maps and structs are joined part by
part.
"""

import itertools
import json
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

import pyarrow as pa

from kraft.iceberg.columns import OWN_COLUMNS, Columns, placeholders_meaning
from kraft.iceberg.debezium import may_be_one_source_type
from kraft.iceberg.doubts import FieldDoubts
from kraft.iceberg.field_usage import Use
from kraft.iceberg.text_fields import MOST_DIGITS, TextField
from kraft.sdk.arrow.decoders.shapes import MOMENT, same

_EXACT_IN_DOUBLE: Final = 2**53
_DIGITS_OF_LONG: Final = 19
_WITNESSES: Final = 3
_LACKS_DEFAULT: Final = "{} may be null instead of its default in the rows of older schemas"
_CHANGED_TYPE: Final = (
    "the source has changed the type of {}, and older rows lack any conversion that ALTER TABLE has made. "
    "Take a new snapshot of the source table"
)
_UNKNOWN_ORIGIN: Final = (
    "An older release has not recorded that column's field. "
    "`kraft iceberg drop` rebuilds the table from the topic's remaining records"
)
_TIMES_AS_TEXT: Final = "the query uses a time as text, so {} is compared as text. Cast that time to VARCHAR"


def quoted(name: str) -> str:
    """A name in SQL."""
    return '"' + name.replace('"', '""') + '"'


def literal(text: str) -> str:
    """A text in SQL."""
    return "'" + text.replace("'", "''") + "'"


def is_number(kind: pa.DataType) -> bool:
    """Whether a column has numbers."""
    return bool(pa.types.is_integer(kind) or pa.types.is_floating(kind) or pa.types.is_decimal(kind))


class _Value(NamedTuple):
    """An expression with its type. The expression for the whole row is empty."""

    sql: str
    kind: pa.DataType
    field: str = ""
    for_row: Callable[[str], str] = same
    """Turns a condition on this value, which may lie within lists, into a condition on the row."""
    as_list: Callable[[str], str] = same
    """Turns a list that is made of this value into one list for the whole row."""
    has_times: bool = False
    """The field has times as text, among other or unchecked values."""

    def part(self, name: str) -> str:
        return f"struct_extract({self.sql}, {literal(name)})" if self.sql else f"stored.{quoted(name)}"

    def unless_null(self, sql: str) -> str:
        return f"CASE WHEN {self.sql} IS NOT NULL THEN {sql} END"


class View:
    """One topic as one query sees it. `has_row` tests a condition on the relation `stored`.

    `names` are the names that the query spells. `doubt_call` turns a doubt into a condition that is
    never false. The doubt holds if the query evaluates that condition. `text_types` has the SQL types of
    those `text_fields` that the query does not read as text.
    """

    def __init__(
        self,
        columns: Columns,
        names: Collection[str],
        has_row: Callable[[str], bool],
        doubt_call: Callable[[str], str],
        *,
        parses_times: bool,
        follows_database: bool,
        text_types: Mapping[TextField, str],
    ) -> None:
        self.doubts = FieldDoubts()
        self.hints: list[str] = []
        self.text_fields: list[TextField] = []
        self.rest_column: str | None = None
        """The expression for `_rest`, if the topic has that column."""
        self._text_types = text_types
        self._columns = columns
        self._names = names
        self._lowered_names = set(map(str.casefold, names))
        self._has_row = has_row
        self._doubt_call = doubt_call
        self._parses_times = parses_times
        self._follows_database = follows_database
        self._variables = (f"item{number}" for number in itertools.count())
        self.columns = self._all_columns()
        """The expression over `stored` for each column."""
        self.select_list = ", ".join(f"{sql} AS {quoted(name)}" for name, sql in self.columns.items())

    def _all_columns(self) -> dict[str, str]:
        row = _Value("", pa.struct(self._columns.of_values()))
        own = {name: row.part(name) for name in OWN_COLUMNS}
        for column in row.kind:
            if self._columns.origin(column).is_rest:
                self.rest_column = f"{row.part(column.name)}::JSON"
                own[column.name] = self.rest_column
        return self._fields(row, list(own)) | own

    def _has_value(self, value: _Value, condition: str) -> bool:
        return self._has_row(value.for_row(condition))

    def _fields(self, struct: _Value, reserved: Sequence[str] = ()) -> dict[str, str]:
        """The expression for each field. Stored names and former names are added if the query uses them."""
        families = self._families(struct)
        taken = {name.casefold() for name in reserved}
        field_names = {field.casefold() for field in families}
        shown = {}
        optional = {}
        for field, family in families.items():
            name = field
            if not field or field.casefold() in taken:
                name = family[0].name
                while name.casefold() in taken | field_names:
                    name += "_"
                self.doubts.aliases[field].add(name)
                if field in self._names and name.casefold() not in self._lowered_names:
                    reason = f"the field {field} is the column {name}, since SQL has another of its name"
                    if field in reserved:  # the query gets the record's own column, as documented
                        self.hints.append(reason)
                    else:
                        self.doubts.add(Use.READ, reason, field)
            taken.add(name.casefold())
            shown[name] = self._noting_missing_default(self._field(struct, family), struct, family)
            for column in family:
                optional[column.name] = struct.part(column.name)
                optional |= dict.fromkeys(aliases := self._columns.origin(column).aliases, shown[name])
                self.doubts.aliases[field].update(aliases)
        for name, sql in optional.items():
            if name and name.casefold() not in taken and name.casefold() in self._lowered_names:
                taken.add(name.casefold())
                shown[name] = sql
        return shown

    def _families(self, struct: _Value) -> dict[str, list[pa.Field]]:
        """The columns of each field. The rows decide about a column whose origin is a guess.

        One field never fills two columns of a row. So if some row has both `price` and `price_string`, these
        are two fields. A row with only `price_string` can mean either, which puts the query in doubt.
        """
        families: dict[str, list[pa.Field]] = {}
        for field, (first, *others) in self._columns.by_field(struct.kind).items():
            families.setdefault(field, []).append(first)
            for column in others:
                owner = field
                if self._columns.origin(column).is_guessed:
                    beside = f"{struct.part(column.name)} IS NOT NULL AND {struct.part(first.name)}"
                    is_ever_alone = self._has_value(struct, f"{beside} IS NULL")
                    if not is_ever_alone or self._has_value(struct, f"{beside} IS NOT NULL"):
                        owner = column.name
                    if is_ever_alone:
                        verb = "includes" if owner == field else "does not include"
                        reason = f"{field} {verb} the values of {column.name}. {_UNKNOWN_ORIGIN}"
                        self.doubts.add(Use.READ, reason, field)
                families.setdefault(owner, []).append(column)
        return families

    def _stored(self, struct: _Value, column: pa.Field) -> _Value:
        origin = self._columns.origin(column)
        kind = placeholders_meaning(column.type) if origin.is_placeholder else column.type
        return _Value(struct.part(column.name), kind, origin.field, struct.for_row, struct.as_list)

    def _field(self, struct: _Value, family: Sequence[pa.Field]) -> str:
        values = [self._stored(struct, column) for column in family]
        if len(family) > 1 and self._follows_database:  # a former type ends with the last row that has it
            live = [value for value in values if self._has_value(value, f"{value.sql} IS NOT NULL")]
            if not may_be_one_source_type(value.kind for value in live):
                self.doubts.add(Use.READ, _CHANGED_TYPE.format(live[0].field), live[0].field)
            values = live or values
        origins = list(map(self._columns.origin, family))
        has_only_times = len(family) == 1 and origins[0].time_type
        field = origins[0].field
        if not has_only_times and any(origin.has_times for origin in origins):
            values = [value._replace(has_times=True) for value in values]
        elif has_only_times and origins[0].time_type != "DATE" and not self._parses_times:
            self.doubts.add(Use.ORDERED | Use.EQUATED, _TIMES_AS_TEXT.format(field), field)
        if len(family) > 1:
            return f"coalesce({', '.join(self._in_one_type(values))})"
        origin = origins[0]
        (sql,) = self._in_one_type(values)
        if origin.time_type and self._parses_times:
            return f"{sql}::{origin.time_type}"
        return sql if origin.default is None else self._with_default(sql, struct, family[0])

    def _with_default(self, sql: str, struct: _Value, column: pa.Field) -> str:
        """A required field is null only in rows whose schema lacks the field.

        Such a row gets the default if it is another version of the same type of record, and not a tombstone
        or another type. Any other required field of that type is a witness of this.
        """
        origin = self._columns.origin(column)
        others = [other for other in struct.kind if other.name != column.name]
        is_same_type = self._is_of_type(struct, others, origin.required_by)
        if not is_same_type or pa.types.is_struct(column.type):
            return sql
        default = f"cast_to_type({literal(json.dumps(origin.default))}::JSON ->> '$', {sql})"
        return f"coalesce({sql}, CASE WHEN {is_same_type} THEN try({default}) END)"

    def _is_of_type(self, struct: _Value, columns: Iterable[pa.Field], record_type: str) -> str:
        """A condition that only records of one type meet. Empty if the type requires none of the columns."""
        required = (column for column in columns if self._columns.origin(column).required_by == record_type)
        witnesses = itertools.islice(required, _WITNESSES)
        return " OR ".join(f"{struct.part(column.name)} IS NOT NULL" for column in witnesses)

    def _noting_missing_default(self, sql: str, struct: _Value, family: Sequence[pa.Field]) -> str:
        """Let the query itself raise a doubt if it reads a null where a default may be due.

        Each null is suspect once some record's schema has lacked the field, unless the row is known to have
        another type of record. Releases before 0.17.0 did not record whether a required field has a default.
        """
        origins = list(map(self._columns.origin, family))
        if all(origin.is_in_all_schemas for origin in origins) or not any(
            bool(origin.required_by) if origin.has_default is None else origin.has_default
            for origin in origins
        ):
            return sql
        conditions = [f"{struct.sql} IS NOT NULL" if struct.sql else "true"]
        own_types = {origin.required_by for origin in origins}
        if "" not in own_types:
            other_types = {self._columns.origin(column).required_by for column in struct.kind} - own_types
            conditions += (
                f"NOT ({self._is_of_type(struct, struct.kind, other)})"
                for other in sorted(other_types - {""})
            )
        doubt = self._doubt_call(_LACKS_DEFAULT.format(origins[0].field))
        return f"coalesce({sql}, CASE WHEN {' AND '.join(conditions)} THEN if({doubt}, NULL, {sql}) END)"

    def _in_one_type(self, values: Sequence[_Value]) -> list[str]:
        """An expression for each value, all of the same type."""
        typed = [value for value in values if not pa.types.is_null(value.kind)]
        if any(pa.types.is_struct(value.kind) for value in typed):
            typed = list(map(self._as_empty_objects, typed))
        kinds = [value.kind for value in typed]
        if not typed:
            return ["NULL::VARCHAR"] * len(values)
        if all(map(pa.types.is_list, kinds)) or all(map(pa.types.is_map, kinds)):
            converted = self._collections(typed, self._in_one_type)
        elif all(map(pa.types.is_struct, kinds)) and len([kind for kind in kinds if kind.num_fields]) == 1:
            converted = self._structs(typed)
        elif any(map(pa.types.is_nested, kinds)):
            converted = self._as_json(typed)
        else:
            converted = self._scalars(typed)
        return ["NULL" if pa.types.is_null(value.kind) else converted.pop(0) for value in values]

    def _as_empty_objects(self, value: _Value) -> _Value:
        """A record type without fields is stored as the text `{}`. So was JSON's, until release 0.13."""
        if value.kind == pa.string() and not self._has_value(value, f"{value.sql} <> '{{}}'"):
            return value._replace(kind=pa.struct([]))
        return value

    def _collections(
        self, values: Sequence[_Value], convert: Callable[[Sequence[_Value]], list[str]]
    ) -> list[str]:
        """Lists or maps with converted items."""
        variable = next(self._variables)
        is_map = pa.types.is_map(values[0].kind)

        def item_of(value: _Value) -> _Value:
            items = f"map_values({value.sql})" if is_map else value.sql
            return _Value(
                variable,
                value.kind.item_type if is_map else value.kind.value_type,
                value.field,
                lambda test: value.for_row(f"len(list_filter({items}, lambda {variable}: {test})) > 0"),
                lambda cells: value.as_list(f"flatten(list_transform({items}, lambda {variable}: {cells}))"),
            )

        def rebuilt(value: _Value, item: str) -> str:
            if item == variable and len(values) == 1:
                return value.sql
            if not is_map:
                return f"list_transform({value.sql}, lambda {variable}: {item})"
            has_one_key_type = all(other.kind.key_type == value.kind.key_type for other in values)
            keys = f"map_keys({value.sql})" + ("" if has_one_key_type else "::VARCHAR[]")
            return f"map({keys}, list_transform(map_values({value.sql}), lambda {variable}: {item}))"

        return list(map(rebuilt, values, convert([item_of(value) for value in values]), strict=False))

    def _structs(self, values: Sequence[_Value]) -> list[str]:
        """One of the values is a struct with fields, and the others are placeholders for `{}`."""
        (filled,) = (value for value in values if value.kind.num_fields)
        fields = self._fields(filled)
        is_as_stored = fields == {column.name: filled.part(column.name) for column in filled.kind}

        def packed(value: _Value) -> str:
            parts = (
                f"{quoted(name)} := {sql if value is filled else 'NULL'}" for name, sql in fields.items()
            )
            sql = f"struct_pack({', '.join(parts)})"
            if value is not filled and any(self._columns.origin(field).has_default for field in filled.kind):
                doubt = self._doubt_call(_LACKS_DEFAULT.format(f"a field of {value.field}"))
                sql = f"CASE WHEN {doubt} THEN {sql} END"
            return value.unless_null(sql)

        return [value.sql if value is filled and is_as_stored else packed(value) for value in values]

    def _scalars(self, values: Sequence[_Value]) -> list[str]:
        kinds = {value.kind for value in values}
        if len(kinds) == 1:
            expressions = [value.sql for value in values]
            return self._texts(values, expressions) if kinds == {pa.string()} else expressions
        if self._follows_database and any(map(is_number, kinds)):  # MySQL's BOOLEAN is a TINYINT
            kinds.discard(pa.bool_())
        common = _common_type(kinds)
        if common is None or (common == "DOUBLE" and any(map(self._has_huge_integer, values))):
            return self._texts(values, list(map(_as_text, values)))
        return [f"{value.sql}::{common}" for value in values]

    def _has_huge_integer(self, value: _Value) -> bool:
        """Whether a double would round one of the values."""
        is_huge = f"{value.sql} NOT BETWEEN -{_EXACT_IN_DOUBLE} AND {_EXACT_IN_DOUBLE}"
        return value.kind == pa.int64() and self._has_value(value, is_huge)

    def _texts(self, values: Sequence[_Value], texts: list[str]) -> list[str]:
        """The texts of one field, in the type in which the query reads them. A blank then becomes null."""
        lists = (value.as_list(f"[{text}]") for value, text in zip(values, texts, strict=True))
        field = TextField(values[0].field, f"flatten([{', '.join(lists)}])", values[0].has_times)
        self.text_fields.append(field)
        if (kind := self._text_types.get(field)) is None:
            return texts
        return [f"nullif(trim({text}), '')::{kind}" for text in texts]

    def _as_json(self, values: Sequence[_Value]) -> list[str]:
        return [self._json(value) for value in values]

    def _json(self, value: _Value) -> str:
        sql = value.sql
        kind = value.kind
        if pa.types.is_struct(kind):
            entries = []
            for field, family in self._families(value).items():
                parts = self._as_json([self._stored(value, column) for column in family])
                joined = self._noting_missing_default(f"coalesce({', '.join(parts)})", value, family)
                entries.append(f"{literal(field)}, {joined}")
            # The patch drops the nulls, which mostly stand for the fields of other records.
            return value.unless_null(f"json_merge_patch('{{}}', json_object({', '.join(entries)}))")
        if pa.types.is_nested(kind):
            return f"to_json({self._collections([value], self._as_json)[0]})"
        if kind == pa.string():  # the decoders store mixed lists and very deep objects as JSON text
            return f"if({sql}[1] IN ('[', '{{') AND json_valid({sql}), {sql}::JSON, to_json({sql}))"
        return (
            f"if({_is_whole(sql)}, to_json({sql}::BIGINT), to_json({sql}))"
            if kind == pa.float64()
            else f"to_json({sql})"
        )


def _common_type(kinds: set[pa.DataType]) -> str | None:
    """The SQL type for several types of numbers or of times. None if only text holds all of their values."""
    if all(map(pa.types.is_temporal, kinds)):
        return "TIMESTAMPTZ" if MOMENT in kinds else "TIMESTAMP"
    if not all(map(is_number, kinds)):
        return None
    if any(map(pa.types.is_floating, kinds)):
        return "DOUBLE"
    decimals = set(filter(pa.types.is_decimal, kinds))
    if not decimals:
        return "BIGINT"
    scale = max(kind.scale for kind in decimals)
    whole_digits = max(kind.precision - kind.scale if kind in decimals else _DIGITS_OF_LONG for kind in kinds)
    return f"DECIMAL({min(MOST_DIGITS, whole_digits + scale)}, {scale})"  # too long a number fails the query


def _is_whole(sql: str) -> str:
    """JSON's `10` is stored as a double if a fraction was near it, and must not turn into `10.0` for that."""
    return f"{sql} = trunc({sql}) AND abs({sql}) <= {_EXACT_IN_DOUBLE}"


def _as_text(value: _Value) -> str:
    if value.kind == pa.float64():
        return f"if({_is_whole(value.sql)}, {value.sql}::BIGINT::VARCHAR, {value.sql}::VARCHAR)"
    if value.kind == pa.binary():
        return f"coalesce(try(decode({value.sql})), {value.sql}::VARCHAR)"
    return f"{value.sql}::VARCHAR"
