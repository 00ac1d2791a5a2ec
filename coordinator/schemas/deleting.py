"""Deletes versions and subjects. Each function returns records, or raises RegistryError.

A soft delete hides a version, whose id still resolves. A permanent delete must follow a soft delete.
"""

from collections import Counter
from collections.abc import Sequence

from msgspec.structs import replace

from coordinator.decision import LogRecord
from coordinator.schemas.errors import Code, RegistryError
from coordinator.schemas.finding import find_versions, subjects_with, versions_of
from coordinator.schemas.formats import Kind, record_of, version_record
from coordinator.schemas.names import ANY_CONTEXT, GLOBAL, bare
from coordinator.schemas.references import referrers_of
from coordinator.schemas.settings import check_writable
from coordinator.schemas.shard import RegistryShard
from coordinator.schemas.values import Version


def delete_version(shard: RegistryShard, version: Version, *, permanent: bool) -> list[LogRecord]:
    """Delete one version."""
    check_writable(shard, version.subject)
    name = f"Subject '{version.subject}' Version {version.number}"
    if permanent and not version.is_deleted:
        raise RegistryError(Code.VERSION_NOT_DELETED, _not_deleted(name))
    if version.is_deleted and not permanent:
        raise RegistryError(Code.VERSION_DELETED, _already_deleted(name))
    if not permanent:
        return _soft_delete(shard, [version])
    is_last = len(shard.versions[version.subject]) == 1
    return remove(shard, [version]) + (_remove_settings(shard, version.subject) if is_last else [])


def delete_subject(shard: RegistryShard, subject: str, *, permanent: bool) -> list[LogRecord]:
    """Delete all versions at once. A permanent delete also removes the subject's config and mode."""
    versions = find_versions(shard, subject, deleted=True)
    live = versions_of(shard, subject)
    check_writable(shard, subject)
    if permanent and live:
        raise RegistryError(Code.SUBJECT_NOT_DELETED, _not_deleted(f"Subject '{subject}'"))
    if not permanent and not live:
        raise RegistryError(Code.SUBJECT_DELETED, _already_deleted(f"Subject '{subject}'"))
    if not permanent:
        return _soft_delete(shard, live)
    return remove(shard, versions) + _remove_settings(shard, subject)


def clear_for_import(shard: RegistryShard, scope: str) -> list[LogRecord]:
    """Delete a scope's soft-deleted versions permanently, since imported ids could collide with theirs.

    A scope with a live version is refused.
    """
    if bare(scope):
        subjects = [scope]
    else:
        subjects = subjects_with(shard, ANY_CONTEXT if scope == GLOBAL else scope)
    if any(versions_of(shard, subject) for subject in subjects):
        raise RegistryError(
            Code.NOT_PERMITTED, "Cannot import since found existing subjects. Use force=true."
        )
    return remove(shard, [version for subject in subjects for version in shard.versions.get(subject, ())])


def remove(shard: RegistryShard, versions: Sequence[Version]) -> list[LogRecord]:
    """Delete versions permanently, with the schemas whose ids no other version has."""
    _check_unreferenced(shard, versions, by_deleted=True)
    records = [record_of(Kind.VERSION, version.subject, None, version.number) for version in versions]
    for schema_id, count in Counter(version.schema_id for version in versions).items():
        if count == len(shard.holders[schema_id]):
            records.append(record_of(Kind.SCHEMA, schema_id.context, None, schema_id.number))
    return records


def _soft_delete(shard: RegistryShard, versions: Sequence[Version]) -> list[LogRecord]:
    _check_unreferenced(shard, versions, by_deleted=False)
    return [version_record(replace(version, is_deleted=True)) for version in versions]


def _remove_settings(shard: RegistryShard, subject: str) -> list[LogRecord]:
    stored = {Kind.CONFIG: subject in shard.configs, Kind.MODE: subject in shard.modes}
    return [record_of(kind, subject, None) for kind, is_stored in stored.items() if is_stored]


def _check_unreferenced(shard: RegistryShard, versions: Sequence[Version], *, by_deleted: bool) -> None:
    """Refuse to delete a version to which a remaining version refers.

    For a permanent delete, a soft-deleted referrer counts too (`by_deleted`). The referrer's id still
    resolves, so a consumer still needs the referenced text.
    """
    leaving = set(versions)
    delete = "Delete the schema {} permanently first." if by_deleted else "Delete the schema {} first."
    for version in versions:
        for referrer in referrers_of(shard, version):
            counts = by_deleted or not referrer.is_deleted
            if counts and referrer not in leaving:
                raise RegistryError(
                    Code.REFERENCED,
                    f"One or more references exist to version {version.number} of '{version.subject}'. "
                    + delete.format(referrer.schema_id.number),
                )


def _already_deleted(name: str) -> str:
    return f"{name} was soft deleted.Set permanent=true to delete permanently"  # as Confluent writes it


def _not_deleted(name: str) -> str:
    return f"{name} was not deleted first before being permanently deleted"
