"""Compares a value with what a reader of the same type would get, and refuses a value that would change.

A value may change its Python type: a tuple arrives as a list, and a UUID in an untyped field arrives as text.
A field that the model excludes, or writes with a serializer of its own, is the application's affair.
"""

import dataclasses
import math
import struct
from collections import deque
from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any, NamedTuple, get_args
from uuid import UUID

import msgspec

from kraft.sdk.record_types import has_fields, redefined

_COLLECTIONS = (list, tuple, deque, set, frozenset)
_BINARY = (bytes, bytearray, memoryview)
_LOGICAL = (date, time, timedelta, UUID, Decimal)
_OWN_SERIALIZERS = ("PlainSerializer", "WrapSerializer", "SerializeAsAny")


def wrong_type(expected: type, value: object, path: str = "") -> TypeError:
    """The error for a value of another type, in msgspec's words."""
    if type(value).__qualname__ == expected.__qualname__ and has_fields(expected):
        return redefined(expected)
    location = f" - at `{path}`" if path else ""
    return TypeError(f"Expected `{expected.__name__}`, got `{type(value).__name__}`{location}")


def parts_of(value: object) -> dict[str, object]:
    """The fields or items of a value, keyed by their part of a path."""
    if isinstance(value, Mapping):
        return {f".{name}": part for name, part in value.items()}
    if isinstance(value, _COLLECTIONS):
        return {f"[{index}]": part for index, part in enumerate(value)}
    fields = {f".{name}": getattr(value, name, None) for name in _field_names(type(value))}
    return fields | parts_of(extra) if (extra := getattr(value, "__pydantic_extra__", None)) else fields


class RoundTrip(NamedTuple):
    """The check for one encoder."""

    stores_all: bool
    """Whether the encoder stores or refuses the fields that the declared type lacks. pydantic drops them."""
    has_own_avro_schema: bool = False
    """Such a schema may round to 32 bits or to milliseconds, and takes numbers for logical types."""

    def check(self, sent: Any, arrived: Any, path: str = "$") -> None:
        """Raise ValueError or TypeError with the path of the first part that differs."""
        if sent == arrived:
            return
        may_name_branch = self.has_own_avro_schema and type(sent) is tuple and len(sent) == 2
        if may_name_branch and isinstance(sent[0], str) and self._fits(sent[1], arrived):
            return
        if isinstance(sent, _COLLECTIONS) and isinstance(arrived, _COLLECTIONS):
            self._check_items(sent, arrived, path)
        elif isinstance(sent, Mapping) and isinstance(arrived, Mapping):
            self._check_entries(sent, arrived, path)
        elif isinstance(sent, Mapping) or _is_record(sent):
            self._check_fields(sent, arrived, path)
        elif isinstance(sent, _BINARY) and isinstance(arrived, str):
            raise wrong_type(str, sent, path)
        elif isinstance(sent, str) and isinstance(arrived, _BINARY):
            raise wrong_type(bytes, sent, path)
        elif arrived is None and isinstance(sent, float):
            raise ValueError(f"JSON cannot hold {sent} - at `{path}`")
        elif not _is_same(sent, arrived) and not (self.has_own_avro_schema and _is_declared(sent, arrived)):
            raise _altered(sent, path)

    def _fits(self, sent: object, arrived: object) -> bool:
        try:
            self.check(sent, arrived)
        except TypeError, ValueError:
            return False
        return True

    def _check_items(self, sent: Any, arrived: Any, path: str) -> None:
        if isinstance(arrived, AbstractSet):
            for part in sent:
                is_found = getattr(part, "__hash__", None) is not None and part in arrived
                if not is_found and not any(self._fits(part, arrived_part) for arrived_part in arrived):
                    raise _altered(part, f"{path}[...]")
        elif len(sent) != len(arrived):
            raise _altered(sent, path)
        else:
            for index, (part, twin) in enumerate(zip(sent, arrived, strict=True)):
                self.check(part, twin, f"{path}[{index}]")

    def _check_entries(self, sent: Mapping[Any, Any], arrived: Mapping[Any, Any], path: str) -> None:
        new_keys = (key for key in arrived if key not in sent)  # JSON turns other keys into text
        for key, part in sent.items():
            twin = key if key in arrived else next(new_keys, msgspec.NODEFAULT)
            if twin is not msgspec.NODEFAULT and (twin is key or self._fits(key, twin)):
                self.check(part, arrived[twin], f"{path}.{key}")
            elif not self.stores_all:
                raise ValueError(f"The key would not be stored - at `{path}.{key}`")

    def _check_fields(self, sent: Any, arrived: Any, path: str) -> None:
        twins = parts_of(arrived)
        kind = type(sent)
        other = type(arrived)
        is_strict = _is_record(sent) and _is_record(arrived) and not self.stores_all
        is_strict = is_strict and not getattr(other, "model_config", {}).get("polymorphic_serialization")
        for name, part in parts_of(sent).items():
            if _has_own_format(kind, name[1:]):
                continue
            if name in twins:
                self.check(part, twins[name], path + name)
            elif is_strict:
                raise ValueError(
                    f"`{other.__name__}` would not store this field of `{kind.__name__}`; declare a type "
                    f"that has the field, such as a union - at `{path}{name}`"
                )
        if is_strict and not issubclass(_unspecialized(kind), _unspecialized(other)):
            raise ValueError(
                f"A `{kind.__name__}` would arrive as a `{other.__name__}`; give each type a field with a "
                f"Literal of its own - at `{path}`"
            )


