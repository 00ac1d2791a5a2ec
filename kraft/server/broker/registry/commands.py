"""The commands that a broker takes to the registry's coordinator, and their replies."""

from __future__ import annotations

from msgspec import Struct

from coordinator.schemas.values import Config, Content, Mode, SchemaId, Source, StoredSchema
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


class PutVersion(Struct, frozen=True, tag=True):
    """Store another registry's version as it is, or change `is_deleted`. Its references should come first."""

    subject: str
    version: int
    id: int
    content: Content
    guid: str | None = None
    is_deleted: bool = False


class RemoveVersion(Struct, frozen=True, tag=True):
    """Delete a version permanently, if it exists."""

    subject: str
    version: int


class PutConfig(Struct, frozen=True, tag=True):
    """Replace or remove the config of a subject or a context."""

    scope: str
    config: Config | None


class PutMode(Struct, frozen=True, tag=True):
    """Replace or remove the mode of a subject or a context."""

    scope: str
    mode: Mode | None


Change = PutVersion | RemoveVersion | PutConfig | PutMode


class Adopt(Struct, frozen=True, tag=True):
    """Make changes in order, whatever the modes are. A change that is in place already writes nothing."""

    changes: tuple[Change, ...]


Command = Ask | Find | Adopt
