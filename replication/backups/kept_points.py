"""The names of kept restore points, and the schedule that keeps some points by itself.

A kept point is a copy of a catalog, whose object name has the point's name. The metadata record each
kept point and each release as well. A point is kept if either source has it, until its release is recorded.
So neither a lost object nor metadata that go back to an older state can release a point.
"""

import re
from collections.abc import Container, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple

from logstore.remote.extents import BucketError
from metadata.configs.bucket_keys import KEEP_PERIODS
from metadata.image import MetadataImage
from replication.backups.names import CatalogName

MAX_NAMED_POINTS: Final = 1000
"""Each run of expiry reads each kept point."""

_PERIOD_FORMATS: Final = {
    "hourly": "%Y-%m-%d-%H",
    "daily": "%Y-%m-%d",
    "weekly": "%G-w%V",
    "monthly": "%Y-%m",
    "yearly": "%Y",
}
_TIMES: Final = ("now", "today", "yesterday")
_LAST_MS: Final = 253_402_300_799_999
"""The end of the year 9999."""


class SchedulePlan(NamedTuple):
    """The points to keep, by their new names, and the kept points that the schedule no longer wants."""

    keep: dict[str, CatalogName]
    release: list[CatalogName]


def is_point_name(text: str) -> bool:
    """Whether the text of `--at` names a kept point, and is no number or time."""
    return re.fullmatch("[a-z][a-z0-9_-]{0,62}", text) is not None and text not in _TIMES


def is_scheduled(name: str) -> bool:
    """Whether the schedule owns a point of this name."""
    return name.partition("-")[0] in KEEP_PERIODS and "-" in name


def dropped_name(number: int) -> str:
    """The name under which a point is kept because its successor drops records of a tiered topic."""
    return f"dropped-{number}"


def holds_dropped_records(name: str) -> bool:
    """Whether this is a `dropped_name`."""
    return re.fullmatch("dropped-[0-9]+", name) is not None


def fork_name(number: int) -> str:
    """The name under which a point is kept because the bucket has a catalog that the metadata do not know."""
    return f"forked-at-{number}"


def marks_fork(name: str) -> bool:
    """Whether this is a `fork_name`."""
    return re.fullmatch("forked-at-[0-9]+", name) is not None


def needs_person(name: str) -> bool:
    """Whether the cluster has kept this point by itself, and reports it until its release."""
    return holds_dropped_records(name) or marks_fork(name)


def check_new_name(name: str) -> None:
    """Raise BucketError unless a user may keep a point under this name."""
    if not is_point_name(name):
        raise BucketError(
            f"{name[:100]!r} is not a valid name for a restore point. Use up to 63 lower-case letters, "
            "digits, - and _, begin with a letter, and do not use a word that means a time"
        )
    if is_scheduled(name):
        raise BucketError(
            f"names that begin with {name.partition('-')[0]}- are reserved for scheduled restore points"
        )
    if needs_person(name):
        raise BucketError(
            f"names like {name} are reserved for the points that keep dropped records, or mark a fork"
        )


def recorded_points(image: MetadataImage) -> set[CatalogName]:
    """The points in the cluster's bucket that the metadata record as kept."""
    points = image.kept_points.values()
    kept = (point.catalog for point in points if point.url == image.bucket.url and not point.is_released)
    return set(filter(None, map(CatalogName.parse, kept)))


def released_points(image: MetadataImage) -> set[CatalogName]:
    """The points whose release the metadata remember."""
    released = (point.catalog for point in image.kept_points.values() if point.is_released)
    return set(filter(None, map(CatalogName.parse, released)))


def find_kept(url: str, names: Sequence[CatalogName], name: str) -> CatalogName:
    """The catalog of the kept point `name`. Raises BucketError."""
    for catalog in reversed(names):
        if catalog.kept_as == name:
            return catalog
    raise BucketError(f"{name!r} is neither a number nor a time, and {url} keeps no point of that name")


def scheduled_name(period: str, time_ms: int) -> str:
    """The name of the point for the period that contains a time, such as `daily-2026-01-31`. Days are UTC."""
    moment = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=min(time_ms, _LAST_MS))
    return f"{period}-{moment.strftime(_PERIOD_FORMATS[period])}"


def plan_schedule(
    names: Sequence[CatalogName],
    counts: Mapping[str, int],
    damaged: Container[CatalogName] = (),
    released: Container[str] = (),
) -> SchedulePlan:
    """Keep the first whole point of each of the last `counts[period]` periods that have a point.

    `names` are the catalogs that can be restored, sorted. As in restic, a period without a point does not
    count. So a cluster that was idle or down for a month loses none of its daily points. A count of 0
    releases nothing either, since a coordinator that merely lacks the key must not delete a year of points.

    Neighbouring points share their objects, and so their damage. If a period's first point is `damaged`, its
    last point takes the place, since a repair may have come in between.

    A period whose name was `released` gets no second point.
    """
    whole_points = [name for name in names if name.is_whole and not name.kept_as]
    kept = [name for name in names if is_scheduled(name.kept_as) and counts[name.kept_as.partition("-")[0]]]
    wanted: dict[str, CatalogName] = {}
    for period, count in counts.items():
        by_period: dict[str, list[CatalogName]] = {}
        if count:
            for point in whole_points:
                by_period.setdefault(scheduled_name(period, point.time_ms), []).append(point)
        chosen = {
            name: points[-1] if points[0] in damaged else points[0] for name, points in by_period.items()
        }
        chosen = {
            name: point for name, point in chosen.items() if point not in damaged and name not in released
        }
        chosen |= {point.kept_as: point for point in kept if point.kept_as.startswith(period)}
        wanted.update(sorted(chosen.items(), reverse=True)[:count])
    return SchedulePlan(
        {name: point for name, point in sorted(wanted.items()) if not point.kept_as},
        [point for point in kept if wanted.get(point.kept_as) != point],
    )
