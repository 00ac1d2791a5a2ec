"""Finds subjects, versions and ids. Functions whose names begin with `find` raise RegistryError."""

from bisect import bisect_left
from collections.abc import Iterator

from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.names import ANY_CONTEXT, bare, context_of
from coordinator.schemas.shard import RegistryShard
from coordinator.schemas.values import LATEST, SchemaId, Version


def versions_of(shard: RegistryShard, subject: str, *, deleted: bool = False) -> list[Version]:
    """A subject's versions, oldest first. `deleted` includes the soft-deleted versions."""
    return [version for version in shard.versions.get(subject, ()) if deleted or not version.is_deleted]


def find_versions(shard: RegistryShard, subject: str, *, deleted: bool = False) -> list[Version]:
    """Like `versions_of`, but never empty."""
    if versions := versions_of(shard, subject, deleted=deleted):
        return versions
    raise RegistryError(Code.NO_SUBJECT, f"Subject '{subject}' not found.")


def find_version(shard: RegistryShard, subject: str, number: int, *, deleted: bool = False) -> Version:
    """One version. `number` may be LATEST."""
    version = shard.version(subject, number)
    if version is not None and (deleted or not version.is_deleted):
        return version
    versions = find_versions(shard, subject, deleted=deleted)
    if number != LATEST:
        raise RegistryError(Code.NO_VERSION, f"Version {number} not found.")
    return versions[-1]


def holders_of(shard: RegistryShard, schema_id: SchemaId) -> Iterator[Version]:
    """The versions that have an id, soft-deleted or not. The state may change between two items."""
    for holder in tuple(shard.holders.get(schema_id, ())):
        if (version := shard.version(*holder)) is not None and version.schema_id == schema_id:
            yield version


def holder_in(shard: RegistryShard, schema_id: SchemaId, subject: str) -> Version | None:
    """The first version with an id in the subject of this name, within the id's context."""
    subject = schema_id.context + bare(subject)
    holders = shard.holders.get(schema_id, [])
    at = bisect_left(holders, (subject, 0))
    return shard.version(*holders[at]) if at < len(holders) and holders[at][0] == subject else None


def find_id(shard: RegistryShard, number: int, scope: str = "") -> SchemaId:
    """The schema that a record means by `number`.

    A record has only the number, and each context has its own ids. A scope that names a context selects
    that context. A plain subject selects the first context in which a subject of that name has the id: a
    consumer of `orders` thus finds an id of `:.eu:orders-value`. Otherwise the default context counts.
    """
    own = SchemaId(context_of(scope), number)
    is_plain_subject = bool(scope) and not own.context
    if is_plain_subject and not holder_in(shard, own, scope):
        others = (SchemaId(context, number) for context in sorted(shard.counters))
        own = next((other for other in others if holder_in(shard, other, scope)), own)
    if own not in shard.schemas:
        raise RegistryError(Code.NO_SCHEMA, f"Schema {number} not found")
    return own


def in_any_context(shard: RegistryShard, subject: str) -> str:
    """The subject, or its first namesake in another context if the default context lacks the subject."""
    if context_of(subject) or subject in shard.versions:
        return subject
    return min(
        (context + subject for context in shard.counters if context + subject in shard.versions),
        default=subject,
    )


def find_guid(shard: RegistryShard, guid: str) -> list[SchemaId]:
    """The ids of a GUID in all contexts."""
    if guid.lower() not in shard.by_guid:
        raise RegistryError(Code.NO_SCHEMA, f"Schema {guid[:40]!a} not found")
    return shard.by_guid[guid.lower()].copy()


def subjects_with(shard: RegistryShard, prefix: str) -> list[str]:
    """The subjects of the prefix's context that begin with the prefix. The context may be ANY_CONTEXT."""
    if prefix.startswith(ANY_CONTEXT):
        prefixes = (context + prefix.removeprefix(ANY_CONTEXT) for context in sorted(shard.counters))
        return [
            subject
            for qualified_prefix in prefixes
            for subject in _within_context(shard.subjects, qualified_prefix)
        ]
    return _within_context(shard.subjects, prefix)


def _within_context(subjects: list[str], prefix: str) -> list[str]:
    found = subjects[_beginning_with(subjects, prefix)]
    if not context_of(prefix):  # the empty prefix also begins the subjects of other contexts
        del found[_beginning_with(found, ":.")]
    return found


def _beginning_with(names: list[str], prefix: str) -> slice:
    start = bisect_left(names, prefix)
    return slice(start, bisect_left(names, True, start, key=lambda name: not name.startswith(prefix)))
