"""Records which restore points are kept, and which were released.

A release stays in the metadata after the point's catalog is deleted. Otherwise a stale listing would bring
the point back, and the schedule would keep another point under the same name.
"""

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from metadata.configs.bucket_keys import KEEP_PERIODS
from metadata.controller.bucket.urls import check_is_current_url
from metadata.controller.commands.bucket_commands import UpdateKeptPoints
from metadata.image import MetadataImage
from metadata.levels import Level, require
from metadata.records import KEPT_MARK, KeptPointRecord, MetadataRecord, RemoveKeptPointRecord

REMEMBERED_RELEASES: Final = 50
"""The limit applies to each period of the schedule, so hourly releases never displace a yearly one."""
REMEMBERED_ELSEWHERE: Final = 2000
"""Kept points in earlier buckets, to which the cluster may return."""


def update_kept_points(image: MetadataImage, command: UpdateKeptPoints) -> list[MetadataRecord]:
    """A point that was released stays released, even if the command names it as kept. Raises KafkaError."""
    require(image, Level.RECORDED_DELETIONS, "A recorded kept point")
    check_is_current_url(image.bucket, command.url)
    known = {point.catalog for point in image.kept_points.values() if point.url == command.url}
    return [
        *map(RemoveKeptPointRecord, _beyond_limits(image)),
        *(KeptPointRecord(catalog, command.url) for catalog in command.kept if catalog not in known),
        *(KeptPointRecord(catalog, command.url, is_released=True) for catalog in command.released),
    ]


def _beyond_limits(image: MetadataImage) -> Iterator[str]:
    """The oldest catalogs of those that need no record. The names sort by number."""
    releases: defaultdict[str, list[str]] = defaultdict(list)
    elsewhere = []
    for catalog, point in sorted(image.kept_points.items()):
        if point.is_released:
            period = next((period for period in KEEP_PERIODS if f"{KEPT_MARK}{period}-" in catalog), "")
            releases[period].append(catalog)
        elif point.url != image.bucket.url:
            elsewhere.append(catalog)
    yield from elsewhere[:-REMEMBERED_ELSEWHERE]
    for catalogs in releases.values():
        yield from catalogs[:-REMEMBERED_RELEASES]
