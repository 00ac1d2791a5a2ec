"""Serializers that register a schema, and put the schema's id before each value."""

import logging
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable
from copy import copy
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, Self, TypedDict, get_args
from weakref import WeakKeyDictionary

from kraft.schemas.prefix import SchemaKey, prefix_length, prefix_of, schema_key_of
from kraft.sdk.errors import UsageError
from kraft.sdk.schemas.api import RegistryApi, SchemaReference, StoredSchema, in_context_of
from kraft.sdk.schemas.cluster_transport import ClusterTransport
from kraft.sdk.schemas.rules import warn_of_rules
from kraft.sdk.serializers import Serializer

if TYPE_CHECKING:
    from kraft.schemas.avro.codec import ParsedAvro
    from kraft.sdk.runtime import ClientRuntime


_log = logging.getLogger("kraft.sdk.schemas")


Compatibility = Literal[
    "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"
]


class SubjectOptions(TypedDict, total=False):
    """The keywords of all serializers of a registry."""

    subject: str
    """The subject's name. The default is `<topic>-value` or `<topic>-key`."""
    auto_register: bool
    """With False, the subject must have the schema already. The default is True."""
    compatibility: Compatibility
    """A level to store for the subject before registering. By default, the registry's level stays."""


class SchemaText(NamedTuple):
    """A schema to register, with the schemas that it imports by name. `references` are registered already."""

    schema_type: str
    text: str
    imports: tuple[tuple[str, SchemaText], ...] = ()
    references: tuple[SchemaReference, ...] = ()


async def with_references(
    api: RegistryApi, schema: SchemaText, subject: str, known: dict[str, SchemaReference], *, registers: bool
) -> StoredSchema:
    """Resolve imports. As in Java, an imported file has its own name as subject, in the same context."""
    for name, imported in schema.imports:
        if name not in known:
            stored = await with_references(api, imported, subject, known, registers=registers)
            own = in_context_of(subject, name)
            if registers:
                await api.register(own, stored)
            known[name] = SchemaReference(name, name, (await api.look_up(own, stored)).version)
    references = (*schema.references, *(known[name] for name, _ in schema.imports))
    return StoredSchema(schema.text, schema.schema_type, references or None)


MAX_WRITERS = 1000
"""Writers' schemas that one serializer keeps."""


class WriterCache[T]:
    """A format's entries for the writers' schemas, by subject and id, least recently used first."""

    def __init__(self, most: int) -> None:
        self.entries: dict[tuple[str | None, SchemaKey], T] = {}
        self.most = most
        self._generation = 0
        self._doubted: set[tuple[str | None, SchemaKey]] = set()

    def enter_generation(self, generation: int) -> None:
        """Load each schema again before its next use, if a client has found a new cluster.

        An entry stays unless the registry has another schema for its id: records of the former cluster may
        still wait to be decoded.
        """
        if generation > self._generation:
            self._generation = generation
            self._doubted = set(self.entries)

    async def fetch(
        self,
        subject: str | None,
        ids: Iterable[SchemaKey | None],
        load: Callable[[SchemaKey], Awaitable[T | None]],
    ) -> None:
        """Load the unknown schemas. A missing schema is not remembered."""
        for schema_id in dict.fromkeys(ids):
            if schema_id is not None:
                if (subject, schema_id) in self._doubted:
                    if (present := await load(schema_id)) is not None:
                        self.entries[subject, schema_id] = present
                    self._doubted.discard((subject, schema_id))
                entry = self.entries.pop((subject, schema_id), None)
                if entry is not None or (entry := await load(schema_id)) is not None:
                    self.entries[subject, schema_id] = entry
                if len(self.entries) > self.most:
                    del self.entries[next(iter(self.entries))]


class SchemaFormat[T](ABC):
    """Encodes and decodes the values of one type, without the prefix."""

    kind: object = None
    """The type of the values, as for `Serializer.value_type`."""

    @abstractmethod
    def schema(self) -> SchemaText:
        """The schema of the encoded values."""

    @abstractmethod
    def encode(self, value: T) -> bytes:
        """Check and encode a value."""

    @abstractmethod
    def decode(self, subject: str | None, schema_id: SchemaKey, body: bytes) -> T:
        """Decode a value that was written with the schema that has `schema_id` in the subject's context."""

    @abstractmethod
    async def fetch_writers(self, api: RegistryApi, subject: str | None, payloads: Iterable[bytes]) -> None:
        """Fetch what decoding needs of the writers' schemas, and warn of their rules."""

    def derived_avro_schema(self, subject: str | None, schema_id: SchemaKey) -> ParsedAvro | None:  # noqa: ARG002
        """The Avro schema that was derived from the type, if the fetched `schema_id` names that schema."""
        return None

    def enter_generation(self, generation: int) -> None:
        """See `WriterCache.enter_generation`."""
        for part in vars(self).values():
            if isinstance(part, WriterCache):
                part.enter_generation(generation)

    def without_writers(self) -> Self:
        """A copy for another registry, where the same ids mean other schemas."""
        fresh = copy(self)
        for name, part in vars(self).items():
            if isinstance(part, WriterCache):
                setattr(fresh, name, WriterCache(part.most))
        return fresh


