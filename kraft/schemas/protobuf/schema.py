"""A Protobuf schema of a registry."""

import base64
from collections.abc import Mapping
from typing import Final, Self

from google.protobuf.descriptor_pb2 import FileDescriptorProto

from kraft.schemas.protobuf.compatibility import compare
from kraft.schemas.protobuf.compiling import compile_registered
from kraft.schemas.protobuf.descriptors import message_indexes, messages_of
from kraft.schemas.protobuf.fields import Types
from kraft.schemas.protobuf.printing import file_text
from kraft.schemas.schema import Direction, InvalidSchemaError, Schema, Verdict

_SERIALIZED_NAME: Final = "default"
"""The file name that Confluent's clients give to a schema."""


class ProtobufSchema(Schema):
    """One file, as .proto text or as a FileDescriptorProto in base64. `referenced` has its imports by name.

    The constructor waits for protoc, and raises InvalidSchemaError or MissingExtraError. A stored text
    with custom options that protoc refuses is its own printed and normalized form.
    """

    def __init__(self, text: str, referenced: Mapping[str, str], *, is_stored: bool = False) -> None:
        if not text.strip():
            raise InvalidSchemaError("the schema is empty")
        self._compiled, has_all_options = compile_registered(text, referenced, is_stored=is_stored)
        if not has_all_options:  # a printed text would lack the options
            self._printed = text
            self._normalized = text
            return
        self._printed = file_text(self._compiled, normalize=False)
        if self._printed != text:
            # A registry keeps only the printed text. That text must compile, and give the same answers later.
            self._compiled, _ = compile_registered(self._printed, referenced, is_stored=False)
        self._normalized = file_text(self._compiled, normalize=True)

    def printed(self) -> str:
        """The text in Confluent's layout, without comments."""
        return self._printed

    def normalized(self) -> str:
        """The text with sorted imports, options, fields and enums, and with qualified type names."""
        return self._normalized

    def serialized(self) -> str:
        """The FileDescriptorProto in base64. Its messages have the same indexes as in the printed text."""
        file = FileDescriptorProto()
        file.CopyFrom(self._compiled.main)
        file.name = _SERIALIZED_NAME
        file.ClearField("source_code_info")
        indexes = message_indexes(file, self._compiled.written_entries)
        for scope, message in reversed(messages_of(file).items()):
            is_implied = {
                inner.name: f"{scope[1:]}.{inner.name}" not in indexes for inner in message.nested_type
            }
            if any(is_implied.values()):
                nested = sorted(message.nested_type, key=lambda inner: is_implied[inner.name])
                message.ClearField("nested_type")
                message.nested_type.extend(nested)
        return base64.b64encode(file.SerializeToString(deterministic=True)).decode()

    def record_names(self) -> tuple[str, ...]:
        """The full names of the file's messages, nested messages included."""
        return tuple(message_indexes(self._compiled.main))

    def field_names(self) -> tuple[str, ...]:
        """The fields of the file's first message."""
        return tuple(field.name for first in self._compiled.main.message_type[:1] for field in first.field)

    def check(self, old: Self, direction: Direction, *, lenient: bool = False) -> Verdict:  # noqa: ARG002
        """Check this schema as the successor of `old`."""
        return compare(Types(self._compiled.files), Types(old._compiled.files), direction)
