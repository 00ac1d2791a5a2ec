"""Finds the deletions in a source's registry whose tombstones compaction has removed.

A version that only this registry has may be this cluster's own, or a copy that the source has deleted. So the
mirror stores a digest of each version and config that it has copied, in `MirrorRecord.copied_access`. An
entry with such a digest is deleted at the source if the source's log lacks the entry. The digest covers the
id of that log, so that a new or a wrong topic at the source deletes nothing.

The same digests serve a reversal. An entry that a promoted mirror has copied, and that this registry now
lacks, was deleted here. The old source must not hand such an entry back.
"""

from collections.abc import Container
from hashlib import blake2b
from typing import Final

import msgspec

from coordinator.schemas.shard import RegistryShard
from kafkawire.private.mirrors import RegistryEntry
from kafkawire.private.registry_import import PutVersion
from kafkawire.steps import Steps
from kraft.schemas.moving.snapshot import Snapshot
from metadata.controller.mirrors.mirrors import MAX_COPIED_ACCESS

MAX_REMEMBERED: Final = MAX_COPIED_ACCESS // 2
"""The other half is left to ACLs and quotas."""


def entry_of(version: PutVersion) -> RegistryEntry:
    """The entry that stands for a version."""
    subject, number = version.place
    return RegistryEntry(subject, number, version.id)


def digest_of(entry: RegistryEntry, log_id: bytes) -> bytes:
    """The metadata store this value, so it must never change."""
    fields = ("schemas", log_id.hex(), entry.subject, entry.version, entry.schema_id)
    return blake2b(msgspec.json.encode(fields), digest_size=8).digest()


def entries_of_source(snapshot: Snapshot) -> Steps[set[RegistryEntry]]:
    """The versions and configs of the source's registry."""
    entries = {RegistryEntry(scope) for scope, config in snapshot.configs.items() if config is not None}
    for version in snapshot.versions.values():
        entries.add(entry_of(version))
        yield
    return entries


def entries_here(shard: RegistryShard) -> Steps[set[RegistryEntry]]:
    """The versions and configs of this cluster's registry."""
    entries = set(map(RegistryEntry, shard.configs))
    for subject in tuple(shard.subjects):
        for version in shard.versions.get(subject, ()):
            entries.add(RegistryEntry(subject, version.number, version.schema_id.number))
        yield
    return entries


def copied_among(
    entries: set[RegistryEntry], digests: Container[bytes], log_id: bytes
) -> list[RegistryEntry]:
    """The entries that have a digest. High ids come first, since a schema usually refers to lower ids."""
    copied = [entry for entry in entries if digest_of(entry, log_id) in digests]
    return sorted(copied, key=lambda entry: (-entry.schema_id, entry.subject, entry.version))
