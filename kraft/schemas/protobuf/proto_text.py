"""Prints a file descriptor as .proto text, because only some registries understand binary descriptors.

Services, extensions and custom options are left out: they do not affect a message's declared fields.
The text must never change: some registries compare bytes, and would not find a schema that the SDK has sent.
"""

import json
from collections.abc import Iterable, Iterator

from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    EnumDescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
)
from google.protobuf.message import Message

from kraft.schemas.protobuf.descriptors import has_own_json_name, label_of, oneof_of, reserved_ranges, type_of
from kraft.schemas.schema import InvalidSchemaError


def proto_text(file: FileDescriptorProto) -> str:
    """The text of a proto2 or proto3 file. Raises InvalidSchemaError for editions and groups."""
    syntax = file.syntax or "proto2"
    if syntax not in ("proto2", "proto3"):
        raise InvalidSchemaError(f"{file.name} uses Protobuf editions")
    lines = [f'syntax = "{syntax}";', *([f"package {file.package};"] if file.package else [])]
    for index, name in enumerate(file.dependency):
        lines.append(f'import {"public " if index in file.public_dependency else ""}"{name}";')
    lines += _option_lines(file.options)
    lines += _types(file.message_type, file.enum_type, syntax)
    return "\n".join(lines) + "\n"


def _block(head: str, body: Iterable[str]) -> list[str]:
    return [f"{head} {{", *(f"  {line}" for line in body), "}"]


def _types(
    messages: Iterable[DescriptorProto], enums: Iterable[EnumDescriptorProto], syntax: str
) -> Iterator[str]:
    for message in messages:
        yield from _block(f"message {message.name}", _message_body(message, syntax))
    for enum in enums:
        values = (
            f"{value.name} = {value.number}{_bracketed(_options(value.options))};" for value in enum.value
        )
        yield from _block(f"enum {enum.name}", (*_option_lines(enum.options), *values, *_reserved(enum)))


def _message_body(message: DescriptorProto, syntax: str) -> Iterator[str]:
    yield from _option_lines(message.options)
    # Nested types stand before maps, so that their indexes are the same with and without the maps' entries.
    declared = [nested for nested in message.nested_type if not nested.options.map_entry]
    yield from _types(declared, message.enum_type, syntax)
    maps = {
        f".{message.name}.{nested.name}": nested.field
        for nested in message.nested_type
        if nested.options.map_entry
    }
    for field in message.field:
        entry = next((fields for name, fields in maps.items() if field.type_name.endswith(name)), None)
        if entry is not None:
            yield _field(f"map<{', '.join(map(_type, entry))}>", field)
        elif oneof_of(field) is not None:
            members = [member for member in message.field if oneof_of(member) == field.oneof_index]
            if field == members[0]:
                name = message.oneof_decl[field.oneof_index].name
                yield from _block(f"oneof {name}", (_field(_type(member), member) for member in members))
        else:
            yield _field(label_of(field, syntax) + _type(field), field)
    yield from _reserved(message)
    yield from (
        f"extensions {_range(numbers.start, numbers.end - 1)};" for numbers in message.extension_range
    )


def _type(field: FieldDescriptorProto) -> str:
    if field.type == field.TYPE_GROUP:
        raise InvalidSchemaError(f"The field {field.name} is a Protobuf group")
    return type_of(field)


def _field(declared_type: str, field: FieldDescriptorProto) -> str:
    options = _options(field.options)
    if field.HasField("default_value"):
        text = field.default_value
        quoted = {field.TYPE_STRING: _literal(text), field.TYPE_BYTES: f'"{text}"'}
        options.append(f"default = {quoted.get(field.type, text)}")
    if has_own_json_name(field):
        options.append(f"json_name = {_literal(field.json_name)}")
    return f"{declared_type} {field.name} = {field.number}{_bracketed(options)};"


def _reserved(owner: DescriptorProto | EnumDescriptorProto) -> Iterator[str]:
    yield from (f"reserved {_range(*numbers)};" for numbers in reserved_ranges(owner))
    yield from (f'reserved "{name}";' for name in owner.reserved_name)


def _range(first: int, last: int) -> str:
    return str(first) if first == last else f"{first} to {last}"


def _options(options: Message) -> list[str]:
    return [
        f"{key.name} = {key.enum_type.values_by_number[value].name if key.enum_type else _literal(value)}"
        for key, value in options.ListFields()
        if not key.is_extension and type(value) in (bool, int, str)
    ]


def _option_lines(options: Message) -> list[str]:
    return [f"option {option};" for option in _options(options)]


def _bracketed(options: list[str]) -> str:
    return f" [{', '.join(options)}]" if options else ""


def _literal(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)
