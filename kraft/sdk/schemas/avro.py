"""Avro's binary encoding, by fastavro. Decoding needs the writer's schema from the registry."""

import json
from abc import abstractmethod
from collections.abc import Callable, Iterable
from datetime import date, datetime, time
from decimal import Decimal
from functools import partial
from io import BytesIO
from typing import Any, cast
from uuid import UUID

import fastavro
import msgspec
from fastavro.validation import ValidationError, validate

from kafkawire.codec.varints import zigzag
from kraft.schemas.avro.codec import ParsedAvro
from kraft.schemas.avro.types import AvroTypes, branch_name, short_name
from kraft.schemas.prefix import SchemaKey, schema_key_of
from kraft.sdk.aliases import ReadableNames, StoredNames
from kraft.sdk.computed_fields import ComputedFields
from kraft.sdk.frame_values import native_value
from kraft.sdk.json_types import pydantic_mistake, uses_pydantic
from kraft.sdk.record_types import event_class_of, event_classes
from kraft.sdk.round_trip import RoundTrip
from kraft.sdk.schemas.api import RegistryApi, SchemaReference, StoredSchema
from kraft.sdk.schemas.avro_resolution import branch_decoder, resolving_decoder
from kraft.sdk.schemas.avro_schema import avro_schema
from kraft.sdk.schemas.framing import MAX_WRITERS, SchemaFormat, SchemaText, WriterCache
from kraft.sdk.schemas.rules import warn_of_rules
from kraft.sdk.table_models import TableModels

MAX_REFERENCES = 200
"""Schemas that one writer's schema may refer to, directly or indirectly."""

_NATIVE = (bytes, bytearray, datetime, date, time, UUID)
"""Types that fastavro encodes itself."""


_Read = Callable[[BytesIO], object]


def avro_format[T](kind: Any, text: str | None) -> SchemaFormat[T]:
    """The format of a type, or of a union of event classes; raises TypeError or ValueError."""
    if text is None and event_classes(kind):
        return AvroUnionFormat(kind)
    return AvroFormat(kind, text)


class _ResolvingFormat[T](SchemaFormat[T]):
    """Reads each record with its writer's schema. `load` turns the result of `_reading` into the type."""

    def __init__(self, kind: Any, text: str, load: Callable[[Any], Any]) -> None:
        self.kind = kind
        self._text = text
        self._load = load
        self._writers = WriterCache[_Read | str](MAX_WRITERS)
        """The entry of an unusable schema is the reason."""

    def schema(self) -> SchemaText:
        """The given or derived schema."""
        return SchemaText("AVRO", self._text)

    def decode(self, subject: str | None, schema_id: SchemaKey, body: bytes) -> T:
        """Read with the writer's schema, and convert to the type."""
        read = self._writers.entries.get((subject, schema_id))
        if not callable(read):
            raise ValueError(read or f"The registry has no schema with id {schema_id}")  # noqa: TRY004
        plain = read(stream := BytesIO(body))
        if rest := len(body) - stream.tell():
            raise ValueError(f"{rest} bytes follow the value, so id {schema_id} is not the writer's schema")
        return cast(T, self._load(plain))

    async def fetch_writers(self, api: RegistryApi, subject: str | None, payloads: Iterable[bytes]) -> None:
        """Fetch unknown schemas. A missing or invalid schema fails only the records that name it."""

        async def load(schema_id: SchemaKey) -> _Read | str | None:
            stored = await api.by_id(schema_id, subject)
            if stored is None:
                return None
            warn_of_rules(stored.rule_set, schema_id, subject, is_writing=False)
            try:
                return self._reading(await parsed_writer(api, stored))
            except (ValueError, RecursionError) as error:
                return f"{error} (id {schema_id})"

        await self._writers.fetch(subject, map(schema_key_of, payloads), load)

    @abstractmethod
    def _reading(self, writer: ParsedAvro) -> _Read:
        """Make the function that reads the values of a writer's schema."""


class AvroFormat[T](_ResolvingFormat[T]):
    """Avro for one type. Reading follows Avro's schema resolution, to the user's `text` or a derived schema.

    With a derived schema, the writer's records and enums may have any name.
    """

    def __init__(self, kind: Any, text: str | None) -> None:
        own = _derived_text(kind) if text is None else text
        self._own = ParsedAvro(own, (), checks_defaults=True)
        self._is_derived = text is None
        self._round_trip = RoundTrip(stores_all=True, has_own_avro_schema=text is not None)
        of_model = partial(_pydantic_conversions, stores_computed=self._is_derived)
        conversions = of_model if uses_pydantic(kind) else _msgspec_conversions
        self._dump, load = conversions(kind, (*_NATIVE, Decimal) if '"decimal"' in (text or "") else _NATIVE)
        super().__init__(kind, own, load)

    def encode(self, value: T) -> bytes:
        """Check the value against its type and against the schema, and encode the value."""
        record = {"$": self._dump(value)}
        is_derived = self._is_derived  # with the user's schema, a tuple may name the branch of a union
        try:
            validate(record, self._own.record, disable_tuple_notation=is_derived)  # type: ignore[call-arg]
        except ValidationError as error:
            deepest = max(error.errors, key=lambda mistake: len(mistake.field))
            expected = deepest.schema["type"] if isinstance(deepest.schema, dict) else deepest.schema
            got = type(deepest.datum).__name__
            path = deepest.field.replace("$.$", "$")
            raise ValueError(
                f"Expected Avro's `{expected}`, got an incompatible `{got}` - at `{path}`"
            ) from None
        if self._own.is_raw:
            return bytes(record["$"])
        output = BytesIO()
        fastavro.schemaless_writer(
            output, self._own.record, record, strict_allow_default=True, disable_tuple_notation=is_derived
        )
        data = output.getvalue()
        self._round_trip.check(record["$"], self._own.read(BytesIO(data)))
        return data

    def derived_avro_schema(self, subject: str | None, schema_id: SchemaKey) -> ParsedAvro | None:
        """See `SchemaFormat`."""
        is_own = self._writers.entries.get((subject, schema_id)) == self._own.read
        return self._own if is_own and self._is_derived else None

    def _reading(self, writer: ParsedAvro) -> _Read:
        if writer.types.root == self._own.types.root:
            return (self._own if self._is_derived else writer).read
        read = resolving_decoder(writer.types, self._own.types, is_derived=self._is_derived)
        if writer.is_raw:
            return lambda stream: read(BytesIO(_with_length(stream.read())))
        return read


