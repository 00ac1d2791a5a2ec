"""Reads names and structure from file descriptors."""

from collections.abc import Container, Iterable, Iterator

from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    EnumDescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
)

from kafkawire.codec.varints import read_varint


def scope_of(file: FileDescriptorProto) -> str:
    """The start of a file's qualified names: `.shop`, or nothing without a package."""
    return f".{file.package}" if file.package else ""


def messages_of(file: FileDescriptorProto) -> dict[str, DescriptorProto]:
    """All messages of a file by their qualified names, such as `.shop.Order.Line`."""

    def walk(messages: Iterable[DescriptorProto], scope: str) -> Iterator[tuple[str, DescriptorProto]]:
        for message in messages:
            name = f"{scope}.{message.name}"
            yield name, message
            yield from walk(message.nested_type, name)

    return dict(walk(file.message_type, scope_of(file)))


def enums_of(file: FileDescriptorProto) -> dict[str, EnumDescriptorProto]:
    """All enums of a file by their qualified names."""
    scopes = {name: message.enum_type for name, message in messages_of(file).items()}
    scopes[scope_of(file)] = file.enum_type
    return {f"{scope}.{enum.name}": enum for scope, enums in scopes.items() for enum in enums}


def message_indexes(
    file: FileDescriptorProto, written_entries: Container[str] = ()
) -> dict[str, tuple[int, ...]]:
    """The indexes on the wire by each message's full name, such as `shop.Order.Line`.

    Indexes count the messages of the file's text. A map's entry counts only if the text writes it out.
    """
    indexes: dict[str, tuple[int, ...]] = {}
    counts: dict[str, int] = {}
    for name, message in messages_of(file).items():
        if not message.options.map_entry or name in written_entries:
            outer = name[1:].rpartition(".")[0]
            counts[outer] = counts.get(outer, 0) + 1
            indexes[name[1:]] = (*indexes.get(outer, ()), counts[outer] - 1)
    return indexes


def split_indexes(body: bytes) -> tuple[list[int], bytes]:
    """The indexes of a message's type, and the encoded message. An empty list means the first type."""
    count, position = read_varint(body, 0)
    if not 0 <= count <= len(body):
        raise ValueError("Expected the indexes of a Protobuf message after the schema id")
    indexes = []
    for _ in range(count):
        index, position = read_varint(body, position)
        indexes.append(index)
    return indexes or [0], body[position:]


def type_of(field: FieldDescriptorProto) -> str:
    """A scalar's keyword, or the qualified name of a message or enum."""
    return field.type_name or FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()


def label_of(field: FieldDescriptorProto, syntax: str) -> str:
    """The label that stands before a field outside of a oneof, with a space; empty if implied."""
    label = FieldDescriptorProto.Label.Name(field.label).removeprefix("LABEL_").lower()
    is_implied = syntax not in ("", "proto2") and label == "optional" and not field.proto3_optional
    return "" if is_implied else f"{label} "


def oneof_of(field: FieldDescriptorProto) -> int | None:
    """The index of a field's oneof. The oneof that protoc adds for `optional` does not count."""
    return field.oneof_index if field.HasField("oneof_index") and not field.proto3_optional else None


def camel_case(name: str) -> str:
    """The JSON name that protoc derives from a field's name."""
    first, *words = name.split("_")
    return first + "".join(word[:1].upper() + word[1:] for word in words)


def has_own_json_name(field: FieldDescriptorProto) -> bool:
    """Whether the field's JSON name differs from the derived name."""
    return field.json_name not in ("", camel_case(field.name))


def reserved_ranges(owner: DescriptorProto | EnumDescriptorProto) -> list[tuple[int, int]]:
    """The first and last number of each reserved range."""
    beyond = 1 if isinstance(owner, DescriptorProto) else 0  # only an enum's range includes its end
    return [(reserved.start, reserved.end - beyond) for reserved in owner.reserved_range]
