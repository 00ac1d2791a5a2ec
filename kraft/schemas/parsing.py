"""Parses a schema of any format. A format is imported at its first use."""

from collections.abc import Mapping
from types import MappingProxyType

from kraft.schemas.limits import MAX_REFERENCED_BYTES, checked_size
from kraft.schemas.schema import InvalidSchemaError, MissingExtraError, Schema, SchemaType

_BOM = "\ufeff"


def parse(
    schema_type: SchemaType,
    text: str,
    referenced: Mapping[str, str] = MappingProxyType({}),
    *,
    is_stored: bool = False,
) -> Schema:
    """Parse a schema; raises InvalidSchemaError or MissingExtraError.

    `referenced` has the text for the name of each direct or indirect reference, dependencies first.
    `is_stored` marks a text that some registry has accepted already. Such a text may have the flaws that
    older registries let pass, such as a default of the wrong type. The referenced texts count as stored.
    """
    checked_size(text)
    if sum(map(checked_size, referenced.values())) > MAX_REFERENCED_BYTES:
        raise InvalidSchemaError(f"the referenced schemas are larger than {MAX_REFERENCED_BYTES} bytes")
    others = {name: other.removeprefix(_BOM) for name, other in referenced.items()}
    try:
        return _parsed(schema_type, text.removeprefix(_BOM), others, is_stored=is_stored)
    except ModuleNotFoundError as error:
        raise MissingExtraError(
            f"{schema_type} schemas need the module {error.name}: install kraft-node's extra `registry`",
            name=error.name,
        ) from error


def _parsed(schema_type: SchemaType, text: str, referenced: Mapping[str, str], *, is_stored: bool) -> Schema:
    match schema_type:
        case SchemaType.AVRO:
            from kraft.schemas.avro.schema import AvroSchema

            return AvroSchema(text, referenced, is_stored=is_stored)
        case SchemaType.JSON:
            from kraft.schemas.json_schema.schema import JsonSchema

            return JsonSchema(text, referenced, is_stored=is_stored)
        case SchemaType.PROTOBUF:
            from kraft.schemas.protobuf.schema import ProtobufSchema

            return ProtobufSchema(text, referenced, is_stored=is_stored)
