"""Turns the cells of a table into JSON values. Only a schema's type makes a cell anything but text."""

import re
from collections.abc import Mapping
from enum import Flag, auto
from functools import reduce
from operator import or_
from typing import Any, Final

import msgspec

from kraft.admin.operations.errors import invalid
from kraft.admin.operations.records.decoding.values import MALFORMED, json_text
from kraft.admin.operations.safe_text import shortened
from kraft.schemas.avro.types import AvroTypes, logical_family


class CellType(Flag):
    """The JSON values that a field takes. A union has several flags."""

    NULL = auto()
    TEXT = auto()
    INTEGER = auto()
    NUMBER = auto()
    BOOLEAN = auto()
    DOCUMENT = auto()
    """An object or an array, which the cell has as JSON."""
    TIME = auto()
    """Text that the encoder parses, such as ISO 8601."""


ColumnTypes = Mapping[str, CellType]
"""The type of each field of a schema's outermost record."""

ABSENT: Final = object()
"""The value of an empty cell whose field is neither text nor nullable. The field's default then applies."""

_INTEGER: Final = re.compile(r"-?(0|[1-9][0-9]*)")
_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?")
_BOOLEANS: Final = {
    **dict.fromkeys(("true", "t", "yes", "1"), True),
    **dict.fromkeys(("false", "f", "no", "0"), False),
}
"""PostgreSQL's exports have `t` and `f`."""
_EXPECTED: Final = {
    CellType.INTEGER: "a whole number like 1234",
    CellType.NUMBER: "a number like 1234.5",
    CellType.BOOLEAN: "true or false",
    CellType.DOCUMENT: "a JSON object or array",
}
_LONGEST_QUOTE: Final = 60

_OF_AVRO: Final = {
    "null": CellType.NULL,
    "boolean": CellType.BOOLEAN,
    **dict.fromkeys(("int", "long"), CellType.INTEGER),
    **dict.fromkeys(("float", "double"), CellType.NUMBER),
    **dict.fromkeys(("record", "array", "map"), CellType.DOCUMENT),
}
_OF_LOGICAL_AVRO: Final = {
    "decimal": CellType.NUMBER,
    "date": CellType.TIME,  # 20250131 must not count as a number of days
    **dict.fromkeys(("time", "timestamp", "local-timestamp"), CellType.TIME | CellType.INTEGER),
}
_OF_JSON_SCHEMA: Final = {
    "null": CellType.NULL,
    "boolean": CellType.BOOLEAN,
    "integer": CellType.INTEGER,
    "number": CellType.NUMBER,
    **dict.fromkeys(("object", "array"), CellType.DOCUMENT),
}
_OF_CONSTANT: Final = {type(None): "null", bool: "boolean", int: "integer", float: "number"}


def cell_value(column: str, cell: str | None, kind: CellType) -> object:
    """The JSON value of a cell, or ABSENT; raises OperationError. None is an empty cell without quotes.

    A field that takes text gets the cell as it is, also if the field takes numbers too. A number keeps its
    digits. `007` and `1,5` are refused as numbers, since their meaning would be a guess.
    """
    if cell is None and CellType.NULL in kind:
        return None
    if CellType.TEXT in kind:
        return cell or ""
    text = (cell or "").strip()
    if not text:
        return None if CellType.NULL in kind else ABSENT
    is_integer = CellType.INTEGER in kind and _INTEGER.fullmatch(text)
    if is_integer or (CellType.NUMBER in kind and _NUMBER.fullmatch(text)):
        return msgspec.Raw(text)
    if CellType.BOOLEAN in kind and text.lower() in _BOOLEANS:
        return _BOOLEANS[text.lower()]
    if CellType.DOCUMENT in kind and _is_document(text):
        return msgspec.Raw(text)
    if CellType.TIME in kind:
        return text
    found = f"column {column!r} has {shortened(text, _LONGEST_QUOTE)!r}"
    if kind & (CellType.INTEGER | CellType.NUMBER) and re.fullmatch("0[0-9]+", text):
        raise invalid(
            f"{found}, and a number would lose the zeros", "Delete the zeros, or use a string type."
        )
    expected = (
        " or ".join(words for expected_type, words in _EXPECTED.items() if expected_type in kind)
        or "an empty cell"
    )
    raise invalid(f"{found}, and needs {expected}", "Correct the cell, or the schema.")


