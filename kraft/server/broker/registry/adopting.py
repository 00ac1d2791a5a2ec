"""Takes over the versions and settings of another registry."""

from uuid import UUID

from coordinator.decision import LogRecord
from coordinator.schemas.deleting import remove
from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.formats import Kind, record_of
from coordinator.schemas.names import checked_scope, checked_subject, context_of
from coordinator.schemas.references import source_of
from coordinator.schemas.registering import is_same_schema, put_version, reserve_ids
from coordinator.schemas.settings import checked_config
from coordinator.schemas.values import Content, Forms, SchemaId, StoredSchema, Version
from kafkawire.private.registry_import import Change, Place, PutConfig, PutVersion, ReserveIds
from kraft.schemas.schema import SchemaType
from kraft.server.broker.registry.jobs import digest
from kraft.server.broker.registry.parser import MissingParserError, Parser, guid_of
from kraft.server.broker.registry.visit import Visit


class Adoption:
    """Turns changes into records, whatever the modes are. The caller writes the records at once."""

    def __init__(self, visit: Visit, parser: Parser) -> None:
        self.visit = visit
        self._shard = visit.shard
        self._parser = parser
        self._refused: set[Place] = set()

    def has(self, change: PutVersion) -> bool:
        """Whether a version is in place, with the same text."""
        present = self._stored(change)
        if present is None or present.is_deleted != change.is_deleted:
            return False
        return self._shard.schemas[present.schema_id].content == change.content

    def _stored(self, change: PutVersion) -> Version | None:
        present = self._shard.version(*change.place)
        return present if present and present.schema_id.number == change.id else None

    async def removal(self, gone: PutVersion) -> list[LogRecord]:
        """Delete a version permanently, unless it has another id or schema here. Raises RegistryError."""
        if (present := self._stored(gone)) is None or gone.content.schema_type not in SchemaType.__members__:
            return []
        shard = self._shard
        schema_id = present.schema_id
        schema, _ = await self._schema_of(gone, schema_id)
        if (present := self._stored(gone)) is None:  # deleted during the parse
            return []
        is_same = is_same_schema(schema_id.context, shard.schemas[schema_id], schema)
        return remove(shard, [present]) if is_same else []

    async def decide(self, change: Change, *, is_preview: bool = False) -> tuple[list[LogRecord], str]:
        """The records of a change, and the reason if the parser refuses its schema. Raises RegistryError."""
        shard = self._shard
        match change:
            case PutVersion():
                try:
                    return await self._put(change, is_preview=is_preview)
                except RegistryError:
                    self._refused.add(change.place)
                    raise
            case PutConfig():
                scope = checked_scope(change.scope)
                config = None if change.config is None else checked_config(change.config)
                if shard.configs.get(scope) == config:
                    return [], ""
                return [record_of(Kind.CONFIG, scope, config)], ""
            case ReserveIds():
                return reserve_ids(shard, context_of(checked_scope(change.context)), change.highest), ""

    async def _put(self, change: PutVersion, *, is_preview: bool) -> tuple[list[LogRecord], str]:
        subject = checked_subject(change.subject)
        checked_type(change.content.schema_type)
        if not self._refused.isdisjoint(change.targets()):  # the reference would lead to another schema
            raise RegistryError(Code.NOT_PERMITTED, "It refers to a version that was refused.")
        schema_id = SchemaId(context_of(subject), change.id)
        schema, flaw = await self._schema_of(change, schema_id, is_preview=is_preview)
        version = Version(subject, change.version, schema_id, change.is_deleted)
        return put_version(self._shard, version, schema), flaw

    async def _schema_of(
        self, change: PutVersion, schema_id: SchemaId, *, is_preview: bool = False
    ) -> tuple[StoredSchema, str]:
        """The schema to store, and the parser's reason if the parser refuses the text.

        Records may use a refused schema, so that schema is stored too. Its forms are digests of the plain
        text, and only that very text finds the schema in a lookup.

        One id can come in several spellings, because Karapace sorts the keys of each text that it writes
        again. A text with the normalized form of the id's stored text therefore counts as the same schema.
        Protobuf is an exception: there the order decides the message indexes of records.
        """
        shard = self._shard
        content = change.content
        plain_forms = Forms(digest(content.schema), digest(content.schema))
        forms = plain_forms
        flaw = ""
        known = shard.schemas.get(schema_id)
        # A stored text is parsed again only if it has plain forms, so that each import names a refused text.
        if known is not None and known.content == content and known.forms != plain_forms:
            forms = known.forms
        elif known is not None or not is_preview:
            try:
                forms = (await self._parser.parse(source_of(shard, schema_id.context, content))).forms
            except RegistryError as error:
                if error.code is not Code.INVALID_SCHEMA or isinstance(error, MissingParserError):
                    raise
                flaw = error.message
        known = shard.schemas.get(schema_id)  # the state may have changed during the parse
        if known and known.forms.normalized == forms.normalized and content.schema_type != "PROTOBUF":
            forms = known.forms
        return adopted_schema(content, change.guid, forms), flaw


def checked_type(name: str) -> str:
    """Raises RegistryError for an unknown `schemaType`."""
    if name not in SchemaType.__members__:
        message = f"Invalid schema type {name[:40]!r}. Use {', '.join(SchemaType)}."
        raise RegistryError(Code.INVALID_SCHEMA, message)
    return name


def adopted_schema(content: Content, guid: str | None, forms: Forms) -> StoredSchema:
    """A schema that keeps its text, and its GUID if it has one. Raises RegistryError."""
    try:
        return StoredSchema(content, str(UUID(guid)) if guid else guid_of(content), forms)
    except OverflowError:
        raise RegistryError(
            Code.INVALID_SCHEMA, "Invalid schema: a reference's version is too high."
        ) from None
    except ValueError:
        raise RegistryError(Code.INVALID_SCHEMA, "Invalid schema: the GUID is not a UUID.") from None
