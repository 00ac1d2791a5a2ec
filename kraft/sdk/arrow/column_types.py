"""Derives the Arrow type of a column from a Python type, and the checks for values that Arrow has parsed.

Arrow's JSON parser knows no defaults, constraints or validators. So the parser reads only types without
constraints and validators, and a missing field or an unknown symbol sends the records to the type's decoder.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, date, datetime, time
from decimal import Context, Decimal, DecimalException, Inexact, InvalidOperation
from functools import lru_cache, partial
from typing import Annotated, Any, NamedTuple, get_args, get_origin

import msgspec
import pyarrow as pa
import pyarrow.compute as pc
from msgspec import inspect

from kraft.sdk.arrow.decimals import DECIMAL_DIGITS
from kraft.sdk.arrow.untyped import as_text
from kraft.sdk.record_types import (
    asked_name,
    event_class_of,
    event_classes,
    model_fields,
    read_names,
    resolved,
)


class NeedsDecodingError(Exception):
    """Only the type's decoder can tell the values of these records."""


class UnfitDecimalError(Exception):
    """A decimal has more digits than its column, or is not finite. The argument is the decimal."""


def _same(value: Any) -> Any:
    return value


class ColumnType(NamedTuple):
    """The way of one Python type into Arrow."""

    arrow: pa.DataType
    plain: Callable[[Any], Any] = _same
    """Turns a value other than None into an item for `pa.array`."""
    parsed: pa.DataType | None = None
    """The type for Arrow's JSON parser, or None if the parser cannot read the values."""
    checked: Callable[[pa.Array], pa.Array] = _same
    """Turns a parsed array into the type `arrow`; raises NeedsDecodingError."""
    is_optional: bool = False

    def item(self, value: Any) -> Any:
        """The item for `pa.array`."""
        return None if value is None or value is msgspec.UNSET else self.plain(value)


def _matching(pattern: str, texts: pa.Array) -> pa.Array:
    if pc.match_substring_regex(texts, pattern).false_count:
        raise NeedsDecodingError
    return texts


def _among(symbols: pa.Array, found: pa.Array) -> pa.Array:
    if pc.is_in(found, value_set=symbols).false_count != found.null_count:
        raise NeedsDecodingError
    return found


def _decimal(scale: int) -> ColumnType:
    kind = pa.decimal128(DECIMAL_DIGITS, scale)
    # Arrow's cast gets only texts that fit. The type's decoder reads the others.
    whole = f"0|[1-9][0-9]{{0,{DECIMAL_DIGITS - scale - 1}}}" if scale < DECIMAL_DIGITS else "0"
    fraction = rf"(\.[0-9]{{1,{scale}}})?" if scale else ""
    pattern = f"^-?({whole}){fraction}$"
    plain = partial(_with_scale, Decimal(f"1e-{scale}"))
    return ColumnType(kind, plain, pa.string(), lambda texts: _matching(pattern, texts).cast(kind))


def _with_scale(unit: Decimal, number: Decimal) -> Decimal:
    if number.is_finite():
        with suppress(DecimalException):
            return number.quantize(unit, context=_EXACT)
    raise UnfitDecimalError(number)


def _utc_time(value: time) -> time:
    """Arrow's times have no zone, and Arrow would drop the offset."""
    if value.utcoffset() is None:
        return value
    return datetime.combine(date(2000, 1, 1), value).astimezone(UTC).time()


_TEXT = ColumnType(pa.string(), as_text, is_optional=True)
_MOMENT = pa.timestamp("us", "UTC")
_UUID = "^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$"
_EXACT = Context(prec=DECIMAL_DIGITS, traps=[Inexact, InvalidOperation])
_SCALARS: dict[type, ColumnType] = {
    inspect.BoolType: ColumnType(pa.bool_(), parsed=pa.bool_()),
    inspect.IntType: ColumnType(pa.int64(), parsed=pa.int64()),
    inspect.FloatType: ColumnType(pa.float64(), parsed=pa.float64()),
    inspect.StrType: ColumnType(pa.string(), parsed=pa.string()),
    inspect.BytesType: ColumnType(pa.binary()),
    inspect.ByteArrayType: ColumnType(pa.binary()),
    inspect.DateTimeType: ColumnType(_MOMENT, parsed=_MOMENT),
    inspect.DateType: ColumnType(pa.date32(), _same, pa.string(), lambda texts: texts.cast(pa.date32())),
    inspect.TimeType: ColumnType(pa.time64("us"), _utc_time),
    inspect.TimeDeltaType: ColumnType(pa.duration("us")),
    inspect.UUIDType: ColumnType(pa.string(), str, pa.string(), partial(_matching, _UUID)),
}
_PLAIN_CONFIG = {"frozen", "title", "alias_generator", "from_attributes", "serialize_by_alias"}
_PLAIN_CONFIG |= {"populate_by_name", "validate_by_name", "validate_by_alias", "validate_assignment"}
"""The settings of a pydantic model that neither change nor refuse a parsed value."""


