"""Reads the cluster's bucket for `kraft backups`, and reports the damage that a verification finds."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from uuid import UUID

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.backups import RestorePoint
from kafkawire.private.restore_points import (
    BeyondRepair,
    Copies,
    CopiesQuery,
    Damage,
    KeptPoint,
    PartitionCopies,
    PointChoice,
    PointContent,
    PointList,
    PointQuery,
    Repair,
    VerifiedStep,
    VerifyStep,
)
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.object_store.inspection import Inspection
from logstore.remote.extents import BucketError, DamagedObjectError, MissingObjectError
from metadata.controller.settings.tiering import is_tiered
from metadata.records import BucketDamage
from replication.backups.kept_points import recorded_points, released_points
from replication.backups.names import CatalogName

CONCURRENT_CALLS = 2
"""Each call may have a listing, a catalog and some segments in memory. Further calls wait."""


class Inspector:
    """Answers the calls of `kafkawire.private.restore_points`. Methods raise KafkaError."""

    def __init__(self, access: BucketAccess) -> None:
        self._access = access
        self._slots = asyncio.Semaphore(CONCURRENT_CALLS)
        self._kept: Inspection | None = None

    @asynccontextmanager
    async def _inspection(self, timeout: float) -> AsyncIterator[Inspection]:
        url = self._access.image.bucket.url
        key = self._access.secrets_key
        kept = self._kept
        if kept is None or (kept.url, kept.secrets_key) != (url, key):
            kept = Inspection(url, self._access.open, key)
            self._kept = kept
        try:
            async with asyncio.timeout(timeout), self._slots:
                yield kept
        except BucketError as error:
            if isinstance(error, (DamagedObjectError, MissingObjectError)):
                self._access.damage.suspect(self._access.image.bucket.catalog)
            raise KafkaError(ErrorCode.INVALID_REQUEST, str(error)) from None
        except TimeoutError:
            reason = f"{url} has not responded within {timeout:g} s. Raise --timeout, or check the store"
            raise KafkaError(ErrorCode.INVALID_REQUEST, reason) from None

    async def list_points(
        self, query: PointQuery, is_visible: Callable[[str], bool], timeout: float
    ) -> PointList:
        """Answer LIST_POINTS. A kept point whose catalog is lost is listed too, for its release."""
        async with self._inspection(timeout) as inspection:
            listed = await inspection.list_points(query)
        visible = tuple(topic for topic in listed.deleted_topics if is_visible(topic.name))
        known = sorted(recorded_points(self._access.image) | self._access.kept_list.points, reverse=True)
        points = list(map(_kept_point, known))
        released = set(map(_kept_point, released_points(self._access.image))).difference(points)
        present = (point for point in listed.kept if point not in released)
        lost = (point for point in points if point not in listed.kept)
        return replace(listed, deleted_topics=visible, kept=(*present, *lost))

    async def describe(
        self, choice: PointChoice, is_visible: Callable[[str], bool], timeout: float
    ) -> PointContent:
        """Answer DESCRIBE_POINT. The committed restore point counts even if the bucket has lost it."""
        async with self._inspection(timeout) as inspection:
            content = await inspection.describe(
                choice, CatalogName.parse(self._access.image.bucket.restore_point)
            )
        return replace(content, topics=tuple(topic for topic in content.topics if is_visible(topic.name)))

    async def verify(self, step: VerifyStep, timeout: float) -> VerifiedStep:
        """Answer VERIFY_POINT."""
        async with self._inspection(timeout) as inspection:
            verified = await inspection.verify(step)
        # Also for an older point, since later points share its objects. The mender's next read decides.
        in_logs = [damage for damage in verified.damages if not damage.is_in_table]
        self._access.damage.report(map(_finding, in_logs))
        for damage in in_logs:  # other topics may share the object
            self._access.damage.suspect(damage.object_name)
        return verified

    def compare_copies(self, query: CopiesQuery, is_visible: Callable[[str], bool]) -> Copies:
        """Answer COMPARE_COPIES, without a request to the store."""
        access = self._access
        image = self._access.image
        catalog = access.catalog if access.has_current_catalog else None
        found = []
        for name, index in query.partitions:
            topic = image.topics.get(name)
            replica = access.base.replicas.get(name, index)
            if topic is None or not is_visible(name):
                continue
            remote = None if catalog is None else access.remote_log((topic.topic_id.bytes, index))
            local_end = 0 if replica is None else replica.log.end_offset
            if remote is not None and replica is not None:
                local_end = max(replica.log.agreed_end(remote), remote.start_offset)
            uploaded_end = None if remote is None else remote.end_offset
            found.append(
                PartitionCopies(name, index, is_tiered(image.configs.topic(name)), local_end, uploaded_end)
            )
        newest = CatalogName.parse(image.bucket.catalog)
        return Copies(None if newest is None else newest.number, tuple(found))

    def repair(self, asked: Repair) -> BeyondRepair:
        """Answer REPAIR_BACKUP. A partition of which this broker has no replica any more is skipped."""
        lost = []
        upload_from = self._access.damaged
        for damage in asked.damages:
            replica = self._access.base.replicas.get(damage.topic, damage.partition)
            if replica is None or replica.key[0].hex() != damage.topic_id:
                continue
            log = replica.log
            start = damage.start_offset
            is_deleted = start < damage.end_offset <= log.start_offset
            if is_deleted:
                continue
            offloaded_end = min(damage.end_offset, log.local_start_offset)
            if log.has_remote_head and start < offloaded_end:
                lost.append(replace(damage, end_offset=offloaded_end))
            elif not asked.validate_only:
                self._access.damage.report([_finding(damage)])
                upload_from[replica.key] = min(start, upload_from.get(replica.key, start))
        return BeyondRepair(tuple(lost))


def _finding(damage: Damage) -> BucketDamage:
    offsets = damage.start_offset, damage.end_offset
    return BucketDamage(
        UUID(damage.topic_id), damage.partition, *offsets, damage.object_name[:200], damage.reason
    )


def _kept_point(name: CatalogName) -> KeptPoint:
    return KeptPoint(name.kept_as, RestorePoint(name.number, name.time_ms, name.is_whole))