class AvroUnionFormat[T](_ResolvingFormat[T]):
    """Avro for a union of event classes. A record's name in the writer's schema selects the class."""

    def __init__(self, kind: Any) -> None:
        super().__init__(kind, _derived_text(kind), lambda value: value)
        self._classes = event_classes(kind)
        self._formats = {cls.__name__: AvroFormat[T](cls, None) for cls in self._classes}

    def encode(self, value: T) -> bytes:
        """Encode the index of the value's class, and then the value."""
        cls = event_class_of(value, self._classes)
        return zigzag(self._classes.index(cls)) + self._formats[cls.__name__].encode(value)

    def _reading(self, writer: ParsedAvro) -> _Read:
        root = writer.types.root
        if isinstance(root, list):
            return branch_decoder([self._event(AvroTypes(branch, writer.types.named)) for branch in root])
        return self._event(writer.types)

    def _event(self, written: AvroTypes) -> _Read:
        name = short_name(branch_name(written.expand(written.root)))
        if (form := self._formats.get(name)) is None:

            def refuse(_: BytesIO) -> None:
                raise ValueError(f"Expected one of {', '.join(self._formats)}, got the Avro type {name}")

            return refuse
        read = resolving_decoder(written, form._own.types, is_derived=True)
        return lambda stream: form._load(read(stream))


def _derived_text(kind: object) -> str:
    return json.dumps(avro_schema(kind), separators=(",", ":"))


def _with_length(data: bytes) -> bytes:
    fastavro.schemaless_writer(output := BytesIO(), "bytes", data)
    return output.getvalue()


async def parsed_writer(api: RegistryApi, schema: StoredSchema) -> ParsedAvro:
    """Fetch a schema's references, and parse the schema; raises ValueError if the schema is unusable."""
    texts: list[str] = []
    seen: set[SchemaReference] = set()
    missing: list[SchemaReference] = []

    async def collect(stored: StoredSchema) -> None:
        if stored.schema_type != "AVRO":
            raise ValueError(f"Expected an Avro schema, got a {stored.schema_type} schema")
        for reference in stored.references or ():
            if reference not in seen:
                seen.add(reference)
                if len(seen) > MAX_REFERENCES:
                    raise ValueError(f"The schema has more than {MAX_REFERENCES} references")
                if target := await api.referenced(reference):
                    await collect(target)
                    texts.append(target.schema)
                else:
                    missing.append(reference)

    await collect(schema)
    try:
        return ParsedAvro(schema.schema, texts)
    except ValueError:
        for reference in missing:
            raise ValueError(
                f"The registry lacks version {reference.version} of subject {reference.subject!r}, "
                "to which the writer's schema refers"
            ) from None
        raise


_Conversions = tuple[Callable[[Any], Any], Callable[[Any], Any]]
"""Turn a checked value into dictionaries and lists, and back."""


def _msgspec_conversions(kind: Any, native: tuple[type, ...]) -> _Conversions:
    def dump(value: object) -> object:
        # An object of a foreign type becomes a marker, so that the checks name its field.
        plain = msgspec.to_builtins(value, builtin_types=(*native, _Foreign), enc_hook=_native_or_foreign)
        RoundTrip(stores_all=True).check(value, msgspec.convert(plain, kind, builtin_types=native))
        return plain

    # Without `builtin_types`, text in a bytes field would count as base64.
    return dump, partial(msgspec.convert, type=kind, builtin_types=(bytes, bytearray))


class _Foreign:
    """Stands for an object that has no Avro form."""


def _native_or_foreign(value: object) -> object:
    try:
        return native_value(value)
    except TypeError:
        return _Foreign()


def _pydantic_conversions(kind: Any, native: tuple[type, ...], *, stores_computed: bool) -> _Conversions:
    import pydantic

    adapter = pydantic.TypeAdapter(kind)
    names = StoredNames(adapter.core_schema, by_alias=True) or None
    readable = ReadableNames(adapter.core_schema) or None
    tables = TableModels(adapter.core_schema)
    computed = ComputedFields(adapter.core_schema) or None
    validate = partial(adapter.validate_python, strict=False)

    def load(plain: object) -> object:
        if readable is not None:
            plain = readable.translated(kind, plain)
        try:
            return tables.validated(
                validate(plain) if computed is None else computed.validated(validate, plain)
            )
        except pydantic.ValidationError as error:
            raise pydantic_mistake(error) from None

    def dump(value: object) -> object:
        tables.check_loaded(value)
        plain = adapter.dump_python(value, by_alias=True, round_trip=True, warnings=False)
        if computed is not None and stores_computed:
            plain = computed.added(plain, adapter.dump_python(value, by_alias=True, warnings=False))
        if names is not None:
            plain = names.renamed(value, plain)
        RoundTrip(stores_all=False).check(value, load(plain))
        return msgspec.to_builtins(plain, builtin_types=native, enc_hook=native_value)

    return dump, load
