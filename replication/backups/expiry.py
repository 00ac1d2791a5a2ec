"""Chooses the restore points that expire, and the catalogs that say which objects stay.

An older object that a catalog lacks is not needed by any later catalog, unless a restored topic revives the
object. So expiry reads a few catalogs, however many are kept. Objects of failed rounds go by the same rule.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from typing import NamedTuple

from metadata.records import BucketRecord
from replication.backups.names import CatalogName, data_number


class ExpiryPlan(NamedTuple):
    """`oldest` is the number of the oldest restore point that stays."""

    oldest: int
    expired: tuple[CatalogName, ...]
    roots: tuple[str, ...]
    """The catalogs that reach all needed objects up to that number."""

    def is_garbage(self, name: str, reached: Container[str]) -> bool:
        """Whether a data object goes. Objects with foreign names stay."""
        number = data_number(name)
        return number is not None and number <= self.oldest and name not in reached


def plan_expiry(names: Sequence[CatalogName], bucket: BucketRecord, kept_from_ms: int) -> ExpiryPlan | None:
    """Keep the restore points for all times from `kept_from_ms` on. None if no point is that old."""
    newest = CatalogName.parse(bucket.restore_point)
    committed = range(bucket.expired_below, 0 if newest is None else newest.number + 1)
    old = (each.number for each in names if each.is_whole and each.time_ms <= kept_from_ms)
    oldest = max((number for number in old if number in committed), default=None)
    if oldest is None:
        return None
    roots = [
        str(each)
        for each in names
        if each.number == oldest or (each.number > oldest and str(each) in bucket.revivals)
    ]
    # The newest catalogs guard tiered topics even if a catalog was deleted, or the metadata went back.
    roots += bucket.catalog, str(max(names))
    expired = tuple(each for each in names if each.number < oldest)
    return ExpiryPlan(oldest, expired, tuple(dict.fromkeys(roots)))


def kept_revivals(bucket: BucketRecord, oldest: int) -> tuple[str, ...]:
    """The revivals that still count when the catalogs below `oldest` have expired."""
    return tuple(
        each for each in bucket.revivals if (name := CatalogName.parse(each)) and name.number > oldest
    )
