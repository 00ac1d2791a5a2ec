"""Deletes the restore points that `backup.retention.ms` no longer needs, and their objects."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from heapq import nsmallest
from typing import Final

from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.broker.bucket.store.listings import MAX_PROBES, check_absent
from kraft.server.broker.bucket.upkeep.deletion_guard import DeletionGuard
from kraft.server.broker.bucket.upkeep.keeping import Keeping
from kraft.server.broker.bucket.upkeep.table_expiry import TableExpiry
from kraft.server.object_store.reaching import reached_extents
from kraft.server.object_store.reading import read_catalog, read_extent
from kraft.server.object_store.store import ObjectStore
from kraft.server.object_store.verification import BAD_OBJECT
from kraft.server.stepping.pace import in_turns
from logstore.remote.extents import BucketError, Extent
from metadata.configs.bucket_keys import BACKUP_INTERVAL, BACKUP_RETENTION
from metadata.controller.commands.bucket_commands import ExpireCatalogs
from metadata.levels import Level, allows
from replication.backups.expiry import (
    PERIODS_PER_RETENTION,
    ExpiryPlan,
    check_deletion,
    kept_revivals,
    plan_expiry,
)
from replication.backups.kept_points import released_points
from replication.backups.lineage import after_gaps, has_fork, without_successor
from replication.backups.names import DATA, CatalogName

NAMES_PER_DELETE: Final = 1000
LOOK_EVERY: Final = 3600.0
"""Seconds between the looks for a clone's catalogs, while the cluster writes catalogs."""


