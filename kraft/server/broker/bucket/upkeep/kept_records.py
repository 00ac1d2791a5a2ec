"""Writes kept points and releases into the metadata. Each coroutine raises BucketError, KafkaError."""

from collections.abc import Iterable, Iterator
from typing import Final

from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds.calls import Calls
from metadata.controller.commands.bucket_commands import UpdateKeptPoints
from metadata.levels import Level, allows
from replication.backups.names import CatalogName

POINTS_PER_COMMAND: Final = 1000


async def record_kept(access: BucketAccess, calls: Calls, url: str, *points: CatalogName) -> None:
    """Record points whose catalogs the bucket `url` has."""
    access.kept_list.add(url, points)
    for catalogs in _batches(access, points):
        await calls.command(UpdateKeptPoints(url, kept=catalogs))


async def record_listed_points(access: BucketAccess, calls: Calls) -> None:
    """Record the points that only a listing has shown, such as those of an earlier release."""
    if unrecorded := access.kept_list.unrecorded:
        await record_kept(access, calls, access.image.bucket.url, *unrecorded)


async def record_released(access: BucketAccess, calls: Calls, url: str, *points: CatalogName) -> None:
    """Record a release, before the catalogs are deleted."""
    for catalogs in _batches(access, points):
        await calls.command(UpdateKeptPoints(url, released=catalogs))


def _batches(access: BucketAccess, points: Iterable[CatalogName]) -> Iterator[tuple[str, ...]]:
    catalogs = sorted(map(str, points)) if allows(access.image, Level.RECORDED_DELETIONS) else []
    for first in range(0, len(catalogs), POINTS_PER_COMMAND):
        yield tuple(catalogs[first : first + POINTS_PER_COMMAND])
