"""The marker that makes a prefix one cluster's own. Each function raises BucketError.

A claim lists the markers, puts its own, and lists again. Of two clusters that claim at once, at least one
sees the other and withdraws. So the store needs no conditional put.
"""

import re
from uuid import UUID

from kraft.server.object_store.store import ObjectStore
from logstore.remote.extents import BucketError, UnreadableObjectError
from replication.backups.names import CATALOGS, OWNERS


class MissingMarkerError(BucketError):
    """The prefix has no marker any more, so its other objects may be gone too."""


def owner_name(cluster_id: str, metadata_id: UUID) -> str:
    """The marker's name. The metadata id tells apart two clusters that were formatted with one cluster id."""
    return f"{OWNERS}/{re.sub(r'[^A-Za-z0-9_-]', '_', cluster_id)[:100]}.{metadata_id.hex}"


async def claim_prefix(store: ObjectStore, owner: str) -> None:
    """Mark the prefix, unless another cluster uses or has used it, and read the marker back."""
    markers = await _markers(store)
    if not markers:
        if await _has_catalogs(store):
            raise BucketError(f"{store.url} has the backup of an unknown cluster. Use an empty prefix")
        await store.put(owner, b"")
        markers = await _markers(store)
        if markers - {owner}:
            await store.delete([owner])
    if others := markers - {owner}:
        raise _foreign(store, min(others))
    try:
        await store.get(owner)
    except UnreadableObjectError:  # an old marker may be archived, while new objects can be read
        await store.put(owner, b"")
        await store.get(owner)


async def check_owner(store: ObjectStore, owner: str) -> None:
    """Check the marker of a claim that has succeeded. A further marker is that of a failed claim."""
    markers = await _markers(store)
    if not markers:
        raise MissingMarkerError(
            f"{store.url} lacks this cluster's marker {owner}: the prefix was emptied, or this broker "
            "reaches another store or volume than the other brokers. Mount the volume that has the backup. "
            "If the backup is lost, set a new URL"
        )
    if owner not in markers:
        raise _foreign(store, min(markers))


async def _markers(store: ObjectStore) -> set[str]:
    return {stored.name async for stored in store.list(OWNERS) if re.search(r"\.[0-9a-f]{32}$", stored.name)}


async def _has_catalogs(store: ObjectStore) -> bool:
    return bool([None async for _ in store.list(CATALOGS)])


def _foreign(store: ObjectStore, marker: str) -> BucketError:
    return BucketError(f"{store.url} belongs to another cluster ({marker}). Use an empty prefix")
