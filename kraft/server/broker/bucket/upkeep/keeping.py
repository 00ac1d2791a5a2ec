"""Keeps restore points beyond `backup.retention.ms`, by name and by schedule, and releases them.

A kept point is a repacked copy of the point's catalog. Without the repacking, a point that is kept for a year
would also keep the records that were removed before the point was made, in the objects that they shared.

One coordinator never keeps and expires at the same time. A former coordinator may still be at work, so the
controller orders the two jobs as well:

- Keeping stores the copy, and then checks with the controller that the original has not expired.
- Expiry lets the controller commit its plan, and then lists the kept points.

So either expiry finds the copy and spares its objects, or keeping notices the expiry and gives the copy up.
The copy stays if the check gets no answer, or if the metadata already have the copy: another coordinator may
have listed it, and told the user that the point is kept.

A request is done only when the metadata have the point or its release, so no later listing can undo either.
"""

import asyncio
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.restore_points import KeepPoint, KeptReply, ReleasePoint
from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.checks.kept_checks import KeptChecks
from kraft.server.broker.bucket.rounds.calls import KEEP, RELEASE_KEPT, Calls
from kraft.server.broker.bucket.store.listings import checked_catalogs, exists
from kraft.server.broker.bucket.upkeep.deletion_guard import DeletionGuard
from kraft.server.broker.bucket.upkeep.kept_records import record_kept, record_listed_points, record_released
from kraft.server.broker.bucket.upkeep.repacking import Repacking
from kraft.server.broker.part import Part
from kraft.server.object_store.reading import read_catalog, read_extent
from kraft.server.object_store.repacking import RepackStep, Survey, survey
from kraft.server.object_store.store import ObjectStore
from kraft.server.object_store.verification import BAD_OBJECT
from logstore.remote.extents import BucketError, DamagedObjectError
from metadata.configs.bucket_keys import KEEP_PERIODS, keep_key
from metadata.controller.commands.bucket_commands import ConfirmMetadata
from metadata.levels import Level, allows, require
from replication.backups import kept_points
from replication.backups.catalog import Catalog, encode_catalog
from replication.backups.choice import attempts_at, choose_catalog
from replication.backups.names import CatalogName, data_name
from replication.backups.rounds import coordinator_of, origins

CALL_WAIT: Final = 3.0
"""Seconds for which a call waits for its work. The caller then asks again."""
MAX_REQUESTS: Final = 8

_Request = KeepPoint | ReleasePoint


class _ExpiredError(BucketError):
    """The source of a copy has expired, or was released."""


