"""Looks for damage in the kept points, on the backup coordinator.

A repair gives new objects only to the newest point. A kept point goes on needing the bad object, and no disk
can mend that point. So the damage is a problem until the object is back, or the point is released.

A check costs a listing, and each point's catalog and index pages. That shows missing and truncated objects.
A changed bit shows only in an object that other checks have found bad, since no other object is downloaded.
"""

import asyncio
from collections.abc import Mapping, Sequence
from functools import partial
from math import inf
from typing import Final, NamedTuple

from kafkawire.private.backups import KEPT_FAULT
from kafkawire.shell_words import shell_safe
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.checks.scrubber import FIRST_SCAN_AFTER
from kraft.server.broker.bucket.store.listings import exists
from kraft.server.broker.part import Part, Stage
from kraft.server.object_store.reaching import reached_extents
from kraft.server.object_store.reading import list_catalogs, read_catalog, read_extent
from kraft.server.object_store.secrets import metadata_of
from kraft.server.object_store.store import ObjectStore
from kraft.server.object_store.table_checks import saved_tables, table_fault
from kraft.server.object_store.verification import BAD_OBJECT
from logstore.remote.extents import BucketError, Extent
from metadata.configs.bucket_keys import VERIFY_INTERVAL
from metadata.image import MetadataImage
from metadata.levels import Level, allows
from replication.backups.catalog import Catalog
from replication.backups.kept_points import recorded_points
from replication.backups.names import DATA, CatalogName, data_number

RECHECK_AFTER: Final = 600.0
"""Seconds until the next check at the latest, after a check has failed or has found damage."""
PAUSE: Final = 1.0
"""Seconds after a check, in which further findings gather."""
MAX_BAD_OBJECTS: Final = 10_000


class _Listing(NamedTuple):
    """The sizes of a store's data objects, and the index pages below which all objects have passed."""

    sizes: Mapping[str, int]
    intact_pages: set[Extent]
    table_files: dict[str, set[str]]
    """The complete files of Iceberg tables, by folder."""


class KeptChecks(Part):
    """Checks once in `backup.verify.interval.ms`, when another object is found bad, and when damage ends."""

    runs_from = Stage.UNFENCED

    def __init__(self, access: BucketAccess) -> None:
        self._access = access
        self._now = access.base.clock.monotonic
        self._bad_objects: dict[str, None] = {}
        """The objects that the known damage has named at some time, the oldest first."""
        self._had_damage = False
        self._is_due = asyncio.Event()
        self._interval = inf
        self._checked_at = self._now()
        self._longest_wait = FIRST_SCAN_AFTER

    def metadata_received(self, image: MetadataImage) -> None:
        """See `Part`."""
        self._interval = self._access.base.configuration.current(image, VERIFY_INTERVAL) / 1000
        if not self._access.coordinated_url:
            self._longest_wait = min(self._longest_wait, FIRST_SCAN_AFTER)
        for entry in image.bucket.damage:
            if data_number(entry.object_name) is not None and entry.object_name not in self._bad_objects:
                self._bad_objects[entry.object_name] = None
                self._longest_wait = PAUSE
        if self._had_damage and not image.bucket.damage:  # the objects may have been put back
            self._longest_wait = PAUSE
        self._had_damage = bool(image.bucket.damage)
        while len(self._bad_objects) > MAX_BAD_OBJECTS:
            del self._bad_objects[next(iter(self._bad_objects))]

    def tick(self, now: float) -> None:
        """See `Part`. Only the backup coordinator has a list of kept points."""
        if self._access.kept_list.points and now >= self._checked_at + min(
            self._interval, self._longest_wait
        ):
            self._is_due.set()

    async def run(self) -> None:
        """See `Part`."""
        while True:
            await self._is_due.wait()
            self._longest_wait = inf
            try:
                is_intact = await self._check_all()
            except BucketError:  # the scrubber reports a store that fails
                is_intact = False
            if not is_intact:
                self._longest_wait = min(self._longest_wait, RECHECK_AFTER)
            self._checked_at = self._now()
            self._is_due.clear()

    async def fault_of(self, store: ObjectStore, catalog: Catalog) -> str | None:
        """The reason why `store` alone cannot restore the catalog, if one shows. Raises BucketError."""
        return await self._fault([store], catalog, await _list_objects(store))

    async def _check_all(self) -> bool:
        access = self._access
        store = await access.open(access.image.bucket.url)
        points = sorted(access.kept_list.points)
        listing = await _list_objects(store)
        faults: dict[CatalogName, str] = {}
        for point in points:
            try:
                catalog = await read_catalog(store, str(point))
            except BAD_OBJECT as error:
                faults[point] = str(error)
                continue
            origins = [await access.open(url) for url in catalog.origins]
            if fault := await self._fault([store, *origins], catalog, listing):
                faults[point] = fault
        access.kept_list.note_faults(faults)
        return not faults

    async def _fault(self, stores: Sequence[ObjectStore], catalog: Catalog, listing: _Listing) -> str | None:
        read = partial(read_extent, stores)
        pages = set(listing.intact_pages)
        try:
            async for extent in reached_extents(read, catalog.remote_logs(), pages):
                is_listed_whole = listing.sizes.get(extent.object_name, 0) >= extent.position + extent.size
                if not is_listed_whole or extent.object_name in self._bad_objects:
                    await read(extent)
        except BAD_OBJECT as error:
            return str(error)
        listing.intact_pages.update(pages)
        image = await asyncio.to_thread(metadata_of, catalog, None)
        if allows(image, Level.RESTORABLE_TABLES):
            for table in saved_tables(image).values():
                if fault := await table_fault(stores[0], table, listing.table_files):
                    return fault
        return None


async def missing_point_line(access: BucketAccess) -> str | None:
    """Look for the catalogs of the recorded kept points, on any broker. Raises BucketError."""
    if points := recorded_points(access.image):
        store = await access.open(access.image.bucket.url)
        for point in sorted(points.difference(await list_catalogs(store, with_kept=True))):
            if not await exists(store, str(point)) and point in recorded_points(access.image):
                return shell_safe(
                    t"{KEPT_FAULT} {point.kept_as} has lost its catalog {point}, so nothing expires. "
                    t"Put the object back, or run `kraft backups release {point.kept_as} --execute`"
                )
    return None


async def _list_objects(store: ObjectStore) -> _Listing:
    return _Listing({name: size async for name, size in store.list(DATA)}, set(), {})
