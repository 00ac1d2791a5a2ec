"""Translates between Protobuf and JSON without generated classes. protoc compiles a schema's text."""

from __future__ import annotations

import asyncio
import re
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from google.protobuf import json_format
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto, FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError, EncodeError, Message
from google.protobuf.message_factory import GetMessageClass

from kafkawire.codec.varints import zigzag
from kafkawire.errors import KafkaError
from kraft.admin.operations.records.decoding.values import to_json
from kraft.sdk.schemas.framing import SchemaText
from kraft.sdk.schemas.proto_text import declared_messages
from kraft.sdk.schemas.protobuf import schema_of_file, split_indexes

_COMPILE_SECONDS: Final = 60
_MAIN_FILE: Final = "registered-schema.proto"
_ASIDE: Final = re.compile(r"(?i)warning:|^[IW][0-9]{4} ")
"""The warnings and log lines that protoc may print before an error."""
_MAP_ENTRY: Final = re.compile(rb"(?<=option)\s+map_entry\s*=\s*true(?=\s*;)")
"""Confluent's registry may print a map as a message with this option, which protoc refuses."""
_ENTRY_MARK: Final = b" no_standard_descriptor_accessor = true"
"""Another option of messages, which carries that mark through protoc."""

CONFLUENT_IMPORTS: Final = {
    "confluent/meta.proto": """
        syntax = "proto3";
        package confluent;
        import "google/protobuf/descriptor.proto";
        message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
        message Meta {
          string doc = 1; map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4;
        }
        extend google.protobuf.FileOptions { Meta file_meta = 1088; }
        extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
        extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
        extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
        extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }
    """,
    "confluent/type/decimal.proto": """
        syntax = "proto3";
        package confluent.type;
        message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }
    """,
    "confluent/type/variant.proto": """
        syntax = "proto3";
        package confluent.type;
        message Variant { bytes metadata = 1; bytes value = 2; }
    """,
    "confluent/types/decimal.proto": 'syntax = "proto3"; import public "confluent/type/decimal.proto";',
}
"""The files below `confluent/`, which a registry's schemas import without a reference."""


class ProtobufMessages:
    """The types of the last file of a descriptor set. `message` fixes the type; errors are ValueError.

    `source` is the text of that file, if known.
    """

    def __init__(self, descriptor_set: bytes, message: str | None = None, source: str | None = None) -> None:
        self._source = source
        self._pool = DescriptorPool()
        try:
            files = FileDescriptorSet.FromString(descriptor_set).file
            self._file = files[-1]
        except (DecodeError, IndexError):
            raise ValueError("expected a .proto file or a descriptor set") from None
        for file in files:
            self._pool.AddSerializedFile(_with_maps(file).SerializeToString())
        self._names = ", ".join(each.name for each in self._file.message_type)
        self._indexes = dict(_indexed(self._file.message_type, self._file.package, ()))
        """The indexes by each message's full name. They count the messages of the file's text."""
        self._by_indexes = {indexes: name for name, indexes in self._indexes.items()}
        self._chosen = None if message is None else self._resolved(message)

    def read(self, body: bytes) -> str:
        """Translate a bare message to JSON."""
        return self._text(self._only_name(f"as {self._file.name}:NAME"), body)

    def read_indexed(self, body: bytes) -> str:
        """Translate a message that follows the indexes of its type."""
        try:
            indexes, encoded = split_indexes(body)
            return self._text(self._chosen or self._by_indexes[tuple(indexes)], encoded)
        except (LookupError, KafkaError):
            raise ValueError("the indexes name no message of the schema") from None

    def write(self, document: bytes) -> bytes:
        """Translate JSON to a bare message. Equal documents get equal bytes, as keys need."""
        message = self._class_of(self._only_name("to write"))()
        # The parser takes `[]` for an empty message. Only the well-known types have other forms than objects.
        if not document.lstrip().startswith(b"{") and self._file.package != "google.protobuf":
            raise ValueError("expected a JSON object")
        try:
            json_format.Parse(document.decode(), message, descriptor_pool=self._pool)
            return message.SerializeToString(deterministic=True)
        except (json_format.Error, EncodeError) as error:
            raise ValueError(" ".join(str(error).split()).rstrip(".")) from None

    def written_indexes(self) -> bytes:
        """The indexes that precede a written message, after the schema's id."""
        name = self._only_name("to write")
        if name not in self._indexes:
            raise ValueError(f"the schema imports the message {name}, and does not declare it")
        indexes = self._indexes[name]
        return b"\0" if indexes == (0,) else b"".join(map(zigzag, (len(indexes), *indexes)))

    def schema(self) -> SchemaText:
        """The file with its imports, for a registry."""
        return schema_of_file(self._pool.FindFileByName(self._file.name), self._source, {})

    def _only_name(self, how: str) -> str:
        if self._chosen is None and len(self._file.message_type) != 1:
            raise ValueError(f"name the message {how}, one of {self._names}")
        return self._chosen or self._by_indexes[0,]

    def _class_of(self, name: str) -> type[Message]:
        return GetMessageClass(self._pool.FindMessageTypeByName(name))

    def _resolved(self, message: str) -> str:
        for name in (f"{self._file.package}.{message}", message):
            try:
                return str(self._pool.FindMessageTypeByName(name).full_name)
            except KeyError:
                continue
        raise ValueError(f"the message {message!r} is none of {self._names}")

    def _text(self, name: str, body: bytes) -> str:
        try:
            document = json_format.MessageToDict(
                self._class_of(name).FromString(body),
                always_print_fields_with_no_presence=True,
                preserving_proto_field_name=True,
                descriptor_pool=self._pool,
            )
        except (DecodeError, json_format.Error) as error:
            raise ValueError(f"the bytes do not fit {name}") from error
        return to_json(document)