class Expiry:
    """Expiry in one bucket. No request is made while nothing can be due."""

    def __init__(self, access: BucketAccess, calls: Calls, keeping: Keeping, guard: DeletionGuard) -> None:
        self._guard = guard
        self._access = access
        self._calls = calls
        self._keeping = keeping
        self._tables = TableExpiry(calls, access.base.clock.monotonic)
        self._listed_catalog = access.image.bucket.catalog
        """The newest catalog at the last run."""
        self._next_catalog_ms = 0 if self._listed_catalog else None
        """The time of the first catalog that was too young at the last run; 0 if unknown, None without one.

        When that catalog is older than the retention time, its predecessors can expire.
        """
        self._seen_catalog = access.image.bucket.catalog
        self._look_at = access.base.clock.monotonic() + LOOK_EVERY
        self._is_forked = False

    async def run_if_due(self) -> None:
        """Expire once a catalog has been too old for an upkeep period. Raises BucketError, KafkaError.

        The delay lets one listing of the bucket serve many catalogs. A full bucket cannot wait so long, so
        the delay is shorter while the newest catalog is partial.
        """
        image = self._access.image
        base = self._access.base
        newest = CatalogName.parse(image.bucket.catalog)
        if self._keeping.has_released:
            self._keeping.has_released = False
            self._next_catalog_ms = 0
        if self._next_catalog_ms is None and newest and image.bucket.catalog != self._listed_catalog:
            self._next_catalog_ms = newest.time_ms
        retention_ms = base.configuration.current(image, BACKUP_RETENTION)
        delay_ms = self._access.upkeep_period_ms
        kept_from_ms = base.directories.expiry.now_ms() - retention_ms
        clones_since_ms = kept_from_ms - delay_ms
        if newest is not None and not newest.is_whole:  # the uploads may be waiting for room
            interval_ms = base.configuration.current(image, BACKUP_INTERVAL)
            delay_ms = min(delay_ms, max(retention_ms // PERIODS_PER_RETENTION, 2 * interval_ms))
        is_due = self._next_catalog_ms is not None and self._next_catalog_ms + delay_ms <= kept_from_ms
        must_wait = base.directories.expiry.is_held or any(image.topics.restored())
        has_new_catalog = image.bucket.catalog != self._seen_catalog
        self._seen_catalog = image.bucket.catalog
        if is_due and not must_wait:
            async with self._keeping.lock:  # first, since the guard's answer would age during the wait
                if await self._guard.may_delete():
                    await self._run(kept_from_ms, kept_from_ms - delay_ms // 2, clones_since_ms)
                    return
        if self._is_forked or (has_new_catalog and base.clock.monotonic() >= self._look_at):
            await self._own_catalogs(await self._access.store(), clones_since_ms)

    async def _own_catalogs(self, store: ObjectStore, clones_since_ms: int) -> list[CatalogName]:
        """Raises BucketError if a clone may be running, since each copy would delete the other's objects."""
        listed, _ = await self._keeping.list_points(store)
        names = [name for name in listed if not name.kept_as]
        self._look_at = self._access.base.clock.monotonic() + LOOK_EVERY
        self._is_forked = has_fork(names, clones_since_ms)
        if self._is_forked:
            raise BucketError(
                f"two copies of this cluster have written restore points to {store.url}. Stop the clone, and "
                f"restart this broker. Expiry resumes when those points are older than {BACKUP_RETENTION}"
            )
        return names

    async def _run(self, kept_from_ms: int, partial_from_ms: int, clones_since_ms: int) -> None:
        store = await self._access.store()
        bucket = self._access.image.bucket
        awaited_numbers = self._access.late_puts.awaited_numbers()
        names = await self._own_catalogs(store, clones_since_ms)
        # An older release would refuse to restore a whole catalog that is below the expired number.
        passes_whole_points = allows(self._access.image, Level.CHECKED_BACKUPS)
        plan = plan_expiry(names, bucket, kept_from_ms, partial_from_ms if passes_whole_points else None)
        if plan is not None:
            if any(number <= plan.oldest for number in awaited_numbers):
                return  # the expiry stays due
            known_pages: set[Extent] = set()
            unlinked = await asyncio.to_thread(after_gaps, names, plan.oldest)
            roots = tuple(dict.fromkeys((*plan.roots, *map(str, unlinked))))
            reached = await self._reached(store, roots, known_pages)
            revivals = kept_revivals(bucket, plan.oldest)
            image = await self._calls.command(
                ExpireCatalogs(store.url, plan.oldest, bucket.revivals, revivals)
            )
            # The kept points are listed after the commit: see `keeping`.
            listed, kept = await self._list_points(store)
            reached |= await self._reached(store, sorted(map(str, kept)), known_pages)
            for name in await asyncio.to_thread(without_successor, listed):
                if name.number > plan.oldest and str(name) not in roots:
                    with suppress(*BAD_OBJECT):  # a damaged attempt is no restore point, and must not block
                        reached |= await self._reached(store, [str(name)], set(known_pages))
            check = partial(check_deletion, bucket=image.bucket, in_use=await self._objects_in_use())
            await _delete(store, plan, reached, check)
            await self._tables.run(store, image, (*roots, *map(str, kept)), listed)
        elif released_points(self._access.image):
            await self._list_points(store)
        young = (
            name.time_ms
            for name in names
            if name.time_ms > (kept_from_ms if name.is_whole else partial_from_ms)
        )
        self._listed_catalog = bucket.catalog
        self._next_catalog_ms = min(young, default=None)

    async def _list_points(self, store: ObjectStore) -> tuple[list[CatalogName], set[CatalogName]]:
        """As `Keeping.list_points`, after the deletion of the catalogs that releases have left behind."""
        listed, kept = await self._keeping.list_points(store)
        if undeleted := released_points(self._access.image).intersection(listed):
            await store.delete(sorted(map(str, undeleted)))
        return [name for name in listed if name not in undeleted], kept

    async def _reached(
        self, store: ObjectStore, catalogs: Sequence[str], known_pages: set[Extent]
    ) -> set[str]:
        """The objects that these catalogs need, except for those below the known pages."""
        reached: set[str] = set()
        for name in catalogs:
            catalog = await read_catalog(store, name)
            if catalog.base is not None:
                reached.add(catalog.base.object_name)
            read = partial(read_extent, [store, *[await self._access.open(url) for url in catalog.origins]])
            async for extent in reached_extents(read, catalog.remote_logs(), known_pages):
                reached.add(extent.object_name)
        return reached

    async def _objects_in_use(self) -> set[str]:
        """The objects that the catalog in memory names itself, without its index pages."""
        catalog = self._access.catalog
        in_use = set[str]()
        async for log in in_turns(catalog.remote_logs() if catalog else (), self._access.base.clock):
            in_use.update(span.content.object_name for span in log.spans)
            in_use.update(layer.object_name for layer in log.producer_layers)
        return in_use


async def _delete(
    store: ObjectStore, plan: ExpiryPlan, reached: set[str], check: Callable[[Sequence[str]], None]
) -> None:
    """Catalogs go first, so each listed catalog has its objects."""

    async def delete(names: Sequence[str]) -> None:
        check(names)
        await store.delete(names)

    for first in range(0, len(plan.expired), NAMES_PER_DELETE):
        await delete([str(name) for name in plan.expired[first : first + NAMES_PER_DELETE]])
    unlisted = set(reached)
    garbage: list[str] = []
    async for name, _ in store.list(DATA):
        unlisted.discard(name)
        if plan.is_garbage(name, reached):
            garbage.append(name)
        if len(garbage) == NAMES_PER_DELETE:
            await delete(garbage)
            garbage = []
    if garbage:
        await delete(garbage)
    await check_absent(store, nsmallest(MAX_PROBES, unlisted))  # or garbage could stay in an idle bucket
