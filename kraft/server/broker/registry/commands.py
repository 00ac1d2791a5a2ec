"""The commands that a broker takes to the registry's coordinator, and their replies."""

from msgspec import Struct

from coordinator.schemas.values import SchemaId, Source, StoredSchema
from kafkawire.private.registry import RegistryRequest
from kraft.server.security.audit import AuditedCaller


class Ask(Struct, frozen=True, tag=True):
    """A request of the REST API, under the caller's ACLs."""

    caller: AuditedCaller
    request: RegistryRequest


class Find(Struct, frozen=True, tag=True):
    """Find a schema by its id or its GUID. `scope` is the subject or context that the caller expects."""

    id_or_guid: int | str
    scope: str


class FoundSchema(Struct, frozen=True):
    """A schema with its references resolved. `subjects` have a version of it, soft-deleted or not."""

    schema_id: SchemaId
    schema: StoredSchema
    source: Source
    subjects: tuple[str, ...]


Command = Ask | Find
