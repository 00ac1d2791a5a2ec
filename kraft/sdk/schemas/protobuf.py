"""Protobuf messages. A list of indexes precedes each message, and locates its type in the .proto file."""

import logging
import re
from collections.abc import Iterable
from typing import Any, cast

from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.message import Message

from kafkawire.codec.varints import zigzag
from kraft.schemas.prefix import SchemaKey, prefix_length, schema_key_of
from kraft.schemas.protobuf.descriptors import message_indexes, split_indexes
from kraft.schemas.protobuf.proto_text import proto_text
from kraft.schemas.schema import InvalidSchemaError
from kraft.sdk.errors import UsageError
from kraft.sdk.round_trip import wrong_type
from kraft.sdk.schemas.api import RegistryApi, StoredSchema
from kraft.sdk.schemas.framing import MAX_WRITERS, SchemaFormat, SchemaText, WriterCache
from kraft.sdk.schemas.rules import check_writer, warn_of_rules

_log = logging.getLogger("kraft.sdk.schemas")

_OTHER_MESSAGE = (
    "schema %s of subject %r has no message %s, only %s. Its records are decoded by their field numbers, "
    "which gives wrong values unless the message was only renamed"
)

_TOKEN = re.compile(
    r"""//.*|/\*[\s\S]*?\*/|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|\bmessage\s+(\w+)\s*\{|[{}]"""
)
"""Comments, strings, the heads of messages, and braces."""

_BUILT_IN = ("google/protobuf/", "google/type/", "confluent/")
"""Imports that registries know without a reference."""


class ProtobufFormat[T](SchemaFormat[T]):
    """Protobuf for one generated class. `text` replaces the derived text of the class's file."""

    def __init__(self, kind: type[T], text: str | None) -> None:
        if not isinstance(kind, type) or not issubclass(kind, Message):
            raise TypeError("Expected a message class that protoc has generated")
        self._kind: type[Message] = kind
        self._name = kind.DESCRIPTOR.full_name.removeprefix(f"{kind.DESCRIPTOR.file.package}.")
        self._text = text
        self._writers = WriterCache[dict[tuple[int, ...], str]](MAX_WRITERS)
        self._files: dict[str, SchemaText] = {}
        indexes = _indexes(kind.DESCRIPTOR)
        self._indexes = b"\0" if indexes == [0] else b"".join(map(zigzag, (len(indexes), *indexes)))

    def schema(self) -> SchemaText:
        """The class's file with its imports; raises UsageError if no text can be derived."""
        return schema_of_file(self._kind.DESCRIPTOR.file, self._text, self._files)

    def encode(self, value: T) -> bytes:
        """Encode a message. Equal messages get equal bytes, as keys need."""
        if not isinstance(value, self._kind):
            raise wrong_type(self._kind, value)
        return self._indexes + value.SerializeToString(deterministic=True)

    def decode(self, subject: str | None, schema_id: SchemaKey, body: bytes) -> T:
        """Decode a message as the reader's class, unless the writer's file tells the two types apart."""
        indexes, encoded = split_indexes(body)
        if names := self._writers.entries.get((subject, schema_id)):
            own = self._name
            if (written := names.get(tuple(indexes), own)) != own and own in names.values():
                raise ValueError(f"Expected the message {own}, got the message {written}")
        return cast(T, self._kind.FromString(encoded))

    async def fetch_writers(self, api: RegistryApi, subject: str | None, payloads: Iterable[bytes]) -> None:
        """Fetch the writers' files, whose messages may have another type than the reader's class.

        Only a message with other indexes than that class must wait for a registry that is down.
        """

        def names_in(stored: StoredSchema, schema_id: SchemaKey) -> dict[tuple[int, ...], str]:
            names = message_names(stored.schema)
            if names and self._name not in names.values():
                _log.warning(_OTHER_MESSAGE, schema_id, subject, self._name, ", ".join(names.values()))
            return names

        async def load(schema_id: SchemaKey) -> dict[tuple[int, ...], str]:
            stored = await api.by_id(schema_id, subject) or StoredSchema()
            warn_of_rules(stored.rule_set, schema_id, subject, is_writing=False)
            return names_in(stored, schema_id)

        async def try_to_load(schema_id: SchemaKey) -> dict[tuple[int, ...], str] | None:
            stored = await check_writer(api, subject, schema_id)
            return None if stored is None else names_in(stored, schema_id)

        payloads = list(payloads)
        others = (
            payload for payload in payloads if not payload.startswith(self._indexes, prefix_length(payload))
        )
        await self._writers.fetch(subject, map(schema_key_of, others), load)
        await self._writers.fetch(subject, map(schema_key_of, payloads), try_to_load)


def message_names(text: str) -> dict[tuple[int, ...], str]:
    """The names of a .proto file's messages, without the package, by their indexes."""
    names: dict[tuple[int, ...], str] = {}
    counts: dict[tuple[int, ...], int] = {}
    scopes: list[tuple[int, ...]] = [()]
    for token in _TOKEN.finditer(text):
        outer = scopes[-1]
        if token[1]:
            counts[outer] = counts.get(outer, 0) + 1
            scopes.append((*outer, counts[outer] - 1))
            names[scopes[-1]] = f"{names[outer]}.{token[1]}" if outer else token[1]
        elif token[0] == "{":
            scopes.append(outer)
        elif token[0] == "}" and len(scopes) > 1:
            scopes.pop()
    return names


def _indexes(descriptor: Any) -> list[int]:
    file = FileDescriptorProto.FromString(descriptor.file.serialized_pb)
    return list(message_indexes(file)[descriptor.full_name])


def _derived_text(file: Any) -> str:
    try:
        return proto_text(FileDescriptorProto.FromString(file.serialized_pb))
    except InvalidSchemaError as error:
        raise UsageError(f"{error}. Pass the file's text as schema=.") from None


def schema_of_file(file: Any, text: str | None, known: dict[str, SchemaText]) -> SchemaText:
    """The schema of a file's descriptor, with its imports. `text` replaces the derived text."""
    if file.name not in known:
        imports = [
            dependency for dependency in file.dependencies if not dependency.name.startswith(_BUILT_IN)
        ]
        known[file.name] = SchemaText(
            "PROTOBUF",
            text or _derived_text(file),
            tuple((dependency.name, schema_of_file(dependency, None, known)) for dependency in imports),
        )
    return known[file.name]
