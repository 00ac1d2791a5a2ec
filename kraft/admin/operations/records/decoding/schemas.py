"""Loads schemas from files and from a registry. Each format imports its library on first use."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from kraft.admin.operations.errors import invalid, unusable
from kraft.admin.operations.records.columns import ColumnTypes, avro_columns, json_schema_columns
from kraft.admin.operations.records.decoding.schema_files import MAX_IMPORTS, SchemaFiles
from kraft.admin.operations.records.decoding.values import MALFORMED, json_text
from kraft.admin.operations.records.query import ValueFormat
from kraft.admin.operations.schemas.texts import read_schema_file
from kraft.schemas.prefix import prefix_length, schema_key_of
from kraft.sdk.schemas.api import RegistryApi, StoredSchema
from kraft.sdk.schemas.framing import SchemaText

if TYPE_CHECKING:
    from kraft.admin.operations.records.decoding.protobuf import ProtobufMessages
    from kraft.schemas.avro.codec import ParsedAvro

FORMATS: Final = {"AVRO": ValueFormat.AVRO, "PROTOBUF": ValueFormat.PROTOBUF, "JSON": ValueFormat.JSON_SCHEMA}
"""The format of each type of schema in a registry."""
SCHEMA_TYPES: Final = {str(form): schema_type for schema_type, form in FORMATS.items()}
SUFFIXES: Final = {
    ".avsc": ValueFormat.AVRO,
    ".json": ValueFormat.JSON_SCHEMA,
    **dict.fromkeys((".proto", ".desc", ".protoset", ".pb", ".binpb"), ValueFormat.PROTOBUF),
}


class SchemaCodec(NamedTuple):
    """Translates the values of one schema to JSON and back. A value that does not fit raises ValueError."""

    format: ValueFormat
    framed: Callable[[bytes], str]
    """Reads the bytes after a schema id."""
    bare: Callable[[bytes], str]
    write: Callable[[bytes], bytes]
    """Encodes JSON as a bare value."""
    schema: Callable[[], SchemaText]
    """The schema as a registry takes it."""
    columns: Callable[[], ColumnTypes]
    """The types of the fields, for the cells of a table."""
    preamble: Callable[[], bytes] = bytes
    """The bytes between a schema id and a bare value."""

    def read_framed(self, data: bytes) -> str:
        """Read a value that begins with a schema id."""
        return self.framed(data[prefix_length(data) :])

    def read_either(self, data: bytes) -> str:
        """Read a value with or without a schema id. Bare Avro may begin with a zero byte too."""
        if schema_key_of(data) is not None:
            with suppress(*MALFORMED):
                return self.read_framed(data)
        return self.bare(data)


async def registry_schema(registry: RegistryApi, stored: StoredSchema) -> SchemaCodec:
    """Load a schema for reading; raises ValueError for an unusable schema, and RegistryError."""
    if stored.schema_type == "JSON":  # reading needs no check, and so no library
        return _json_codec(stored.schema, json_text)
    return await stored_schema(registry, stored)


async def stored_schema(
    registry: RegistryApi, stored: StoredSchema, message: str | None = None
) -> SchemaCodec:
    """Load a registry's schema with its references; raises as `registry_schema`."""
    if stored.schema_type == "JSON":
        return _checking_codec(stored.schema, await _imports(registry, stored), is_stored=True)
    if stored.schema_type == "PROTOBUF":
        with _needs_extra("protoc"):
            from kraft.admin.operations.records.decoding.protobuf import registered_messages

            imports = await _imports(registry, stored)
            return _protobuf_codec(await registered_messages(stored.schema, imports, message))
    with _needs_extra("avro"):
        from kraft.sdk.schemas.avro import parsed_writer
    return _avro_codec(await parsed_writer(registry, stored), stored.schema)


