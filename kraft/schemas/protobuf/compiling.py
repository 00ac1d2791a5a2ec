"""Compiles a file with its imports. Each file is .proto text, or a FileDescriptorProto in base64."""

import base64
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError
from msgspec import Struct

from kraft.schemas.protobuf.built_in import CONFLUENT_IMPORTS
from kraft.schemas.protobuf.custom_options import without_custom_options
from kraft.schemas.protobuf.descriptors import messages_of
from kraft.schemas.protobuf.dialect import Translation, translated
from kraft.schemas.protobuf.protoc import MAX_REASON_LENGTH, checked_name, run_protoc
from kraft.schemas.schema import InvalidSchemaError

MAIN_FILE: Final = "registered-schema.proto"
"""The name of a registry's schema in protoc's errors."""

_BASE64: Final = re.compile(r"[A-Za-z0-9+/=\r\n]++")


class Compiled(Struct, frozen=True):
    """A valid file with its imports."""

    files: tuple[FileDescriptorProto, ...]
    """Each file follows its imports."""
    pool: DescriptorPool
    source: Translation | None = None
    """The main file's text, to which its source locations refer; None for a descriptor."""
    written_entries: frozenset[str] = frozenset()
    """The qualified names of the main file's map entries that came as messages, and not as `map<…>`."""

    @property
    def main(self) -> FileDescriptorProto:
        """The file that imports the others."""
        return self.files[-1]


def compile_schema(
    text: str, referenced: Mapping[str, str], name: str = MAIN_FILE, folders: Sequence[Path] = ()
) -> Compiled:
    """Compile the file `name`. Imports come from `referenced`, from `folders`, or are built in.

    Raises InvalidSchemaError or MissingExtraError.
    """
    built_in = {  # a project's own copies must not be hidden
        path: content
        for path, content in CONFLUENT_IMPORTS.items()
        if not any((folder / path).is_file() for folder in folders)
    }
    sources: dict[str, Translation] = {}
    given = FileDescriptorSet()
    for file_name, marked in {**built_in, **referenced, name: text}.items():
        content = marked.removeprefix("\ufeff")
        if _BASE64.fullmatch(content.strip()):
            given.file.append(_decoded(checked_name(file_name), content))
        else:
            sources[file_name] = translated(content)
    texts = {path: source.text for path, source in sources.items()}
    files = _files_of(run_protoc(name, texts, given.SerializeToString(), folders))
    entries = {file.name: sources[file.name].restore_entries(file) for file in files if file.name in sources}
    if name not in sources:
        entries[name] = frozenset(
            key for key, message in messages_of(files[-1]).items() if message.options.map_entry
        )
    return Compiled(files, _pool_of(files), sources.get(name), entries[name])


def compile_registered(text: str, referenced: Mapping[str, str], *, is_stored: bool) -> tuple[Compiled, bool]:
    """Compile a registry's schema, and tell whether the main file has kept its custom options.

    A file that a registry has stored may lose its custom options, if protoc refuses the schema with them.
    The referenced files count as stored. Raises InvalidSchemaError or MissingExtraError.
    """
    try:
        return compile_schema(text, referenced), True
    except InvalidSchemaError as error:
        refusal = error
    plain_referenced = {name: without_custom_options(other) for name, other in referenced.items()}
    if plain_referenced != referenced:
        try:
            return compile_schema(text, plain_referenced), True
        except InvalidSchemaError as error:
            refusal = error
    plain_text = without_custom_options(text) if is_stored else text
    if plain_text == text:
        raise refusal
    return compile_schema(plain_text, plain_referenced), False


def load_descriptor_set(content: bytes) -> Compiled:
    """Load a FileDescriptorSet whose last file is the main file; raises InvalidSchemaError."""
    files = _files_of(content)
    return Compiled(files, _pool_of(files))


def _decoded(name: str, text: str) -> FileDescriptorProto:
    try:
        file = FileDescriptorProto.FromString(base64.b64decode(text))
        if file.ListFields() and file.IsInitialized():
            file.name = name
            file.ClearField("source_code_info")
            return file
    except ValueError, DecodeError:
        pass
    raise InvalidSchemaError("expected .proto text, or a FileDescriptorProto in base64")


def _files_of(content: bytes) -> tuple[FileDescriptorProto, ...]:
    try:
        if files := tuple(FileDescriptorSet.FromString(content).file):
            return files
    except DecodeError:
        pass
    raise InvalidSchemaError("expected a .proto file or a descriptor set")


def _pool_of(files: Sequence[FileDescriptorProto]) -> DescriptorPool:
    pool = DescriptorPool()
    try:
        for file in files:
            pool.AddSerializedFile(file.SerializeToString())
    except (TypeError, ValueError) as error:
        raise InvalidSchemaError(" ".join(str(error)[:MAX_REASON_LENGTH].split())) from None
    return pool
