"""Keeps room for the catalog in a bucket that is full.

Only a new catalog lets old objects expire. If a round's uploads took the last free byte, its catalog would
not fit, and the bucket would stay full for ever. So after a catalog has found no room, each round first puts
a placeholder of the catalog's size, and deletes the placeholder between the uploads and the catalog.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final

from kraft.server.broker.bucket.access import BucketAccess
from logstore.remote.extents import StoreFullError
from replication.backups.catalog import Catalog, encode_catalog
from replication.backups.names import CatalogName, data_name

MARGIN_BYTES: Final = 16 << 10
"""Room for a catalog's growth, and for the blocks that its files take on a disk."""


class CatalogRoom:
    """The room for the catalogs of one coordinator. Costs no request while catalogs fit."""

    def __init__(self, access: BucketAccess) -> None:
        self._access = access
        self._needed_bytes = 0

    @contextlib.asynccontextmanager
    async def held(self, number: int) -> AsyncIterator[bool]:
        """Hold the room during the uploads. Gives False if not even the placeholder fits."""
        if not self._needed_bytes:
            yield True
            return
        store, name = await self._access.store(), data_name(number, self._access.token())
        try:
            await store.put(name, bytes(self._needed_bytes))
        except StoreFullError:
            yield False
            return
        try:
            yield True
        finally:
            await store.delete([name])

    @contextlib.asynccontextmanager
    async def storing(self, catalog: Catalog) -> AsyncIterator[None]:
        """Notice when the store has no room for this catalog, or for its base."""
        try:
            yield
        except StoreFullError:
            self._needed_bytes = len(await asyncio.to_thread(encode_catalog, catalog)) + MARGIN_BYTES
            raise

    def stored(self, name: CatalogName) -> None:
        """Note a stored catalog. A whole catalog shows that the uploads fit too."""
        if name.is_whole:
            self._needed_bytes = 0
