"""Decodes values to the JSON of Confluent's tools. Each format imports its library at its first use."""

from collections.abc import Callable, Mapping
from functools import partial

import msgspec

from kafkawire.errors import KafkaError
from kraft.schemas.schema import MissingExtraError, SchemaType

ValueReader = Callable[[bytes], bytes]
"""Takes the bytes that follow a schema's id, and returns JSON. Raises one of `writing.MISFITS`."""


def value_reader(schema_type: SchemaType, text: str, referenced: Mapping[str, str]) -> ValueReader:
    """The arguments and the exceptions are those of `parse`."""
    if schema_type is SchemaType.JSON:
        return checked_json
    try:
        return _avro(text, referenced) if schema_type is SchemaType.AVRO else _protobuf(text, referenced)
    except ModuleNotFoundError as error:
        raise MissingExtraError(f"{error.name} is missing: install kraft-node's extra `registry`") from None


def checked_json(data: bytes) -> bytes:
    """The bytes, if they are JSON in UTF-8. Raises one of `writing.MISFITS`."""
    return bytes(msgspec.json.decode(data.decode(), type=msgspec.Raw))


def _avro(text: str, referenced: Mapping[str, str]) -> ValueReader:
    from kraft.schemas.avro.codec import ParsedAvro
    from kraft.schemas.avro.standard_json import read_standard_json

    return partial(read_standard_json, ParsedAvro(text, referenced.values()))


def _protobuf(text: str, referenced: Mapping[str, str]) -> ValueReader:
    from kraft.schemas.protobuf.compiling import compile_registered
    from kraft.schemas.protobuf.descriptors import message_indexes, split_indexes
    from kraft.schemas.protobuf.json_values import read_message

    compiled, _ = compile_registered(text, referenced, is_stored=True)
    indexes_by_name = message_indexes(compiled.main, compiled.written_entries)
    names = {indexes: name for name, indexes in indexes_by_name.items()}

    def read(body: bytes) -> bytes:
        try:
            indexes, encoded = split_indexes(body)
            name = names[tuple(indexes)]
        except LookupError, KafkaError:
            raise ValueError("the message indexes match no message of the schema") from None
        return read_message(compiled.pool, name, encoded, uses_json_names=True).encode()

    return read