def _is_document(text: str) -> bool:
    try:
        return json_text(text.encode()).startswith(("{", "["))
    except MALFORMED:
        return False


def avro_columns(types: AvroTypes) -> ColumnTypes:
    """The fields of an Avro record."""

    def type_of(declared: object) -> CellType:
        schema = types.expand(declared)
        if schema["type"] == "union":
            return reduce(or_, map(type_of, schema["branches"]), CellType(0))
        return _OF_LOGICAL_AVRO.get(logical_family(schema)) or _OF_AVRO.get(schema["type"], CellType.TEXT)

    return {field["name"]: type_of(field["type"]) for field in types.expand(types.root).get("fields", ())}


def json_schema_columns(text: str) -> ColumnTypes:
    """The properties of a JSON Schema. A property is text unless this schema's own file names its type."""
    root = msgspec.json.decode(text)

    def type_of(schema: object) -> CellType:
        names: list[str] = []
        for part in _parts(root, schema):
            declared = part.get("type", [])
            constants = [part["const"]] if "const" in part else part.get("enum", [])
            names += [declared] if isinstance(declared, str) else declared
            names += [_OF_CONSTANT.get(type(constant), "string") for constant in constants]
        return reduce(or_, (_OF_JSON_SCHEMA.get(name, CellType.TEXT) for name in names or ["string"]))

    properties = (
        named_property for part in _parts(root, root) for named_property in part.get("properties", {}).items()
    )
    return {name: type_of(schema) for name, schema in properties}


def _parts(root: Any, schema: object) -> list[dict[str, Any]]:
    """A schema, with the schemas that it combines or refers to within its own file."""
    parts: dict[int, dict[str, Any]] = {}
    waiting = [schema]
    while waiting:
        part = waiting.pop()
        if isinstance(part, dict) and id(part) not in parts:  # references may form a cycle
            parts[id(part)] = part
            waiting += [branch for word in ("allOf", "anyOf", "oneOf") for branch in part.get(word, ())]
            waiting.append(_referred(root, part.get("$ref")))
    return list(parts.values())


def _referred(root: Any, reference: object) -> object:
    if not isinstance(reference, str) or not reference.startswith("#/"):
        return None
    target = root
    for step in reference.split("/")[1:]:
        target = target.get(step) if isinstance(target, dict) else None
    return target


def protobuf_columns(message: Any) -> ColumnTypes:
    """The fields of a message's descriptor, under both names that Protobuf's JSON takes."""
    return {name: _protobuf_type(field) for field in message.fields for name in (field.name, field.json_name)}


def _protobuf_type(field: Any) -> CellType:
    # Protobuf 7 has no `label`, and Protobuf 5 has no `is_repeated`.
    if field.is_repeated if hasattr(field, "is_repeated") else field.label == field.LABEL_REPEATED:
        return CellType.DOCUMENT
    if field.message_type is not None:
        return _message_type(field.message_type)
    if field.cpp_type == field.CPPTYPE_STRING:
        return CellType.TEXT | CellType.NULL
    by_type = {
        field.CPPTYPE_ENUM: CellType.TEXT | CellType.NULL,
        field.CPPTYPE_BOOL: CellType.BOOLEAN,
        field.CPPTYPE_FLOAT: CellType.NUMBER,
        field.CPPTYPE_DOUBLE: CellType.NUMBER,
    }
    return by_type.get(field.cpp_type, CellType.INTEGER)


def _message_type(message: Any) -> CellType:
    if message.file.name == "google/protobuf/wrappers.proto":
        return _protobuf_type(message.fields_by_name["value"])
    is_time = message.full_name in ("google.protobuf.Timestamp", "google.protobuf.Duration")
    return CellType.TIME if is_time else CellType.DOCUMENT
