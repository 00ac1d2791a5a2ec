"""Gives a query the defaults of a topic's latest schemas, as a consumer with those schemas would have them.

A table's origins cannot decide this. The order of the records does not tell which of two defaults is newer,
since old producers keep writing, and releases before 0.17.0 did not record all defaults.
"""

from collections.abc import Collection, Iterable
from http import HTTPStatus
from typing import Final

import pyarrow as pa

from kraft.iceberg.columns import Columns
from kraft.sdk.arrow.decoders.decoder import SchemaDecoder
from kraft.sdk.arrow.decoders.registered import MessageChooser, registered_decoder
from kraft.sdk.arrow.decoders.shapes import hints_of
from kraft.sdk.schemas.api import RegistryApi
from kraft.sdk.schemas.errors import NoRegistryError, RegistryError

_PROMOTIONS: Final = ({pa.int32(), pa.int64()}, {pa.float32(), pa.float64()})


async def take_latest_defaults(columns: Columns, topic: str, registry: RegistryApi) -> list[str]:
    """Update the origins of a query's columns, and name the unconfirmed defaults. Raises RegistryError.

    The subjects are those of Confluent's three naming strategies. If a type of record has no such subject,
    its defaults are unconfirmed, and each field that no schema is known to describe may have a default. An
    older release may not have recorded the types at all. Its table then needs the subject of the topic,
    except for the columns that have since got JSON without a schema.
    """
    row = pa.struct(columns.of_values())
    unknown_types = {columns.origin(column).required_by for column in row} - {""}
    of_types = [(name, subject) for name in sorted(unknown_types) for subject in (f"{topic}-{name}", name)]
    lacks_subject = True
    try:
        for record_type, subject in [("", f"{topic}-value"), *of_types]:
            if not record_type or record_type in unknown_types:
                for latest in await _latest_records(registry, subject, unknown_types):
                    _take_defaults(columns, row, latest)
                    unknown_types -= {hints_of(field).required_by for field in latest}
                    lacks_subject = False
    except NoRegistryError:
        lacks_subject = False
    if not (unknown_types or lacks_subject):
        return []
    origins = [origin for origin in columns.origins.values() if origin.may_need_default]
    for origin in origins:
        if origin.has_default is None:
            origin.has_default = True
    return sorted({origin.field for origin in origins if origin.default is not None})


async def _latest_records(
    registry: RegistryApi, subject: str, record_types: Collection[str]
) -> list[pa.StructType]:
    """The types of the decoded values, with their hints. Empty without a usable schema."""
    try:
        stored = await registry.version(subject)
        if stored is None:
            return []
        if stored.schema_type == "JSON":  # its defaults are only annotations
            return [pa.struct([])]
        decoder = await registered_decoder(registry, stored)
        decoders = decoder.decoders_of(record_types) if isinstance(decoder, MessageChooser) else [decoder]
    except ValueError, RecursionError:
        return []
    except RegistryError as error:
        if error.status == HTTPStatus.FORBIDDEN:  # READ on a topic does not cover a record's own subject
            return []
        raise
    shapes = (
        schema_decoder.shape for schema_decoder in decoders if isinstance(schema_decoder, SchemaDecoder)
    )
    return [shape.finish(pa.array([], shape.stored)).type for shape in shapes]


def _take_defaults(columns: Columns, stored: pa.DataType, latest: pa.DataType) -> None:
    if stored.id != latest.id:
        return
    if pa.types.is_map(stored):
        _take_defaults(columns, stored.item_type, latest.item_type)
    elif pa.types.is_list(stored):
        _take_defaults(columns, stored.value_type, latest.value_type)
    elif pa.types.is_struct(stored):
        families = columns.by_field(stored)
        for field in latest:
            for column in families.get(field.name) or _under_former_name(columns, stored, field):
                _take_default(columns, column, field)


def _under_former_name(columns: Columns, stored: Iterable[pa.Field], field: pa.Field) -> list[pa.Field]:
    names = {field.name, *hints_of(field).aliases}
    origins = ((column, columns.origin(column)) for column in stored)
    return [column for column, origin in origins if names & {origin.field, *origin.aliases}]


def _take_default(columns: Columns, column: pa.Field, field: pa.Field) -> None:
    origin = columns.origin(column)
    hints = hints_of(field)
    is_same_type = origin.required_by == hints.required_by
    if origin.required_by and hints.required_by and not is_same_type:
        return
    has_default = hints.has_default or hints.default is not None
    origin.has_default = origin.has_default or has_default
    if has_default:
        fits_column = column.type.id == field.type.id or {column.type, field.type} in _PROMOTIONS
        origin.default = hints.default if is_same_type and fits_column else None
    _take_defaults(columns, column.type, field.type)
