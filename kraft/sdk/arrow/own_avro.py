"""Reads Avro values of the reader's own schema with the fast decoder of Iceberg tables."""

from functools import lru_cache
from typing import TYPE_CHECKING, Any

import pyarrow as pa
import pyarrow.compute as pc

from kraft.schemas.prefix import PREFIX_BYTES, schema_key_of
from kraft.sdk.arrow.column_types import ColumnType, NeedsDecodingError
from kraft.sdk.schemas.framing import RegistrySerializer
from kraft.sdk.serializers import Serializer

if TYPE_CHECKING:
    from kraft.schemas.avro.codec import ParsedAvro
    from kraft.sdk.arrow.decoders.avro import AvroDecoder


def own_avro_array(
    serializer: Serializer[Any], column: ColumnType | None, stored: pa.Array
) -> pa.Array | None:
    """The values of the `stored` bytes, or None if the serializer has to decode each value.

    Only a schema that was derived from the type qualifies. No resolution and no conversion is needed then.
    """
    is_plain_class = column is not None and isinstance(column.parsed, pa.StructType)
    if (
        column is None
        or not is_plain_class
        or not isinstance(serializer, RegistrySerializer)
        or stored.null_count
    ):
        return None
    prefixes = pc.binary_slice(stored, 0, PREFIX_BYTES).unique().to_pylist()
    schema_id = schema_key_of(prefixes[0]) if len(prefixes) == 1 else None
    if schema_id is None or (schema := serializer._derived_avro_schema(schema_id)) is None:
        return None
    if (decoder := _decoder(schema)) is None:
        return None
    values = decoder.try_fast(pc.binary_replace_slice(stored, 0, PREFIX_BYTES, b""))
    if values is None or _names(values.type) != _names(column.parsed):
        return None
    try:
        return column.checked(values.cast(column.parsed))
    except NeedsDecodingError, pa.ArrowException:
        return None


@lru_cache(64)
def _decoder(schema: ParsedAvro) -> AvroDecoder | None:
    from kraft.sdk.arrow.decoders.avro import AvroDecoder

    try:
        return AvroDecoder(schema)
    except ValueError:
        return None


def _names(kind: pa.DataType) -> object:
    """The names of all fields. A cast would fill a field of another name with nulls."""
    if pa.types.is_struct(kind):
        return [(field.name, _names(field.type)) for field in kind]
    return _names(kind.value_type) if pa.types.is_list(kind) else None
