"""Prepares a schema for fastavro, which encodes and decodes values. Needs the extra `avro`."""

import math
from collections.abc import Callable, Iterable
from functools import cached_property
from io import BytesIO
from typing import Any

import fastavro

from kraft.schemas.avro.parser import INNER_KEYS, Parser
from kraft.schemas.avro.types import AvroTypes, Definition, logical_type
from kraft.schemas.limits import Budget
from kraft.schemas.schema import InvalidSchemaError


class ParsedAvro:
    """A schema as the only field of a record, which has the same encoding.

    The registry's own parser reads the text, so each schema of a registry has a codec. fastavro's parser
    refuses comments, names before their definitions, and invalid logical types. `referenced` has the texts
    of the references, dependencies first. A writer's defaults play no part in reading, and registries have
    accepted defaults of the wrong type.
    """

    def __init__(self, text: str, referenced: Iterable[str], *, checks_defaults: bool = False) -> None:
        parser = Parser(Budget())
        try:
            for referenced_text in referenced:
                parser.parse(referenced_text.removeprefix("\ufeff"), is_stored=True)
            self._parsed = parser.parse(
                text.removeprefix("\ufeff"), is_stored=True, checks_defaults=checks_defaults
            )
            self.types = _written_out(self._parsed, _has_valid_logical_type)
        except InvalidSchemaError as error:
            raise InvalidSchemaError(f"The Avro schema is invalid: {error}") from None
        except RecursionError:
            raise InvalidSchemaError("The Avro schema is invalid: its types are nested too deeply") from None
        self.record = _fastavro_record(self.types)
        self.is_raw = self.types.root == "bytes"  # Java writes lone bytes without their length

    def read(self, stream: BytesIO) -> object:
        """Read a value that was written with this schema."""
        return stream.read() if self.is_raw else _read(stream, self.record)

    def read_stored_forms(self, stream: BytesIO) -> object:
        """Like `read`, but times stay numbers and UUIDs stay texts. Python's dates end in 9999."""
        return _read(stream, self._record_without_times)

    @cached_property
    def _record_without_times(self) -> Any:
        def is_decimal(schema: Definition) -> bool:
            return logical_type(schema) == "decimal" and _has_valid_logical_type(schema)

        return _fastavro_record(_written_out(self._parsed, is_decimal))


def _read(stream: BytesIO, schema: Any) -> object:
    record: Any = fastavro.schemaless_reader(stream, schema, None)
    return record["$"]


def _fastavro_record(types: AvroTypes) -> Any:
    """The result of `fastavro.parse_schema`, which marks a parsed schema with these two keys."""
    record = {"type": "record", "name": "$", "fields": [{"name": "$", "type": types.root}]}
    return record | {"__fastavro_parsed": True, "__named_schemas": types.named}


def _written_out(types: AvroTypes, keeps_logical_type: Callable[[Definition], bool]) -> AvroTypes:
    """A copy with each named type written out at its first use. Equal roots then mean equal schemas."""
    named: dict[str, Definition] = {}

    def copied(schema: Any) -> Any:
        if isinstance(schema, list):
            return list(map(copied, schema))
        if isinstance(schema, str):
            if schema in named or schema not in types.named:
                return schema
            own = dict(types.named[schema])
            named[schema] = own
        else:
            own = dict(schema)
        if not keeps_logical_type(own):
            own.pop("logicalType", None)
        if key := INNER_KEYS.get(own["type"]):
            own[key] = copied(own[key])
        if "fields" in own:
            own["fields"] = [field | {"type": copied(field["type"])} for field in own["fields"]]
        return own

    return AvroTypes(copied(types.root), named)


def _has_valid_logical_type(schema: Definition) -> bool:
    """Avro's specification ignores an invalid logical type, and uses the underlying type."""
    if logical_type(schema) != "decimal":
        return bool(logical_type(schema))
    precision = schema.get("precision")
    scale = schema.get("scale", 0)
    if type(precision) is not int or type(scale) is not int:
        return False
    most_digits = (8 * schema["size"] - 1) * math.log10(2) if schema["type"] == "fixed" else 2**31 - 1
    return 0 < precision <= most_digits and 0 <= scale <= precision
