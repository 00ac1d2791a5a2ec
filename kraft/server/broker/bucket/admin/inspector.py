"""Reads the cluster's bucket for a command that cannot, and takes note of the damage that it has found."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.restore_points import (
    BeyondRepair,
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
from logstore.remote.extents import BucketError
from replication.backups.names import CatalogName

CONCURRENT_CALLS = 2
"""Each call may hold a listing, a catalog and some segments in memory. Further calls wait."""


class Inspector:
    """Answers the calls of `kafkawire.private.restore_points`. Methods raise KafkaError."""

    def __init__(self, access: BucketAccess) -> None:
        self._access = access
        self._slots = asyncio.Semaphore(CONCURRENT_CALLS)
        self._kept: Inspection | None = None

    @asynccontextmanager
    async def _inspection(self, timeout: float) -> AsyncIterator[Inspection]:
        url, key, kept = self._access.image.bucket.url, self._access.secrets_key, self._kept
        if kept is None or (kept.url, kept.secrets_key) != (url, key):
            kept = self._kept = Inspection(url, self._access.open, key)
        try:
            async with asyncio.timeout(timeout), self._slots:
                yield kept
        except BucketError as error:
            raise KafkaError(ErrorCode.INVALID_REQUEST, str(error)) from None
        except TimeoutError:
            reason = f"{url} has not responded within {timeout:g} s. Raise --timeout, or check the store"
            raise KafkaError(ErrorCode.INVALID_REQUEST, reason) from None

    async def list_points(
        self, query: PointQuery, is_visible: Callable[[str], bool], timeout: float
    ) -> PointList:
        """Answer LIST_POINTS."""
        async with self._inspection(timeout) as inspection:
            listed = await inspection.list_points(query)
        visible = tuple(topic for topic in listed.deleted_topics if is_visible(topic.name))
        return replace(listed, deleted_topics=visible)

    async def describe(
        self, choice: PointChoice, is_visible: Callable[[str], bool], timeout: float
    ) -> PointContent:
        """Answer DESCRIBE_POINT. The committed restore point counts even if the bucket has lost it."""
        async with self._inspection(timeout) as inspection:
            content = await inspection.describe(
                choice, CatalogName.parse(self._access.image.bucket.restore_point)
            )
        return replace(content, topics=tuple(each for each in content.topics if is_visible(each.name)))

    async def verify(self, step: VerifyStep, timeout: float) -> VerifiedStep:
        """Answer VERIFY_POINT."""
        async with self._inspection(timeout) as inspection:
            return await inspection.verify(step)

    def repair(self, asked: Repair) -> BeyondRepair:
        """Answer REPAIR_BACKUP. A partition of which this broker has no replica any more is skipped."""
        lost, marks = [], self._access.damaged
        for each in asked.damages:
            replica = self._access.base.replicas.get(each.topic, each.partition)
            if replica is None or replica.key[0].hex() != each.topic_id:
                continue
            log = replica.log
            if each.start_offset < each.end_offset <= log.start_offset:
                continue
            if log.has_remote_head and each.start_offset < min(each.end_offset, log.local_start_offset):
                lost.append(replace(each, end_offset=min(each.end_offset, log.local_start_offset)))
            elif not asked.validate_only:
                marks[replica.key] = min(each.start_offset, marks.get(replica.key, each.start_offset))
        return BeyondRepair(tuple(lost))