class _ClusterRegistry(RegistryApi):
    """The registry of one client's cluster, with that client's copy of each format."""

    def __init__(self, runtime: ClientRuntime) -> None:
        super().__init__(ClusterTransport(runtime))
        self.formats: WeakKeyDictionary[SchemaFormat[Any], SchemaFormat[Any]] = WeakKeyDictionary()


class RegistrySerializer[T](Serializer[T]):
    """Registers a format's schema before the first record, and puts the schema's id before each value.

    Without `api`, the serializer takes the registry of its topic's cluster.
    """

    _reads_id_header = True

    def __init__(self, api: RegistryApi | None, form: SchemaFormat[T], options: SubjectOptions) -> None:
        for name in options.keys() - SubjectOptions.__annotations__.keys():
            raise UsageError(f"{name} is not an option. Use {', '.join(SubjectOptions.__annotations__)}.")
        if options.get("compatibility", "NONE") not in get_args(Compatibility):
            raise UsageError(f"compatibility is invalid. Use one of {', '.join(get_args(Compatibility))}.")
        super().__init__(self._encode, self._decode)
        self._registry = api
        self._format = form
        self.value_type = form.kind
        self._options = options
        self._prefix = b""

    @property
    def _api(self) -> RegistryApi:
        if self._registry is None:
            raise UsageError(
                "The registry has no URL. Pass a URL, or pass this serializer itself to topic()."
            )
        return self._registry

    def _for_client(self, runtime: ClientRuntime) -> Serializer[T]:
        if not isinstance(self._registry, _ClusterRegistry | None):
            return self
        own = runtime.part(_ClusterRegistry)
        form = own.formats.setdefault(self._format, self._format.without_writers())
        return RegistrySerializer(own, form, self._options)

    def _enter_generation(self, generation: int) -> None:
        self._api.ids.enter_generation(generation)
        self._format.enter_generation(generation)

    def bind(self, topic: str, *, is_key: bool) -> Serializer[T]:
        """Return the serializer for the topic's subject."""
        subject = f"{topic}-{'key' if is_key else 'value'}"
        return RegistrySerializer(self._registry, self._format, {"subject": subject, **self._options})

    async def prepare_encoding(self) -> None:
        """Obtain the schema's id. The registry checks the evolution of a new schema."""
        key = self._format.schema(), frozenset(self._options.items())
        schema_id = await self._api.ids.get(key, lambda: self._schema_id(self._options["subject"]))
        self._prefix = prefix_of(schema_id)

    async def _schema_id(self, subject: str) -> int:
        registers = self._options.get("auto_register", True)
        schema = await with_references(self._api, self._format.schema(), subject, {}, registers=registers)
        if not registers:
            found = await self._api.look_up(subject, schema)
            warn_of_rules(found.rule_set, found.id, subject, is_writing=True)
            return found.id
        level = self._options.get("compatibility")
        is_set = level is None or await self._api.configure(subject, {"compatibility": level})
        registered = await self._api.register(subject, schema)
        if not is_set:
            await self._api.configure(subject, {"compatibility": level})
        for warning in registered.warnings:
            _log.warning("the new schema of subject %r alters values: %s", subject, warning)
        warn_of_rules(registered.rule_set, registered.id, subject, is_writing=True)
        return registered.id

    async def prepare_decoding(self, payloads: Iterable[bytes]) -> None:
        """Fetch the schemas that the payloads name. A malformed payload fails later, in `decode`."""
        await self._format.fetch_writers(self._api, self._options.get("subject"), payloads)

    def _derived_avro_schema(self, schema_id: SchemaKey) -> ParsedAvro | None:
        return self._format.derived_avro_schema(self._options.get("subject"), schema_id)

    def _encode(self, value: T) -> bytes:
        if not self._prefix:
            raise UsageError("The schema has no id yet. Pass this serializer to topic(), and send there.")
        return self._prefix + self._format.encode(value)

    def _decode(self, data: bytes) -> T:
        schema_id = schema_key_of(data)
        if schema_id is None:
            raise ValueError("Expected a zero byte and a schema id, as serializers with a registry write")
        return self._format.decode(self._options.get("subject"), schema_id, data[prefix_length(data) :])