class _Nesting(NamedTuple):
    """The surroundings of a type: the scale of decimals, and the enclosing classes."""

    decimal_scale: int
    classes: tuple[type, ...] = ()

    def within(self, cls: type) -> _Nesting:
        return self._replace(classes=(*self.classes, cls))


@lru_cache(256)
def column_type(kind: Any, decimal_scale: int) -> ColumnType | None:
    """The column type of a topic's keys or values, or None if the columns must follow from the records."""
    if classes := event_classes(kind):
        return _events(classes, _Nesting(decimal_scale))
    try:
        node = inspect.type_info(resolved(kind))
    except TypeError:
        return None
    while isinstance(node, inspect.Metadata):
        node = node.type
    if kind is None or isinstance(node, inspect.DictType):
        return None
    found = _column(node, _Nesting(decimal_scale))
    return None if found is _TEXT else found


def _column(node: inspect.Type, outer: _Nesting) -> ColumnType:
    """A class that contains itself becomes text."""
    match node:
        case inspect.Metadata():
            return _column(node.type, outer)
        case inspect.UnionType():
            members = [member for member in node.types if not isinstance(member, inspect.NoneType)]
            return _column(members[0], outer)._replace(is_optional=True) if len(members) == 1 else _TEXT
        case inspect.LiteralType():
            return _symbols(node.values, _same)
        case inspect.EnumType():
            return _symbols(
                [member.value for member in node.cls], lambda member: getattr(member, "value", member)
            )
        case inspect.CollectionType():
            is_plain = isinstance(node, inspect.ListType) and node == inspect.ListType(node.item_type)
            return _list(_column(node.item_type, outer), is_plain=is_plain)
        case inspect.DictType():
            return _map(_column(node.key_type, outer), _column(node.value_type, outer))
        case inspect.DataclassType() | inspect.StructType() | inspect.TypedDictType() if (
            node.cls not in outer.classes
        ):
            return _struct(node.fields, outer.within(node.cls), is_plain=_is_plain_class(node))
        case inspect.CustomType() if hasattr(node.cls, "model_fields") and node.cls not in outer.classes:
            return _struct(model_fields(node.cls), outer.within(node.cls), is_plain=_is_plain_model(node.cls))
        case inspect.DecimalType():
            return _decimal(outer.decimal_scale)
    if (scalar := _SCALARS.get(type(node))) is None:
        return _TEXT
    return scalar if node == type(node)() else scalar._replace(parsed=None)  # the type has constraints


def _symbols(values: Sequence[object], plain: Callable[[Any], Any]) -> ColumnType:
    for kind, arrow in ((str, pa.string()), (int, pa.int64())):
        if all(type(value) is kind for value in values):
            return ColumnType(arrow, plain, arrow, partial(_among, pa.array(values, arrow)))
    return _TEXT


def _list(item: ColumnType, *, is_plain: bool) -> ColumnType:
    def checked(lists: pa.Array) -> pa.Array:
        if lists.values.null_count and not item.is_optional:
            raise NeedsDecodingError
        return pa.ListArray.from_arrays(lists.offsets, item.checked(lists.values), mask=lists.is_null())

    parsed = pa.list_(item.parsed) if is_plain and item.parsed is not None else None
    return ColumnType(pa.list_(item.arrow), lambda items: list(map(item.item, items)), parsed, checked)


