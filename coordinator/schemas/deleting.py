"""Deletes versions and subjects. Each function returns records, or raises RegistryError.

A soft delete hides a version, whose id still resolves. A permanent delete must follow a soft delete.
"""

from __future__ import annotations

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
        raise RegistryError(Code.VERSION_DELETED, _deleted(name))
    if not permanent:
        return _hide(shard, [version])
    is_last = len(shard.versions[version.subject]) == 1
    return remove(shard, [version]) + (_remove_settings(shard, version.subject) if is_last else [])


def delete_subject(shard: RegistryShard, subject: str, *, permanent: bool) -> list[LogRecord]:
    """Delete all versions at once. A permanent delete also removes the subject's config and mode."""
    versions, live = find_versions(shard, subject, deleted=True), versions_of(shard, subject)
    check_writable(shard, subject)
    if permanent and live:
        raise RegistryError(Code.SUBJECT_NOT_DELETED, _not_deleted(f"Subject '{subject}'"))
    if not permanent and not live:
        raise RegistryError(Code.SUBJECT_DELETED, _deleted(f"Subject '{subject}'"))
    return remove(shard, versions) + _remove_settings(shard, subject) if permanent else _hide(shard, live)


def clear_for_import(shard: RegistryShard, scope: str) -> list[LogRecord]:
    """Remove the soft-deleted versions of a scope that has no others, since their ids could collide."""
    subjects = [scope] if bare(scope) else subjects_with(shard, ANY_CONTEXT if scope == GLOBAL else scope)
    if any(versions_of(shard, each) for each in subjects):
        raise RegistryError(
            Code.NOT_PERMITTED, "Cannot import since found existing subjects. Use force=true."
        )
    return remove(shard, [version for each in subjects for version in shard.versions.get(each, ())])


def remove(shard: RegistryShard, versions: Sequence[Version]) -> list[LogRecord]:
    """Remove versions for good, with the schemas that no other version has."""
    _check_unreferenced(shard, versions, by_deleted=True)
    records = [record_of(Kind.VERSION, each.subject, None, each.number) for each in versions]
    for schema_id, count in Counter(each.schema_id for each in versions).items():
        if count == len(shard.holders[schema_id]):
            records.append(record_of(Kind.SCHEMA, schema_id.context, None, schema_id.number))
    return records


def _hide(shard: RegistryShard, versions: Sequence[Version]) -> list[LogRecord]:
    _check_unreferenced(shard, versions, by_deleted=False)
    return [version_record(replace(each, is_deleted=True)) for each in versions]


def _remove_settings(shard: RegistryShard, subject: str) -> list[LogRecord]:
    stored = {Kind.CONFIG: subject in shard.configs, Kind.MODE: subject in shard.modes}
    return [record_of(kind, subject, None) for kind, is_stored in stored.items() if is_stored]


def _check_unreferenced(shard: RegistryShard, versions: Sequence[Version], *, by_deleted: bool) -> None:
    """The id of a soft-deleted version still resolves, so its references must resolve too."""
    leaving = set(versions)
    for version in versions:
        for each in referrers_of(shard, version):
            if each not in leaving and (by_deleted or not each.is_deleted):
                raise RegistryError(
                    Code.REFERENCED,
                    f"One or more references exist to version {version.number} of '{version.subject}'. "
                    f"Delete the schema {each.schema_id.number} {'permanently ' * by_deleted}first.",
                )


def _deleted(name: str) -> str:
    return f"{name} was soft deleted. Set permanent=true to delete permanently."


def _not_deleted(name: str) -> str:
    return f"{name} was not deleted first before being permanently deleted."
