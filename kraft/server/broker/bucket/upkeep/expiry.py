"""Deletes the restore points that `backup.retention.ms` no longer needs, and their objects."""

from __future__ import annotations

from functools import partial
from typing import Final

from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.broker.bucket.upkeep.deletion_guard import DeletionGuard
from kraft.server.object_store.reaching import reached_extents
from kraft.server.object_store.reading import list_catalogs, read_catalog, read_extent
from kraft.server.object_store.store import ObjectStore
from logstore.remote.extents import BucketError, Extent
from metadata.configs.bucket_keys import BACKUP_INTERVAL, BACKUP_RETENTION
from metadata.controller.commands.bucket_commands import ExpireCatalogs
from replication.backups.expiry import ExpiryPlan, kept_revivals, plan_expiry
from replication.backups.lineage import has_fork
from replication.backups.names import DATA, CatalogName

RUNS_PER_RETENTION: Final = 8
MIN_ROUNDS_PER_RUN: Final = 20
"""Each run lists the bucket, so restore points expire in groups."""
NAMES_PER_DELETE: Final = 1000
LOOK_EVERY: Final = 3600.0
"""Seconds between the looks for a clone's catalogs, while the cluster writes catalogs."""


class Expiry:
    """Expiry in one bucket. No request is made while nothing can be due."""

    def __init__(self, access: BucketAccess, calls: Calls, guard: DeletionGuard) -> None:
        self._guard = guard
        self._access = access
        self._calls = calls
        self._listed_point = access.image.bucket.restore_point
        self._next_point_ms = 0 if self._listed_point else None
        """The time of the first restore point after the oldest kept; 0 if unknown, and None without one."""
        self._seen_catalog = access.image.bucket.catalog
        self._look_at = access.base.clock.monotonic() + LOOK_EVERY
        self._is_forked = False

    async def run_if_due(self) -> None:
        """Raises BucketError, KafkaError."""
        image, base = self._access.image, self._access.base
        newest = CatalogName.parse(image.bucket.restore_point)
        if self._next_point_ms is None and newest and image.bucket.restore_point != self._listed_point:
            self._next_point_ms = newest.time_ms
        retention = base.configuration.current(image, BACKUP_RETENTION)
        interval = base.configuration.current(image, BACKUP_INTERVAL)
        delay = max(retention // RUNS_PER_RETENTION, MIN_ROUNDS_PER_RUN * interval)
        kept_from_ms = base.directories.expiry.now_ms() - retention
        is_due = self._next_point_ms is not None and self._next_point_ms + delay <= kept_from_ms
        is_busy, self._seen_catalog = image.bucket.catalog != self._seen_catalog, image.bucket.catalog
        is_allowed = (
            is_due and not base.directories.expiry.is_held and not any(it.restored for it in image.topics)
        )
        if is_allowed and await self._guard.may_delete():
            await self._run(kept_from_ms, kept_from_ms - delay)
        elif self._is_forked or (is_busy and base.clock.monotonic() >= self._look_at):
            await self._own_catalogs(await self._access.store(), kept_from_ms - delay)

    async def _own_catalogs(self, store: ObjectStore, alone_from_ms: int) -> list[CatalogName]:
        """Raises BucketError if a clone may be running, since each copy would delete the other's objects."""
        names = await list_catalogs(store)
        self._look_at = self._access.base.clock.monotonic() + LOOK_EVERY
        self._is_forked = has_fork(names, alone_from_ms)
        if self._is_forked:
            raise BucketError(
                f"two copies of this cluster have written restore points to {store.url}. Stop the clone, and "
                f"restart this broker. Expiry goes on when those points are older than {BACKUP_RETENTION}"
            )
        return names

    async def _run(self, kept_from_ms: int, alone_from_ms: int) -> None:
        store = await self._access.store()
        bucket = self._access.image.bucket
        names = await self._own_catalogs(store, alone_from_ms)
        if (plan := plan_expiry(names, bucket, kept_from_ms)) is not None:
            reached = await self._reached(store, plan)
            await self._calls.command(
                ExpireCatalogs(store.url, plan.oldest, bucket.revivals, kept_revivals(bucket, plan.oldest))
            )
            await _delete(store, plan, reached)
        later = (each.time_ms for each in names if each.is_whole and each.time_ms > kept_from_ms)
        self._listed_point, self._next_point_ms = bucket.restore_point, min(later, default=None)

    async def _reached(self, store: ObjectStore, plan: ExpiryPlan) -> set[str]:
        reached: set[str] = set()
        known_pages: set[Extent] = set()
        for name in plan.roots:
            catalog = await read_catalog(store, name)
            if catalog.base is not None:
                reached.add(catalog.base.object_name)
            read = partial(read_extent, [store, *[await self._access.open(url) for url in catalog.origins]])
            async for extent in reached_extents(read, catalog.remote_logs(), known_pages):
                reached.add(extent.object_name)
        return reached


async def _delete(store: ObjectStore, plan: ExpiryPlan, reached: set[str]) -> None:
    """Catalogs go first, so each listed catalog has its objects."""
    for at in range(0, len(plan.expired), NAMES_PER_DELETE):
        await store.delete([str(each) for each in plan.expired[at : at + NAMES_PER_DELETE]])
    garbage: list[str] = []
    async for name, _ in store.list(DATA):
        if plan.is_garbage(name, reached):
            garbage.append(name)
        if len(garbage) == NAMES_PER_DELETE:
            await store.delete(garbage)
            garbage = []
    if garbage:
        await store.delete(garbage)
