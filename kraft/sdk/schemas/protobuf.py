"""Protobuf messages. A list of indexes precedes each message, and locates its type in the .proto file."""

from __future__ import annotations

from typing import Any, TypeVar, cast

from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.message import Message

from kafkawire.codec.varints import read_varint, zigzag
from kraft.sdk.json_types import wrong_type
from kraft.sdk.schemas.framing import SchemaFormat, SchemaText
from kraft.sdk.schemas.proto_text import declared_messages, proto_text

T = TypeVar("T")

_BUILT_IN = ("google/protobuf/", "google/type/", "confluent/")
"""Imports that registries know without a reference."""


class ProtobufFormat(SchemaFormat[T]):
    """Protobuf for one generated class. `text` replaces the derived text of the class's file."""

    def __init__(self, kind: type[T], text: str | None) -> None:
        if not isinstance(kind, type) or not issubclass(kind, Message):
            raise TypeError("Expected a message class that protoc has generated")
        self._kind: type[Message] = kind
        self._text = text
        self._files: dict[str, SchemaText] = {}
        indexes = _indexes(kind.DESCRIPTOR)
        self._indexes = b"\0" if indexes == [0] else b"".join(map(zigzag, (len(indexes), *indexes)))

    def schema(self) -> SchemaText:
        """The class's file with its imports; raises UsageError if no text can be derived."""
        return _schema(self._kind.DESCRIPTOR.file, self._text, self._files)

    def encode(self, value: T) -> bytes:
        """Encode a message. Equal messages get equal bytes, as keys need."""
        if not isinstance(value, self._kind):
            raise wrong_type(self._kind, value)
        return self._indexes + value.SerializeToString(deterministic=True)

    def decode(self, schema_id: int, body: bytes) -> T:  # noqa: ARG002
        """Decode a message as the reader's class. The indexes refer to the writer's file, and are skipped."""
        return cast(T, self._kind.FromString(split_indexes(body)[1]))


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


def _indexes(descriptor: Any) -> list[int]:
    file = FileDescriptorProto.FromString(descriptor.file.serialized_pb)
    indexes, siblings = [], list(file.message_type)
    for name in descriptor.full_name.removeprefix(f"{file.package}.").split("."):
        indexes.append([each.name for each in siblings].index(name))
        siblings = declared_messages(siblings[indexes[-1]])
    return indexes


def _schema(file: Any, text: str | None, known: dict[str, SchemaText]) -> SchemaText:
    if file.name not in known:
        imports = [each for each in file.dependencies if not each.name.startswith(_BUILT_IN)]
        known[file.name] = SchemaText(
            "PROTOBUF",
            text or proto_text(FileDescriptorProto.FromString(file.serialized_pb)),
            tuple((each.name, _schema(each, None, known)) for each in imports),
        )
    return known[file.name]
