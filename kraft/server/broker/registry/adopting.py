"""Takes over the versions and settings of another registry."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from uuid import UUID

from coordinator.decision import LogRecord
from coordinator.schemas.deleting import remove
from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.formats import Kind, record_of
from coordinator.schemas.names import checked_scope, checked_subject, context_of
from coordinator.schemas.references import source_of
from coordinator.schemas.registering import put_version
from coordinator.schemas.settings import checked_config
from coordinator.schemas.shard import RegistryShard
from coordinator.schemas.values import Content, Forms, SchemaId, StoredSchema, Version
from kraft.schemas.schema import SchemaType
from kraft.server.broker.registry.commands import Change, PutConfig, PutMode, PutVersion, RemoveVersion
from kraft.server.broker.registry.jobs import digest
from kraft.server.broker.registry.parser import Parser, guid_of
from kraft.server.broker.registry.visit import Visit


async def adopt(visit: Visit, parser: Parser, changes: Iterable[Change]) -> list[str | None]:
    """Make each change. Returns the reason of each refusal, or None."""
    refusals: list[str | None] = []
    for change in changes:
        try:
            visit.write(await _records(visit.shard, parser, change))
        except RegistryError as error:
            refusals.append(error.message)
        else:
            refusals.append(None)
        await asyncio.sleep(0)
    return refusals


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
        raise RegistryError(Code.INVALID_SCHEMA, "Invalid schema: the GUID is no UUID.") from None


async def _records(shard: RegistryShard, parser: Parser, change: Change) -> list[LogRecord]:
    match change:
        case PutVersion():
            subject = checked_subject(change.subject)
            schema_id = SchemaId(context_of(subject), change.id)
            forms = await _forms(shard, parser, schema_id, change.content)
            version = Version(subject, change.version, schema_id, change.is_deleted)
            return put_version(shard, version, adopted_schema(change.content, change.guid, forms))
        case RemoveVersion():
            present = shard.version(checked_subject(change.subject), change.version)
            return [] if present is None else remove(shard, [present])
        case PutConfig():
            scope, config = checked_scope(change.scope), change.config and checked_config(change.config)
            return [] if shard.configs.get(scope) == config else [record_of(Kind.CONFIG, scope, config)]
        case PutMode():
            scope = checked_scope(change.scope)
            return [] if shard.modes.get(scope) == change.mode else [record_of(Kind.MODE, scope, change.mode)]


async def _forms(shard: RegistryShard, parser: Parser, schema_id: SchemaId, content: Content) -> Forms:
    """Records may use a schema that this parser refuses. Only its own text then finds the schema."""
    checked_type(content.schema_type)
    if (known := shard.schemas.get(schema_id)) is not None and known.content == content:
        return known.forms
    try:
        return (await parser.parse(source_of(shard, schema_id.context, content))).forms
    except RegistryError as error:
        if error.code is not Code.INVALID_SCHEMA:
            raise
        return Forms(digest(content.schema), digest(content.schema))
