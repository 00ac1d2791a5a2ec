"""Encodes dataclasses, structs, pydantic models and containers as JSON, and checks values against their type.

Python does not check fields on assignment. Encoding therefore decodes its own output: a value is sent only
if a reader with the same type can read the value.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, get_args, is_typeddict

import msgspec

if TYPE_CHECKING:
    import pydantic

_Functions = tuple[Callable[[Any], bytes], Callable[[bytes], Any]]


def wrong_type(expected: type, value: object, path: str = "") -> TypeError:
    """The error for a value of another type, in msgspec's words."""
    location = f" - at `{path}`" if path else ""
    return TypeError(f"Expected `{expected.__name__}`, got `{type(value).__name__}`{location}")


def json_functions(kind: Any) -> _Functions:
    """The encoder and decoder of a type; raises TypeError if the type has no JSON form."""
    if kind is None:
        raise TypeError("None has no values")
    if kind is Any:
        return _msgspec_functions(kind)
    if uses_pydantic(kind):
        encode, decode = _pydantic_functions(kind)
    elif unknown := [each for each in _custom_types(kind) if each is not object]:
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


def uses_pydantic(kind: object) -> bool:
    """Whether a type is or contains a pydantic model."""
    return any(
        hasattr(each, "__pydantic_validator__") for each in (kind, *get_args(kind), *_custom_types(kind))
    )


def pydantic_mistake(error: pydantic.ValidationError) -> ValueError:
    """The first mistake that pydantic has found, with the field's path in msgspec's notation."""
    first = error.errors()[0]
    path = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in first["loc"])
    return ValueError(f"{first['msg']} - at `${path}`")


def _custom_types(kind: object) -> list[type]:
    return [each.cls for each in _described_types(kind) if isinstance(each, msgspec.inspect.CustomType)]


def _described_types(kind: Any) -> list[object]:
    """All nodes of msgspec's description of a type, which may be recursive."""
    found: dict[int, object] = {}
    pending: list[object] = [msgspec.inspect.type_info(kind)]
    while pending:
        node = pending.pop()
        if id(node) not in found and isinstance(node, msgspec.Struct | tuple):
            found[id(node)] = node
            pending += _parts(node).values()
    return list(found.values())


def _pydantic_functions(kind: Any) -> _Functions:
    from pydantic import TypeAdapter, ValidationError

    adapter = TypeAdapter(kind)
    # A model cannot read an alias that is declared for serialization alone.
    fields = getattr(kind, "model_fields", {}).values()
    by_alias = not any(each.serialization_alias and not each.validation_alias for each in fields)

    def decode(data: bytes) -> Any:
        try:
            return adapter.validate_json(data)
        except ValidationError as error:
            raise pydantic_mistake(error) from None

    def encode(value: object) -> bytes:
        try:
            data = adapter.dump_json(value, by_alias=by_alias, round_trip=True, warnings="error")
        except ValueError:
            for name in getattr(kind, "model_fields", ()):  # older versions of pydantic name no field
                try:
                    adapter.dump_python(value, include={name}, warnings="error")
                except ValueError as error:
                    raise ValueError(f"{error} - at `$.{name}`") from None
            adapter.dump_python(value, warnings="error")  # names the field of an object without a JSON form
            raise
        decode(data)
        return data

    return encode, decode


def _msgspec_functions(kind: Any) -> _Functions:
    decode = msgspec.json.Decoder(kind).decode

    def encode(value: object) -> bytes:
        data = _dump(value)
        decoded = decode(data)
        if decoded != value:
            _refuse_altered(value, decoded, "$")
        return data

    return encode, decode


def _dump(value: object) -> bytes:
    try:
        return msgspec.json.encode(value)
    except (TypeError, UnicodeError) as error:
        raise TypeError(f"{error} - at `${_unencodable_path(value)}`") from None


def _unencodable_path(value: object) -> str:
    for name, part in _parts(value).items():
        try:
            msgspec.json.encode(part)
        except (TypeError, UnicodeError):
            return name + _unencodable_path(part)
    return ""


def _refuse_altered(value: object, decoded: object, path: str) -> None:
    """Refuse values that JSON alters silently: NaN becomes null, and bytes in a text field become base64."""
    if decoded is None and isinstance(value, float) and not math.isfinite(value):
        raise ValueError(f"JSON cannot hold {value} - at `{path}`")
    if {type(value), type(decoded)} in ({str, bytes}, {str, bytearray}):
        raise wrong_type(type(decoded), value, path)
    decoded_parts = _parts(decoded)
    for name, part in _parts(value).items():
        _refuse_altered(part, decoded_parts.get(name), path + name)


def _parts(value: object) -> dict[str, object]:
    """The fields or items of a value, keyed by their part of a path."""
    if isinstance(value, Mapping):
        return {f".{name}": part for name, part in value.items()}
    if isinstance(value, list | tuple):
        return {f"[{index}]": part for index, part in enumerate(value)}
    names = getattr(type(value), "__struct_fields__", ()) or getattr(type(value), "__dataclass_fields__", ())
    return {f".{name}": getattr(value, name, None) for name in names}
