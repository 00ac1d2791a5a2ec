"""Translates between Protobuf and JSON without generated classes. protoc compiles a schema's text."""

import asyncio
from collections.abc import Mapping, Sequence
from pathlib import Path

from kafkawire.codec.varints import zigzag
from kafkawire.errors import KafkaError
from kraft.admin.operations.records.columns import ColumnTypes, protobuf_columns
from kraft.admin.operations.records.decoding.proto_files import compile_file
from kraft.schemas.protobuf.compiling import Compiled, compile_registered, load_descriptor_set
from kraft.schemas.protobuf.descriptors import message_indexes, split_indexes
from kraft.schemas.protobuf.json_values import read_message, write_message
from kraft.sdk.schemas.framing import SchemaText
from kraft.sdk.schemas.protobuf import schema_of_file


class ProtobufMessages:
    """The types of a compiled file. `message` fixes the type; errors are ValueError.

    `texts` has the written texts of that file and of its imports, as far as they are known, by file name.
    """

    def __init__(
        self, compiled: Compiled, message: str | None = None, texts: Mapping[str, str] | None = None
    ) -> None:
        self._written = [
            (file.name, texts[file.name]) for file in compiled.files if texts and file.name in texts
        ]
        self._pool = compiled.pool
        self._file = compiled.main
        self._names = ", ".join(message_type.name for message_type in self._file.message_type)
        self._indexes = message_indexes(self._file, compiled.written_entries)
        self._by_indexes = {indexes: name for name, indexes in self._indexes.items()}
        self._chosen = None if message is None else self._resolved(message)

    def read(self, body: bytes) -> str:
        """Translate a bare message to JSON."""
        return read_message(self._pool, self._only_name(f"as {self._file.name}:NAME"), body)

    def read_indexed(self, body: bytes) -> str:
        """Translate a message that follows the indexes of its type."""
        try:
            indexes, encoded = split_indexes(body)
            return read_message(self._pool, self._chosen or self._by_indexes[tuple(indexes)], encoded)
        except LookupError, KafkaError:
            raise ValueError("the message indexes match no message of the schema") from None

    def write(self, document: bytes) -> bytes:
        """Translate JSON to a bare message. Equal documents get equal bytes, as keys need."""
        return write_message(self._pool, self._only_name("to write"), document)

    def columns(self) -> ColumnTypes:
        """The fields of the message that is written."""
        return protobuf_columns(self._pool.FindMessageTypeByName(self._only_name("to write")))

    def written_indexes(self) -> bytes:
        """The indexes that precede a written message, after the schema's id."""
        name = self._only_name("to write")
        if name not in self._indexes:
            raise ValueError(f"the schema imports the message {name}, and does not declare it")
        indexes = self._indexes[name]
        return b"\0" if indexes == (0,) else b"".join(map(zigzag, (len(indexes), *indexes)))

    def schema(self) -> SchemaText:
        """The file with its imports, for a registry."""
        known: dict[str, SchemaText] = {}
        for name, text in self._written:  # imports come first
            schema_of_file(self._pool.FindFileByName(name), text, known)
        return schema_of_file(self._pool.FindFileByName(self._file.name), None, known)

    def _only_name(self, how: str) -> str:
        if self._chosen is None and len(self._file.message_type) != 1:
            raise ValueError(f"name the message {how}, one of {self._names}")
        return self._chosen or self._by_indexes[0,]

    def _resolved(self, message: str) -> str:
        for name in (f"{self._file.package}.{message}", message):
            try:
                return str(self._pool.FindMessageTypeByName(name).full_name)
            except KeyError:
                continue
        raise ValueError(f"the message {message!r} is not one of {self._names}")


async def local_messages(
    path: Path, source: str | None, message: str | None, import_roots: Sequence[Path] = ()
) -> ProtobufMessages:
    """Load a descriptor set, or a .proto file with this `source`."""
    if source is None:
        return ProtobufMessages(load_descriptor_set(await asyncio.to_thread(path.read_bytes)), message)
    compiled, texts = await asyncio.to_thread(compile_file, path, source, import_roots)
    return ProtobufMessages(compiled, message, texts)


async def registered_messages(source: str, imports: dict[str, str], message: str | None) -> ProtobufMessages:
    """Compile a registry's schema. `imports` has the texts of its references."""
    compiled, _ = await asyncio.to_thread(compile_registered, source, imports, is_stored=True)
    return ProtobufMessages(compiled, message, {compiled.main.name: source})
