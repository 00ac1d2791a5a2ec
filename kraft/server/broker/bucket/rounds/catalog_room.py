"""Keeps room for the catalog in a bucket that is full.

Only a new catalog lets old objects expire, including those of a failed round. If a round's uploads took the
last free byte, its catalog would not fit, and the bucket would stay full for ever. So a round may first put a
placeholder of the catalog's size, and delete the placeholder between the uploads and the catalog.

That costs two requests, and is needed in two cases only: after a catalog has found no room, and when the
newest catalog is older than the retention time. Otherwise earlier catalogs are left, whose expiry makes room.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final

from kraft.server.broker.bucket.access import BucketAccess
from logstore.remote.extents import BucketError, StoreFullError
from metadata.configs.bucket_keys import BACKUP_RETENTION
from replication.backups.catalog import Catalog, encode_catalog
from replication.backups.names import CatalogName, data_name

MARGIN_BYTES: Final = 16 << 10
"""Room for a catalog's growth, and for the blocks that its files take on a disk."""


class CatalogRoom:
    """The room for the catalogs of one coordinator."""

    def __init__(self, access: BucketAccess) -> None:
        self._access = access
        self._needed_bytes = 0
        self.was_held = False
        """Whether the last round needed a placeholder."""

    @contextlib.asynccontextmanager
    async def set_aside(self, number: int, before: Catalog | None) -> AsyncIterator[bool]:
        """Occupy the room during the uploads. Gives False if not even the placeholder fits."""
        base = self._access.base
        size = self._needed_bytes
        kept_from_ms = base.directories.expiry.now_ms() - base.configuration.current(
            self._access.image, BACKUP_RETENTION
        )
        if not size and before is not None and before.name.time_ms <= kept_from_ms:
            size = await _room_for(before)
        self.was_held = bool(size)
        if not size:
            yield True
            return
        store = await self._access.store()
        name = data_name(number, self._access.token())
        try:
            await store.put(name, bytes(size))
        except StoreFullError:
            yield False
            return
        try:
            yield True
        finally:
            with contextlib.suppress(BucketError):  # expiry removes the placeholder later
                await store.delete([name])

    @contextlib.asynccontextmanager
    async def storing(self, catalog: Catalog) -> AsyncIterator[None]:
        """Notice when the store has no room for this catalog, or for its base."""
        try:
            yield
        except StoreFullError:
            self._needed_bytes = await _room_for(catalog)
            raise

    def stored(self, name: CatalogName) -> None:
        """Note a stored catalog. A whole catalog shows that the uploads fit too."""
        if name.is_whole:
            self._needed_bytes = 0


async def _room_for(catalog: Catalog) -> int:
    return len(await asyncio.to_thread(encode_catalog, catalog)) + MARGIN_BYTES