def format_of_file(path: Path, form: ValueFormat) -> ValueFormat | None:
    """With AUTO, the file's suffix tells the format. A .json file may hold a type that only Avro has."""
    if form != ValueFormat.AUTO:
        return form
    if (by_suffix := SUFFIXES.get(path.suffix.lower())) == ValueFormat.JSON_SCHEMA and path.is_file():
        with suppress(OSError, *MALFORMED):
            match msgspec.json.decode(read_schema_file(path)):
                case list() | str() | {"type": "record" | "error" | "enum" | "fixed" | "map"}:
                    return ValueFormat.AVRO
    return by_suffix


async def local_schema(
    path: Path, form: ValueFormat, message: str | None, import_roots: Sequence[Path] = ()
) -> SchemaCodec:
    """Load a schema file; raises OperationError. `import_roots` are the roots of a .proto file's imports."""
    try:
        match format_of_file(path, form):
            case ValueFormat.AVRO:
                with _needs_extra("avro"):
                    from kraft.schemas.avro.codec import ParsedAvro
                files = SchemaFiles(path, "AVRO")
                text = files.schema.text
                codec = _avro_codec(ParsedAvro(text, files.texts.values()), text)
                return codec._replace(schema=lambda: files.schema)
            case ValueFormat.JSON_SCHEMA:
                files = SchemaFiles(path, "JSON")
                codec = _checking_codec(files.schema.text, files.texts, is_stored=False)
                return codec._replace(schema=lambda: files.schema)
            case ValueFormat.PROTOBUF:
                with _needs_extra("protoc"):
                    from kraft.admin.operations.records.decoding.protobuf import local_messages

                    source = read_schema_file(path) if path.suffix.lower() == ".proto" else None
                    return _protobuf_codec(await local_messages(path, source, message, import_roots))
    except MALFORMED as error:
        raise unusable(str(path), error, "Check the schema and its format.") from error
    raise invalid(
        f"cannot determine the format of {path}", "Write avro:, protobuf: or json-schema: before it."
    )


async def _imports(registry: RegistryApi, schema: StoredSchema) -> dict[str, str]:
    """The texts of a schema's direct and indirect references, by their names."""
    texts: dict[str, str] = {}
    references = list(schema.references or ())
    while references:
        reference = references.pop()
        if reference.name not in texts and (imported := await registry.referenced(reference)):
            texts[reference.name] = imported.schema
            references += imported.references or ()
        if len(texts) > MAX_IMPORTS:
            raise ValueError(f"the schema has more than {MAX_IMPORTS} imports")
    return texts


def _avro_codec(schema: ParsedAvro, text: str) -> SchemaCodec:
    from kraft.schemas.avro.json_values import read_avro, write_avro

    read = partial(read_avro, schema)
    write = partial(write_avro, schema)
    return SchemaCodec(
        ValueFormat.AVRO,
        read,
        read,
        write,
        lambda: SchemaText("AVRO", text),
        partial(avro_columns, schema.types),
    )


def _protobuf_codec(messages: ProtobufMessages) -> SchemaCodec:
    return SchemaCodec(
        format=ValueFormat.PROTOBUF,
        framed=messages.read_indexed,
        bare=messages.read,
        write=messages.write,
        schema=messages.schema,
        columns=messages.columns,
        preamble=messages.written_indexes,
    )


def _json_codec(text: str, read: Callable[[bytes], str]) -> SchemaCodec:
    return SchemaCodec(
        ValueFormat.JSON_SCHEMA,
        read,
        read,
        lambda body: read(body).encode(),
        lambda: SchemaText("JSON", text),
        partial(json_schema_columns, text),
    )


def _checking_codec(text: str, imports: Mapping[str, str], *, is_stored: bool) -> SchemaCodec:
    with _needs_extra("json-schema"):
        from kraft.schemas.json_schema.validation import text_checker
    return _json_codec(text, text_checker(text, imports, is_stored=is_stored))


@contextmanager
def _needs_extra(extra: str) -> Iterator[None]:
    try:
        yield
    except ImportError as error:
        raise ValueError(f"{error.name} is missing: install kraft-node's extra `{extra}`") from error