def _altered(sent: object, path: str) -> ValueError:
    return ValueError(f"The `{type(sent).__name__}` would arrive with another value - at `{path}`")


def _is_record(value: object) -> bool:
    return has_fields(type(value))


def _field_names(kind: Any) -> list[str]:
    names = [attribute.name for attribute in getattr(kind, "__attrs_attrs__", ())]
    for mark in ("__struct_fields__", "__dataclass_fields__", "__pydantic_fields__"):
        names = names or list(getattr(kind, mark, ()))
    return names


def _unspecialized(kind: type) -> type:
    return getattr(kind, "__pydantic_generic_metadata__", {}).get("origin") or kind


def _has_own_format(kind: Any, name: str) -> bool:
    """Whether the class itself says that the field is no part of the value, or how to write the field."""
    plain = getattr(kind, "__dataclass_fields__", {}).get(name)
    if plain is not None and (not plain.compare or plain not in dataclasses.fields(kind)):  # or a ClassVar
        return True
    if (field := getattr(kind, "__pydantic_fields__", {}).get(name)) is None:
        return False
    decorators = kind.__pydantic_decorators__
    return bool(
        field.exclude
        or getattr(field, "exclude_if", None)
        or decorators.model_serializers
        or getattr(kind, "model_config", {}).get("json_encoders")
        or any(
            {name, "*"}.intersection(serializer.info.fields)
            for serializer in decorators.field_serializers.values()
        )
        or any(map(_names_serializer, (field.annotation, *field.metadata)))
    )


def _names_serializer(annotation: object) -> bool:
    return type(annotation).__name__ in _OWN_SERIALIZERS or any(map(_names_serializer, get_args(annotation)))


def _is_same(sent: Any, arrived: Any) -> bool:
    """Whether two unequal scalars are one value in two forms."""
    if hasattr(sent, "get_secret_value"):  # pydantic writes asterisks
        return bool(sent.get_secret_value() == arrived)
    if isinstance(sent, Enum):
        return bool(msgspec.to_builtins(sent) == arrived)
    if isinstance(sent, datetime) and isinstance(arrived, datetime):
        if sent.tzinfo is None:  # Avro counts a naive value as local time
            return arrived.tzinfo is not None
        return arrived.tzinfo is not None and not sent - arrived  # `==` fails in a repeated hour
    if isinstance(sent, float | Decimal) and isinstance(arrived, float | Decimal):
        return str(sent) == str(arrived)  # also NaN
    if isinstance(sent, int | float) and isinstance(arrived, int | float):
        return False
    if sent is not None and not any("__eq__" in vars(cls) for cls in type(sent).__mro__[:-1]):
        return True  # two such objects are never equal
    if type(sent) is type(arrived) or sent is None or arrived is None:
        return False
    for source, target in ((sent, arrived), (arrived, sent)):
        with suppress(msgspec.ValidationError, TypeError):
            if msgspec.convert(source, type(target), strict=not isinstance(source, str)) == target:
                return True
    return str(sent) == str(arrived)


def _is_declared(sent: Any, arrived: Any) -> bool:
    """Whether the difference is what an Avro schema's `float` or logical type asks for."""
    if isinstance(sent, float) and isinstance(arrived, float):
        with suppress(OverflowError):
            return math.isfinite(arrived) and struct.pack("f", sent) == struct.pack("f", arrived)
    if isinstance(sent, datetime | time) and isinstance(arrived, datetime | time):
        rounded = sent.replace(microsecond=sent.microsecond // 1000 * 1000)
        return rounded == arrived or _is_same(rounded, arrived)
    if isinstance(sent, bytes) and isinstance(arrived, Decimal):  # a reader rounds to the schema's precision
        return Decimal(int.from_bytes(sent, signed=True)).as_tuple().digits == arrived.as_tuple().digits
    return isinstance(sent, int | str | bytes) and isinstance(arrived, _LOGICAL)
