"""Avro's binary encoding, by fastavro. Decoding needs the writer's schema from the registry."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from datetime import date, datetime, time
from decimal import Decimal
from functools import partial
from io import BytesIO
from typing import Any, TypeVar, cast
from uuid import UUID

import fastavro
import msgspec
from fastavro.schema import SchemaParseException
from fastavro.validation import ValidationError, validate

from kraft.sdk.json_types import pydantic_mistake, uses_pydantic
from kraft.sdk.schemas.api import RegistryApi, SchemaReference, StoredSchema
from kraft.sdk.schemas.avro_schema import avro_schema
from kraft.sdk.schemas.framing import SchemaFormat, SchemaText

T = TypeVar("T")

MAX_WRITERS = 1000
"""Writers' schemas that one serializer keeps."""
MAX_REFERENCES = 200
"""Schemas that one writer's schema may refer to, directly or indirectly."""

_NATIVE = (bytes, bytearray, datetime, date, time, UUID)
"""Types that fastavro encodes itself."""


class ParsedAvro:
    """A schema as the only field of a record, which has the same encoding.

    fastavro remembers referenced types for records only, and a schema may be a union of references.
    """

    def __init__(self, text: str, named: dict[str, Any]) -> None:
        try:
            schema = json.loads(text)
            record = {"type": "record", "name": "$", "fields": [{"name": "$", "type": schema}]}
            self.record = fastavro.parse_schema(record, named)
        except (
            SchemaParseException,
            ValueError,
            TypeError,
            LookupError,
            AttributeError,
            RecursionError,
        ) as error:
            raise ValueError(f"The Avro schema is invalid: {error!r}") from None
        self.is_raw = schema in ("bytes", {"type": "bytes"})  # Java writes lone bytes without their length

    def read(self, stream: BytesIO, reader: ParsedAvro | None = None) -> object:
        """Read a value that was written with this schema, and resolve the value to the `reader` schema."""
        if self.is_raw:
            return stream.read()
        record: Any = fastavro.schemaless_reader(stream, self.record, reader.record if reader else None)
        return record["$"]


class AvroFormat(SchemaFormat[T]):
    """Avro for one type. With the user's schema `text`, reading follows Avro's schema resolution.

    With a derived schema, fields are matched by name, so the writer's record may have any name.
    """

    def __init__(self, kind: type[T], text: str | None) -> None:
        self._text = json.dumps(avro_schema(kind), separators=(",", ":")) if text is None else text
        self._own = ParsedAvro(self._text, {})
        self._reader = None if text is None else self._own
        conversions = _pydantic_conversions if uses_pydantic(kind) else _msgspec_conversions
        self._dump, self._load = conversions(
            kind, (*_NATIVE, Decimal) if '"decimal"' in (text or "") else _NATIVE
        )
        self._writers: dict[int, ParsedAvro | str] = {}
        """Schemas by id, least recently used first. The entry of an unusable schema is the reason."""

    def schema(self) -> SchemaText:
        """The given or derived schema."""
        return SchemaText("AVRO", self._text)

    def encode(self, value: T) -> bytes:
        """Check the value against its type and against the schema, and encode the value."""
        record = {"$": self._dump(value)}
        is_derived = self._reader is None  # with the user's schema, a tuple may name the branch of a union
        try:
            validate(record, self._own.record, disable_tuple_notation=is_derived)  # type: ignore[call-arg]
        except ValidationError as error:
            deepest = max(error.errors, key=lambda each: len(each.field))
            expected = deepest.schema["type"] if isinstance(deepest.schema, dict) else deepest.schema
            got, path = type(deepest.datum).__name__, deepest.field.replace("$.$", "$")
            raise ValueError(f"Expected Avro's `{expected}`, got an unfit `{got}` - at `{path}`") from None
        if self._own.is_raw:
            return bytes(record["$"])
        output = BytesIO()
        fastavro.schemaless_writer(
            output, self._own.record, record, strict_allow_default=True, disable_tuple_notation=is_derived
        )
        return output.getvalue()

    def decode(self, schema_id: int, body: bytes) -> T:
        """Read with the writer's schema, and convert to the type."""
        writer = self._writers.get(schema_id) or f"The registry has no schema with id {schema_id}"
        if isinstance(writer, str):
            raise ValueError(writer)  # noqa: TRY004
        return cast(T, self._load(writer.read(BytesIO(body), self._reader)))

    async def fetch_writers(self, api: RegistryApi, schema_ids: Iterable[int]) -> None:
        """Fetch unknown schemas. A missing or invalid schema fails only the records that name it."""
        for schema_id in dict.fromkeys(schema_ids):
            writer = self._writers.pop(schema_id, None) or await fetch_writer(api, schema_id)
            if writer is not None:
                self._writers[schema_id] = writer
            if len(self._writers) > MAX_WRITERS:
                del self._writers[next(iter(self._writers))]


async def fetch_writer(api: RegistryApi, schema_id: int) -> ParsedAvro | str | None:
    """Fetch a schema with its references. Returns the reason if unusable, and None if missing."""
    named: dict[str, Any] = {}
    seen: set[SchemaReference] = set()

    async def parsed(stored: StoredSchema) -> ParsedAvro:
        if stored.schema_type != "AVRO":
            raise ValueError(f"Expected an Avro schema, got a {stored.schema_type} schema")
        for reference in stored.references or ():
            if reference not in seen:
                seen.add(reference)
                if len(seen) > MAX_REFERENCES:
                    raise ValueError(f"The schema has more than {MAX_REFERENCES} references")
                if target := await api.referenced(reference):
                    await parsed(target)
        return ParsedAvro(stored.schema, named)

    stored = await api.by_id(schema_id)
    try:
        return None if stored is None else await parsed(stored)
    except ValueError as error:
        return f"{error} (id {schema_id})"


_Conversions = tuple[Callable[[Any], Any], Callable[[Any], Any]]
"""Turn a checked value into dictionaries and lists, and back."""


def _msgspec_conversions(kind: Any, native: tuple[type, ...]) -> _Conversions:
    def dump(value: object) -> object:
        # An object of a foreign type becomes a marker, so that the checks name its field.
        plain = msgspec.to_builtins(value, builtin_types=(*native, _Foreign), enc_hook=lambda _: _Foreign())
        msgspec.convert(plain, kind, builtin_types=native)
        return plain

    return dump, partial(msgspec.convert, type=kind)


class _Foreign:
    """Stands for an object that has no Avro form."""


def _pydantic_conversions(kind: Any, native: tuple[type, ...]) -> _Conversions:
    import pydantic

    adapter = pydantic.TypeAdapter(kind)

    def load(plain: object) -> object:
        try:
            return adapter.validate_python(plain, strict=False)
        except pydantic.ValidationError as error:
            raise pydantic_mistake(error) from None

    def dump(value: object) -> object:
        plain = adapter.dump_python(value, by_alias=True, round_trip=True, warnings=False)
        load(plain)
        return msgspec.to_builtins(plain, builtin_types=native)

    return dump, load