class Keeping(Part):
    """Serves requests one by one. Expiry has `lock` while it runs, and resets `has_released`."""

    def __init__(
        self,
        access: BucketAccess,
        calls: Calls,
        repacking: Repacking,
        guard: DeletionGuard,
        checks: KeptChecks,
    ) -> None:
        self.lock = asyncio.Lock()
        self.has_released = False
        self._access = access
        self._calls = calls
        self._repacking = repacking
        self._guard = guard
        self._checks = checks
        self._queue: asyncio.Queue[_Request] = asyncio.Queue()
        self._outcomes: dict[_Request, asyncio.Future[KafkaError | None]] = {}
        """The waiting requests. The result of each is its error, if any."""
        self._followed: object = None
        """The schedule and the current periods, as they were when the schedule was last applied."""
        self._counts: Mapping[str, int] = {}
        self._scheduled_from = 0
        """The number of the oldest point that the schedule may keep. See `restart_schedule`."""
        self._has_due_releases = False
        """Whether the schedule has points to release, once no clone can be running."""
        self._damaged: set[CatalogName] = set()
        """The points that the schedule has failed to keep because of their damage."""
        self._events = Events("broker")
        calls.serve(KEEP, self._answer)
        calls.serve(RELEASE_KEPT, self._answer)

    async def run(self) -> None:
        """See `Part`."""
        while True:
            request = await self._queue.get()
            failure = None
            try:
                async with self.lock:
                    await self._serve(request)
            except BucketError as error:
                failure = KafkaError(ErrorCode.INVALID_REQUEST, str(error))
            except KafkaError as error:
                failure = error
            self._outcomes.pop(request).set_result(failure)

    async def forward(self, request: _Request) -> KeptReply:
        """Answer KEEP_POINT or RELEASE_POINT on any broker. Raises KafkaError."""
        require(self._access.image, Level.CHECKED_BACKUPS, "A kept restore point")
        coordinator = coordinator_of(self._access.image)
        if coordinator is None:
            return KeptReply()
        if isinstance(request, KeepPoint):
            return await self._calls.ask(coordinator, KEEP, request)
        return await self._calls.ask(coordinator, RELEASE_KEPT, request)

    async def _answer(self, request: _Request) -> KeptReply:
        if request not in self._outcomes:
            if not self._access.coordinated_url or len(self._outcomes) >= MAX_REQUESTS:
                return KeptReply()
            self._outcomes[request] = asyncio.get_running_loop().create_future()
            self._queue.put_nowait(request)
        outcome = self._outcomes[request]
        await asyncio.wait([outcome], timeout=CALL_WAIT)
        failure = outcome.result() if outcome.done() else None
        if failure is not None:
            raise failure
        return KeptReply(is_done=outcome.done())

    async def _serve(self, request: _Request) -> None:
        """A request that is already fulfilled changes nothing, since its caller may have missed the reply."""
        store = await self._access.store()
        names = await self._restorable(store)
        namesakes = [name for name in names if name.kept_as and name.kept_as == request.name]
        if isinstance(request, ReleasePoint):
            self.restart_schedule()
            # An earlier attempt may have recorded the release, and failed to delete the catalog.
            released = kept_points.released_points(self._access.image)
            namesakes += sorted(point for point in released if point.kept_as == request.name)
            await self._release(store, namesakes)
            return
        kept_points.check_new_name(request.name)
        if namesakes and namesakes[0].number != request.number:
            raise BucketError(f"restore point {namesakes[0].number} is already kept as {request.name}")
        if namesakes:
            await read_catalog(store, str(namesakes[0]))  # raises if the bucket has lost the point
            return
        named = [name for name in names if name.kept_as and not kept_points.is_scheduled(name.kept_as)]
        if len(named) >= kept_points.MAX_NAMED_POINTS:
            raise BucketError(f"{len(named)} points are kept by name, which is the limit. Release one")
        for copy in attempts_at(names, request.number):
            if copy.kept_as and not await exists(store, str(copy)):  # the original may still be there
                names.remove(copy)
        choose_catalog(store.url, names, number=request.number)  # raises the error for an unknown number
        await self._keep(store, names, request.number, request.name)

    def restart_schedule(self) -> None:
        """Let the schedule begin at the newest restore point.

        An older point may have records that were erased since. Keeping that point after a restart, a release
        or a change of `backup.keep.*` would prolong their life by months.
        """
        newest = CatalogName.parse(self._access.image.bucket.restore_point)
        self._scheduled_from = newest.number if newest else 0

    async def follow_schedule(self) -> None:
        """Apply `backup.keep.*` when a new period has its first point. Raises BucketError, KafkaError."""
        access = self._access
        image = self._access.image
        newest = CatalogName.parse(image.bucket.restore_point)
        counts = {name: access.base.configuration.current(image, keep_key(name)) for name in KEEP_PERIODS}
        if counts != self._counts:
            self._counts = counts
            self.restart_schedule()
        is_restoring = any(image.topics.restored())
        if newest is None or is_restoring or not allows(image, Level.CHECKED_BACKUPS):
            return
        periods = [kept_points.scheduled_name(name, newest.time_ms) for name in counts if counts[name]]
        if not periods:
            return
        is_followed = self._followed == (image.bucket.url, counts, periods)
        if is_followed and not (self._has_due_releases and await self._guard.may_delete()):
            return
        async with self.lock:
            store = await access.store()
            plan, damage = await self._keep_scheduled(store, counts, newest)
            self._has_due_releases = bool(plan.release) and not await self._guard.may_delete()
            if not self._has_due_releases:
                await self._release(store, plan.release)
        if damage is not None:
            raise BucketError(damage)
        self._followed = image.bucket.url, counts, periods
        self._scheduled_from = max(self._scheduled_from, newest.number)

    async def _keep_scheduled(
        self, store: ObjectStore, counts: Mapping[str, int], newest: CatalogName
    ) -> tuple[kept_points.SchedulePlan, str | None]:
        """Keep points until the plan has only releases left. One period's damage stops no other period.

        Also returns the damage of the `newest` whole point, if the present period lacks its point for that
        reason. The schedule then tries again, since a repair may follow.
        """
        names = await self._restorable(store)
        names = [name for name in names if name.kept_as or name.number >= self._scheduled_from]
        released = {point.kept_as for point in kept_points.released_points(self._access.image)}
        self._damaged = self._damaged.intersection(names) - {newest}
        damage = None
        while (plan := kept_points.plan_schedule(names, counts, self._damaged, released)).keep:
            name, point = min(plan.keep.items())
            try:
                names.append(await self._keep(store, names, point.number, name))
            except BAD_OBJECT as error:
                self._damaged.add(point)
                self._events.warning("backup.not_kept", name=name, point=point.number, reason=str(error))
                if point.number >= newest.number:
                    damage = str(error)
        return plan, damage

    async def list_points(self, store: ObjectStore) -> tuple[list[CatalogName], set[CatalogName]]:
        """A listing of all catalogs, and the kept points, listed or not. Raises BucketError, KafkaError."""
        access = self._access
        listed = await checked_catalogs(store, access.image.bucket)
        access.kept_list.add(store.url, listed)
        if access.coordinated_url != store.url:  # only the coordinator has the list
            raise KafkaError(ErrorCode.NOT_COORDINATOR, "the backup coordinator has changed")
        kept = access.kept_list.points
        await record_listed_points(access, self._calls)
        return listed, kept

    async def _restorable(self, store: ObjectStore) -> list[CatalogName]:
        bucket = self._access.image.bucket
        listed, kept = await self.list_points(store)
        committed = (name for name in listed if not name.kept_as and name.number < bucket.next_number)
        return sorted(
            kept.union(name for name in committed if not bucket.has_expired(str(name), name.number))
        )

    async def _keep(
        self, store: ObjectStore, names: Sequence[CatalogName], number: int, name: str
    ) -> CatalogName:
        """Store a copy of the catalog `number`. Damage raises an error of `BAD_OBJECT`."""
        attempts = attempts_at(names, number)
        bucket = self._access.image.bucket
        # The newest catalog has no successor that would tell it from a failed attempt, or from a clone's.
        committed = (attempt for attempt in attempts if str(attempt) == bucket.catalog)
        source = attempts[0] if attempts[0].kept_as else next(committed, attempts[0])
        object_number = self._access.image.bucket.next_number
        self._repacking.used_number = object_number
        catalog = await self._repacked(store, await read_catalog(store, str(source)), object_number)
        copy = replace(catalog, name=source.kept_copy(self._access.token(), name))
        data = await asyncio.to_thread(encode_catalog, copy)
        await self._check_unexpired(store, source, object_number)
        await self._access.late_puts.put_catalog(store, copy.name, data)
        try:
            await self._check_unexpired(store, source, object_number)
        except _ExpiredError:
            if str(copy.name) not in self._access.image.kept_points:
                await store.delete([str(copy.name)])
            raise
        await record_kept(self._access, self._calls, store.url, copy.name)
        self._events.info("backup.kept", name=name, point=number)
        return copy.name

    async def _repacked(self, store: ObjectStore, catalog: Catalog, object_number: int) -> Catalog:
        topics = {
            topic_id: replace(topic, partitions=tuple(replace(log, renewal=None) for log in topic.partitions))
            for topic_id, topic in catalog.topics.items()
        }
        read = partial(read_extent, [store])
        damage = await self._checks.fault_of(store, replace(catalog, topics=topics))
        if damage is not None and (needed := origins(self._access.image)):
            raise BucketError(f"no point can be kept until the tiered topics are copied from {needed[0]}")
        work = await survey(store, read, catalog) if damage is None else Survey(frozenset(), {})
        while work.offsets and damage is None:
            step = RepackStep(store, read, lambda: data_name(object_number, self._access.token()))
            topics, work = await step.run(work, topics)
            damage = step.damage
        if damage is not None:
            raise DamagedObjectError(f"restore point {catalog.name.number} cannot be kept: {damage}")
        return replace(catalog, topics=topics, origins=())

    async def _check_unexpired(self, store: ObjectStore, source: CatalogName, object_number: int) -> None:
        """Raise _ExpiredError if some expiry may delete the source's objects, or the copy's new objects."""
        image = await self._calls.command(ConfirmMetadata())
        bucket = image.bucket
        is_released = source.kept_as and not await exists(store, str(source))
        has_expired = image.has_given_up(str(source), source.number) or bucket.expired_below >= object_number
        if is_released or has_expired or bucket.url != store.url:
            raise _ExpiredError(f"restore point {source.number} has expired in the meantime")

    async def _release(self, store: ObjectStore, points: Sequence[CatalogName]) -> None:
        catalogs = [str(point) for point in points]
        for topic, restored in self._access.image.topics.restored():
            if restored.catalog in catalogs:
                raise BucketError(f"the topic {topic.name} is being restored from that point")
        if points:
            may_delete = await self._guard.may_delete()
            if not may_delete and not allows(self._access.image, Level.RECORDED_DELETIONS):
                raise BucketError(
                    "no point is released while another copy of this cluster may be running. "
                    "After the backup coordinator restarts or changes, it needs up to 30 minutes to rule "
                    "that out. Run this command again later"
                )
            self.has_released = True
            await record_released(self._access, self._calls, store.url, *points)
            if may_delete:  # otherwise the next expiry deletes the catalogs
                await store.delete(catalogs)
            self._access.kept_list.remove(points)
        for point in points:
            self._events.info("backup.released", name=point.kept_as, point=point.number)