def _map(key: ColumnType, value: ColumnType) -> ColumnType:
    def plain(entries: Mapping[Any, Any]) -> list[tuple[Any, Any]]:
        return [(key.item(name), value.item(part)) for name, part in entries.items()]

    return ColumnType(pa.map_(key.arrow, value.arrow), plain)


def _struct(fields: Sequence[inspect.Field], outer: _Nesting, *, is_plain: bool) -> ColumnType:
    columns = {field.name: _column(field.type, outer) for field in fields}
    # The parser gives null for a missing field.
    may_be_null = [
        columns[field.name].is_optional and (field.required or field.default is None) for field in fields
    ]

    def checked(structs: pa.Array) -> pa.Array:
        parts = structs.flatten()
        for part, is_allowed in zip(parts, may_be_null, strict=True):
            if part.null_count > structs.null_count and not is_allowed:
                raise NeedsDecodingError
        arrays = [column.checked(part) for column, part in zip(columns.values(), parts, strict=True)]
        return pa.StructArray.from_arrays(arrays, list(columns), mask=structs.is_null())

    parsed = None
    if is_plain and fields and all(column.parsed is not None for column in columns.values()):
        parsed = pa.struct([(field.encode_name, columns[field.name].parsed) for field in fields])
    return ColumnType(_struct_type(columns), partial(_row, columns), parsed, checked)


def _struct_type(columns: Mapping[str, ColumnType]) -> pa.DataType:
    return pa.struct([(name, column.arrow) for name, column in columns.items()])


def _row(columns: Mapping[str, ColumnType], value: object) -> dict[str, object]:
    if isinstance(value, dict):
        return {name: column.item(value.get(name)) for name, column in columns.items()}
    return {name: column.item(getattr(value, name, None)) for name, column in columns.items()}


def _events(classes: tuple[type, ...], outer: _Nesting) -> ColumnType:
    """The fields of all classes of a union, and the class's name as `_type`."""
    columns: dict[type, dict[str, ColumnType]] = {}
    kinds: dict[str, pa.DataType] = {}
    mixed: set[str] = set()
    for cls in classes:
        node: Any = inspect.type_info(cls)
        fields = model_fields(cls) if hasattr(cls, "model_fields") else node.fields
        columns[cls] = {field.name: _column(field.type, outer.within(cls)) for field in fields}
        mixed |= {
            name
            for name, column in columns[cls].items()
            if kinds.setdefault(name, column.arrow) != column.arrow
        }
    for own in columns.values():
        own.update(dict.fromkeys(mixed.intersection(own), _TEXT))

    def plain(value: object) -> dict[str, object]:
        cls = event_class_of(value, classes)
        return {"_type": cls.__name__, **_row(columns[cls], value)}

    return ColumnType(pa.struct({"_type": pa.string()} | kinds | dict.fromkeys(mixed, pa.string())), plain)


def _is_plain_class(node: Any) -> bool:
    has_code = any(
        hasattr(node.cls, mark) for mark in ("__post_init__", "__attrs_attrs__", "__pydantic_fields__")
    )
    has_rules = any(getattr(node, option, None) for option in ("array_like", "forbid_unknown_fields"))
    return not has_code and not has_rules and getattr(node, "tag", None) is None


def _is_plain_model(model: Any) -> bool:
    code = model.__pydantic_decorators__
    return not (
        code.validators
        or code.field_validators
        or code.root_validators
        or code.model_validators
        or model.__pydantic_post_init__
        or model.__pydantic_custom_init__
        or model.__pydantic_root_model__
        or model.model_config.keys() - _PLAIN_CONFIG
        or any(
            field.metadata
            or _is_annotated(field.annotation)
            or not isinstance(field.validation_alias, str | None)
            or (
                len({*read_names(model, name), asked_name(model, name)} - {None}) > 1
                and not _is_never_null(field)
            )
            for name, field in model.model_fields.items()
        )
    )


def _is_never_null(field: Any) -> bool:
    """Whether a field that is stored under its other name shows as a forbidden null."""
    return type(None) not in get_args(field.annotation)


def _is_annotated(annotation: object) -> bool:
    is_alias = resolved(annotation) is not annotation
    return is_alias or get_origin(annotation) is Annotated or any(map(_is_annotated, get_args(annotation)))
