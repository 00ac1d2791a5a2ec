"""Follows references between schemas, in both directions."""

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.finding import find_version, holders_of
from coordinator.schemas.names import checked_subject
from coordinator.schemas.shard import RegistryShard
from coordinator.schemas.values import LATEST, Content, Reference, SchemaId, Source, Version

MAX_REFERENCES: Final = 1000
"""Names that one schema refers to, directly or not."""
MAX_FOLLOWED: Final = 20 * MAX_REFERENCES
"""References of all those schemas together, repeated names included."""
MAX_SOURCE_LENGTH: Final = 4 << 20
"""Characters of all texts that one schema refers to."""


def target_of(shard: RegistryShard, context: str, reference: Reference, *, deleted: bool = True) -> Version:
    """The version that a schema of `context` refers to. Raises RegistryError."""
    subject = checked_subject(reference.subject, context)
    number = reference.version
    try:
        return find_version(shard, subject, number, deleted=deleted and number != LATEST)
    except RegistryError:
        missing = f"version {number} of the subject '{subject}', which does not exist"
        message = f"Invalid schema: the reference {reference.name[:200]!r} names {missing}."
        raise RegistryError(Code.INVALID_SCHEMA, message) from None


def pinned(shard: RegistryShard, context: str, content: Content) -> Content:
    """The content with numbers in place of LATEST. Raises RegistryError."""
    found = (
        replace(reference, version=target_of(shard, context, reference).number)
        for reference in content.references
    )
    return replace(content, references=tuple(found))


def source_of(shard: RegistryShard, context: str, content: Content) -> Source:
    """A text with all texts that it refers to, dependencies first. Raises RegistryError.

    The walk goes depth first, without recursion. `path` has the schemas from the main text down to the
    current text, with their unvisited references. If two references have one name, the first counts.
    """
    referenced: list[tuple[str, str]] = []
    names: set[str] = set()
    length = 0
    followed = 0
    path = [("", context, content, iter(content.references))]
    while path:
        name, current_context, current, unvisited = path[-1]
        if (reference := next(unvisited, None)) is None:
            referenced.append((name, current.schema))
            path.pop()
        elif reference.name not in names:
            names.add(reference.name)
            schema_id = target_of(shard, current_context, reference).schema_id
            found = shard.schemas[schema_id].content
            path.append((reference.name, schema_id.context, found, iter(found.references)))
            length += len(found.schema)
            followed += len(found.references)
            if len(names) > MAX_REFERENCES or length > MAX_SOURCE_LENGTH or followed > MAX_FOLLOWED:
                raise RegistryError(Code.TOO_LARGE, "The schema refers to too many or too large schemas.")
    return Source(content.schema_type, content.schema, tuple(referenced[:-1]))  # without the main text


def referrers_of(shard: RegistryShard, version: Version) -> Iterator[Version]:
    """The versions that refer to a version directly, soft-deleted or not."""
    for schema_id in dict.fromkeys(shard.referrers.get((version.subject, version.number), ())):
        yield from holders_of(shard, schema_id)


def users_of(shard: RegistryShard, version: Version) -> Iterator[Version]:
    """The versions that refer to a version, directly or not. The state may change between two items."""
    seen: set[SchemaId] = set()
    waiting = [version]
    while waiting:
        current = waiting.pop()
        for schema_id in tuple(shard.referrers.get((current.subject, current.number), ())):
            if schema_id not in seen:
                seen.add(schema_id)
                for holder in holders_of(shard, schema_id):
                    waiting.append(holder)
                    yield holder
