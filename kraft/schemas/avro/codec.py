"""Prepares a schema for fastavro, which encodes and decodes values. Needs the extra `avro`."""

from __future__ import annotations

import json
from io import BytesIO
from typing import Any, cast

import fastavro
from fastavro.schema import SchemaParseException

from kraft.schemas.avro.types import AvroTypes
from kraft.schemas.schema import InvalidSchemaError


class ParsedAvro:
    """A schema as the only field of a record, which has the same encoding.

    fastavro remembers referenced types for records only, and a schema may be a union of references.
    A writer's defaults play no part in reading, and registries have accepted defaults of the wrong type.
    """

    def __init__(self, text: str, named: dict[str, Any], *, checks_defaults: bool = False) -> None:
        try:
            schema = json.loads(text)
            record = {"type": "record", "name": "$", "fields": [{"name": "$", "type": schema}]}
            self.record = fastavro.parse_schema(record, named, _ignore_default_error=not checks_defaults)
        except (
            SchemaParseException,
            ValueError,
            TypeError,
            LookupError,
            AttributeError,
            RecursionError,
        ) as error:
            raise InvalidSchemaError(f"The Avro schema is invalid: {error!r}") from None
        self.types = AvroTypes(cast(Any, self.record)["fields"][0]["type"], named)
        self.is_raw = schema in ("bytes", {"type": "bytes"})  # Java writes lone bytes without their length

    def read(self, stream: BytesIO) -> object:
        """Read a value that was written with this schema."""
        if self.is_raw:
            return stream.read()
        record: Any = fastavro.schemaless_reader(stream, self.record, None)
        return record["$"]
