"""Encodes JSON documents with a schema of any format. Each format imports its library at its first use."""

from collections.abc import Callable, Mapping
from functools import partial

import msgspec

from kraft.schemas.schema import InvalidSchemaError, MissingExtraError, SchemaType

ValueWriter = Callable[[bytes], bytes]
"""Takes JSON, and returns the bytes that follow a schema's id. Raises one of MISFITS."""
MISFITS = (ValueError, msgspec.MsgspecError, RecursionError, ArithmeticError, TypeError)


def value_writer(schema_type: SchemaType, text: str, referenced: Mapping[str, str]) -> ValueWriter:
    """The arguments and the exceptions are those of `parse`."""
    make = {SchemaType.AVRO: _avro, SchemaType.PROTOBUF: _protobuf, SchemaType.JSON: _json}[schema_type]
    try:
        return make(text, referenced)
    except ModuleNotFoundError as error:
        raise MissingExtraError(f"{error.name} is missing: install kraft-node's extra `registry`") from None


def _avro(text: str, referenced: Mapping[str, str]) -> ValueWriter:
    from kraft.schemas.avro.codec import ParsedAvro
    from kraft.schemas.avro.json_values import write_avro

    return partial(write_avro, ParsedAvro(text, referenced.values()), is_standard=True)


def _protobuf(text: str, referenced: Mapping[str, str]) -> ValueWriter:
    """Writes the file's first message, whose indexes are one zero."""
    from kraft.schemas.protobuf.compiling import compile_registered
    from kraft.schemas.protobuf.json_values import write_message

    compiled, _ = compile_registered(text, referenced, is_stored=True)
    if not compiled.main.message_type:
        raise InvalidSchemaError("the schema has no message")
    name = f"{compiled.main.package}.{compiled.main.message_type[0].name}".removeprefix(".")
    return lambda document: b"\0" + write_message(compiled.pool, name, document)


def _json(text: str, referenced: Mapping[str, str]) -> ValueWriter:
    from kraft.schemas.json_schema.validation import text_checker

    check = text_checker(text, referenced, is_stored=True)
    return lambda document: msgspec.json.format(check(document), indent=-1).encode()
