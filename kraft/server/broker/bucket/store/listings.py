"""Checks a listing against the objects that are known to exist. Each coroutine raises BucketError."""

from collections.abc import Iterable
from itertools import islice
from typing import Final

from kraft.server.object_store.reading import list_catalogs
from kraft.server.object_store.store import ObjectStore
from logstore.remote.extents import BucketError, MissingObjectError
from metadata.records import BucketRecord
from replication.backups.names import CatalogName

MAX_PROBES: Final = 3


class IncompleteListingError(BucketError):
    """A listing lacks an object that the store has."""


async def exists(store: ObjectStore, name: str) -> bool:
    """Whether the store has an object, whatever a listing says."""
    try:
        await store.get(name, 0, 1)
    except MissingObjectError:
        return False
    return True


async def check_absent(store: ObjectStore, unlisted: Iterable[str]) -> None:
    """Refuse a listing that has left out an existing object. The `unlisted` objects are older than it."""
    for name in islice(unlisted, MAX_PROBES):
        if await exists(store, name):
            raise IncompleteListingError(f"{store.url} has sent an incomplete listing, which lacks {name}")


async def checked_catalogs(store: ObjectStore, bucket: BucketRecord) -> list[CatalogName]:
    """All catalogs and kept points, sorted, from a listing that does not hide the committed catalogs."""
    names = await list_catalogs(store, with_kept=True)
    committed = filter(None, dict.fromkeys((bucket.catalog, bucket.restore_point)))
    await check_absent(store, (name for name in committed if CatalogName.parse(name) not in names))
    return names