def _indexed(
    messages: Iterable[DescriptorProto], scope: str, outer: tuple[int, ...]
) -> Iterator[tuple[str, tuple[int, ...]]]:
    for index, message in enumerate(messages):
        name = f"{scope}.{message.name}".removeprefix(".")
        yield name, (*outer, index)
        yield from _indexed(declared_messages(message), name, (*outer, index))


def _with_maps(compiled: FileDescriptorProto) -> FileDescriptorProto:
    """A copy of a file in which the marked messages are the entries of maps again."""
    file = FileDescriptorProto.FromString(compiled.SerializeToString())
    pending = list(file.message_type)
    while pending:
        message = pending.pop()
        pending += message.nested_type
        is_entry = [each.name for each in message.field] == ["key", "value"]
        if is_entry and message.options.no_standard_descriptor_accessor:
            message.options.ClearField("no_standard_descriptor_accessor")
            message.options.map_entry = True
            message.ClearField("oneof_decl")  # `optional` makes a oneof, which an entry must not have
            for field in message.field:
                field.ClearField("oneof_index")
                field.ClearField("proto3_optional")
    return file


async def local_messages(path: Path, source: str | None, message: str | None) -> ProtobufMessages:
    """Load a descriptor set, or a .proto file with this `source`. Imports lie beside the file, or in `.`."""
    if source is None:
        return ProtobufMessages(await asyncio.to_thread(path.read_bytes), message)
    compiled = await asyncio.to_thread(_compile, path.name, {path.name: source}, path.parent, Path())
    return ProtobufMessages(compiled, message, source)


async def registered_messages(source: str, imports: dict[str, str], message: str | None) -> ProtobufMessages:
    """Compile a registry's schema. `imports` has the texts of its references."""
    texts = CONFLUENT_IMPORTS | imports | {_MAIN_FILE: source}
    return ProtobufMessages(await asyncio.to_thread(_compile, _MAIN_FILE, texts), message, source)


def _compile(main: str, texts: dict[str, str], *other_roots: Path) -> bytes:
    """Compile the file `main` of the `texts`, which are given by their names."""
    with TemporaryDirectory() as scratch:
        root, output = Path(scratch, "sources").resolve(), Path(scratch, "descriptors")
        for name, text in texts.items():
            path = (root / name).resolve()
            if root not in path.parents:
                raise ValueError(f"the import {name!r} leaves the schema's folder")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(_MAP_ENTRY.sub(_ENTRY_MARK, text.encode()))
        roots = [f"--proto_path={each.resolve()}" for each in (root, *other_roots)]
        if common_types := find_spec("google.type"):
            roots += [
                f"--proto_path=google/type={each}" for each in common_types.submodule_search_locations or ()
            ]
        command = [
            *_protoc(),
            *roots,
            "--include_imports",
            f"--descriptor_set_out={output}",
            str(root / main),
        ]
        try:
            subprocess.run(command, capture_output=True, check=True, timeout=_COMPILE_SECONDS, cwd=scratch)
        except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
            lines = (error.stderr or b"no result").decode(errors="replace").splitlines()
            reason = next((each for each in lines if not _ASIDE.search(each)), lines[0])
            raise ValueError(f"protoc: {reason.replace(f'{root}/', '')}") from None
        return output.read_bytes()


def _protoc() -> list[str]:
    if find_spec("grpc_tools"):
        return [sys.executable, "-m", "grpc_tools.protoc"]
    if program := shutil.which("protoc"):
        return [program]
    raise ModuleNotFoundError(name="protoc")
