"""Encodes dataclasses, structs, pydantic models and containers as JSON, and checks values against their type.

Python does not check fields on assignment. Encoding therefore decodes its own output: a value is sent only
if a reader with the same type gets the same value.
"""

from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import TYPE_CHECKING, Any, get_args, is_typeddict
from uuid import UUID

import msgspec

from kraft.sdk.aliases import ReadableNames, StoredNames
from kraft.sdk.computed_fields import ComputedFields
from kraft.sdk.frame_values import native_value
from kraft.sdk.record_types import event_classes
from kraft.sdk.round_trip import RoundTrip, parts_of, wrong_type
from kraft.sdk.table_models import TableModels
from kraft.sdk.tagged_unions import JsonFunctions, union_functions

if TYPE_CHECKING:
    import pydantic

_KEPT = (bytes, bytearray, memoryview, datetime, date, time, timedelta, UUID, Decimal)
"""Types that the check of a value compares as they are."""
_FREEZABLE = (("datetime", "datetime"), ("datetime", "date"))


def json_functions(kind: Any, *, stores_computed: bool = True) -> JsonFunctions:
    """The encoder and decoder of a type; raises TypeError if the type has no JSON form."""
    if kind is None:
        raise TypeError("None has no values")
    if kind is Any:
        return _msgspec_functions(kind)
    if classes := tagged_classes(kind):
        return union_functions({cls: json_functions(cls) for cls in classes})
    if uses_pydantic(kind):
        encode, decode = _pydantic_functions(kind, stores_computed=stores_computed)
    elif unknown := [cls for cls in _custom_types(kind) if cls is not object]:
        raise TypeError(f"{unknown[0]!r} has no JSON form")
    else:
        encode, decode = _msgspec_functions(kind)
    if not isinstance(kind, type) or is_typeddict(kind) or kind is float:
        return encode, decode

    def encode_instance(value: object) -> bytes:
        if not isinstance(value, kind):
            raise wrong_type(kind, value)
        return encode(value)

    return encode_instance, decode


def tagged_classes(kind: object) -> tuple[type, ...]:
    """The classes of a union that neither pydantic nor msgspec can tell apart; empty for other types."""
    classes = event_classes(kind)
    if not classes or any(map(uses_pydantic, classes)):
        return ()
    try:
        msgspec.json.Decoder(kind)
    except TypeError:
        return classes
    return ()


def uses_pydantic(kind: object) -> bool:
    """Whether a type is or contains a pydantic model."""
    # msgspec cannot describe a union of models, so its description comes last.
    if _names_model(kind):
        return True
    return any(
        _names_model(custom_type)
        for part in event_classes(kind) or [kind]
        for custom_type in _custom_types(part)
    )


def _names_model(kind: object) -> bool:
    return hasattr(kind, "__pydantic_validator__") or any(map(_names_model, get_args(kind)))


def pydantic_mistake(error: pydantic.ValidationError) -> ValueError:
    """The first mistake that pydantic has found, with the field's path in msgspec's notation."""
    first = error.errors()[0]
    path = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in first["loc"])
    return ValueError(f"{first['msg']} - at `${path}`")


def _custom_types(kind: object) -> list[type]:
    found = [
        described.cls
        for described in _described_types(kind)
        if isinstance(described, msgspec.inspect.CustomType)
    ]
    # While freezegun has replaced these two classes, msgspec's description takes the real ones for custom.
    return [cls for cls in found if (cls.__module__, cls.__name__) not in _FREEZABLE]


def _described_types(kind: Any) -> list[object]:
    """All nodes of msgspec's description of a type, which may be recursive."""
    found: dict[int, object] = {}
    pending: list[object] = [msgspec.inspect.type_info(kind)]
    while pending:
        node = pending.pop()
        if id(node) not in found and isinstance(node, msgspec.Struct | tuple):
            found[id(node)] = node
            pending += parts_of(node).values()
    return list(found.values())


def _pydantic_functions(kind: Any, *, stores_computed: bool) -> JsonFunctions:
    from pydantic import TypeAdapter, ValidationError
    from pydantic_core import from_json, to_json

    adapter = TypeAdapter(kind)
    # A model cannot read an alias that is declared for serialization alone.
    fields = getattr(kind, "model_fields", {}).values()
    by_alias = not any(field.serialization_alias and not field.validation_alias for field in fields)
    names = StoredNames(adapter.core_schema, by_alias=by_alias) or None
    readable = ReadableNames(adapter.core_schema) or None
    tables = TableModels(adapter.core_schema)
    computed = ComputedFields(adapter.core_schema) or None

    def decode(data: bytes) -> Any:
        if readable is not None:
            data = to_json(readable.translated(kind, from_json(data)))
        try:
            if computed is None:
                return tables.validated(adapter.validate_json(data))
            return tables.validated(computed.validated(adapter.validate_json, data))
        except ValidationError as error:
            raise pydantic_mistake(error) from None

    def encode(value: object) -> bytes:
        tables.check_loaded(value)
        try:
            data = adapter.dump_json(value, by_alias=by_alias, round_trip=True, warnings="error")
            if computed is not None and stores_computed:
                full = adapter.dump_json(value, by_alias=by_alias, warnings="error")
                data = to_json(computed.added(from_json(data), from_json(full)))
        except ValueError:
            for name in getattr(kind, "model_fields", ()):  # older versions of pydantic name no field
                try:
                    adapter.dump_python(value, include={name}, warnings="error")
                except ValueError as error:
                    raise ValueError(f"{error} - at `$.{name}`") from None
            adapter.dump_python(value, warnings="error")  # names the field of an object without a JSON form
            raise
        if names is not None:
            data = to_json(names.renamed(value, from_json(data)))
        RoundTrip(stores_all=False).check(value, decode(data))
        return data

    return encode, decode


def _msgspec_functions(kind: Any) -> JsonFunctions:
    decode = msgspec.json.Decoder(kind).decode
    check = RoundTrip(stores_all=True).check

    def encode(value: object) -> bytes:
        try:
            data = msgspec.json.encode(value)
        except TypeError, UnicodeError:  # perhaps only for a value of numpy or pandas
            data = _dump(value)
            value = msgspec.to_builtins(value, builtin_types=_KEPT, enc_hook=native_value)
        check(value, decode(data))
        return data

    return encode, decode


def _dump(value: object) -> bytes:
    try:
        return msgspec.json.encode(value, enc_hook=native_value)
    except (TypeError, UnicodeError) as error:
        raise TypeError(f"{error} - at `${_unencodable_path(value)}`") from None


def _unencodable_path(value: object) -> str:
    for name, part in parts_of(value).items():
        try:
            msgspec.json.encode(part, enc_hook=native_value)
        except TypeError, UnicodeError:
            return name + _unencodable_path(part)
    return ""
