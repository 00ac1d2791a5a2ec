"""Reads catalogs and extents from a store, and verifies them. Each function raises BucketError."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from kafkawire.aliases import Buffer
from kafkawire.steps import Done, advance
from kraft.server.object_store.store import ObjectStore
from logstore.remote.extents import BucketError, DamagedObjectError, Extent, MissingObjectError, Reading
from replication.backups.catalog import Catalog, base_of, decode_catalog
from replication.backups.names import CATALOGS, CatalogName

ReadExtent = Callable[[Extent], Awaitable[Buffer]]


async def list_catalogs(store: ObjectStore, *, with_kept: bool = False) -> list[CatalogName]:
    """The catalogs, the oldest first. Attempts that were never committed may share a number.

    A kept point has the number of the catalog that it copies. It can be restored, but no round follows it.
    """
    names = [CatalogName.parse(stored.name) async for stored in store.list(CATALOGS)]
    return sorted(name for name in names if name is not None and (with_kept or not name.kept_as))


async def read_catalog(store: ObjectStore, name: str) -> Catalog:
    """The catalog with this object name."""
    data = await store.get(name)
    base = base_of(name, data)
    base_data = b"" if base is None else await read_extent([store], base)
    return await asyncio.to_thread(decode_catalog, name, data, base_data)


async def read_extent(stores: Sequence[ObjectStore], extent: Extent) -> Buffer:
    """An extent, from the first store that has an intact copy."""
    damage: BucketError | None = None
    for store in stores:
        try:
            data = await store.get(extent.object_name, extent.position, extent.size)
            extent.verify(data)
        except MissingObjectError:
            continue
        except BucketError as error:
            if damage is None and not isinstance(error, DamagedObjectError):
                raise
            damage = damage or error
        else:
            return data
    raise damage or MissingObjectError(
        f"{extent.object_name} is missing in {', '.join(store.url for store in stores)}"
    )


async def finish_reading[T](read: ReadExtent, reading: Reading[T]) -> T:
    """The result of a reading."""
    step = advance(reading)
    while not isinstance(step, Done):
        step = advance(reading, await read(step))
    return step.result
