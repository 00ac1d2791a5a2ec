"""The stores that a broker has opened. Each coroutine raises BucketError."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from kraft.server.config.bucket import check_outside
from kraft.server.object_store import opening
from kraft.server.object_store.counting import CountedStore, StoreCounters
from kraft.server.object_store.owners import check_owner, claim_prefix
from kraft.server.object_store.store import ObjectStore, OpenStore
from logstore.remote.extents import BucketError

MAX_OPEN: Final = 16
MARKER_TRUSTED_FOR = 300.0
"""Seconds after which the next write looks for the marker again. Somebody may have emptied the prefix."""


class OpenStores:
    """Keeps stores until the settings change, and remembers in which store the marker was seen."""

    def __init__(
        self, open_store: OpenStore | None, log_dirs: Sequence[str], now: Callable[[], float]
    ) -> None:
        self.counters = StoreCounters()
        self.settings: Mapping[str, str] = {}
        self._open_store = open_store or opening.open_store
        self._log_dirs = log_dirs
        self._open: dict[str, ObjectStore] = {}
        self._opening = asyncio.Lock()
        self._owned: ObjectStore | None = None
        self._now = now
        self._seen_at = 0.0
        self.is_doubted = False
        """Set to look for the marker until the marker is seen."""

    def configure(self, settings: Mapping[str, str]) -> None:
        """Use these `object.storage.*` keys from now on."""
        if settings != self.settings:
            self.settings = settings
            self._open = {}

    async def open(self, url: str) -> ObjectStore:
        """The store of any URL."""
        async with self._opening:
            stores = self._open  # new settings may arrive meanwhile
            if url not in stores:
                store = await self._open_store(str(opening.parse_url(url)), self.settings)
                stores[url] = CountedStore(store, self.counters)
                if len(stores) > MAX_OPEN:
                    del stores[next(iter(stores))]
            return stores[url]

    async def claim(self, url: str, owner: str) -> None:
        """Put the marker `owner` into an unused prefix."""
        store = await self._open_for_writes(url)
        await claim_prefix(store, owner)
        self._owned = store
        self._seen_at = self._now()

    async def owned(self, url: str, owner: str) -> ObjectStore:
        """The store of a URL, if it has the marker `owner`."""
        is_old = self.is_doubted or self._now() - self._seen_at > MARKER_TRUSTED_FOR
        if is_old or self._owned is None or self._owned is not self._open.get(url):
            store = await self._open_for_writes(url)
            await check_owner(store, owner)
            self._owned = store
            self._seen_at = self._now()
            self.is_doubted = False
        return self._owned

    async def _open_for_writes(self, url: str) -> ObjectStore:
        try:
            check_outside(url, self._log_dirs)
        except ValueError as error:
            raise BucketError(f"cannot use {url}: {error}") from None
        return await self.open(url)
