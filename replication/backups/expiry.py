"""Chooses the catalogs that expire, and the catalogs that say which objects stay.

If a catalog lacks an older object, no later catalog needs that object. So expiry reads a few catalogs,
however many there are. The objects of failed rounds go by the same rule.

The exception is a *revival*. Suppose that a tiered topic is deleted after catalog 7, and restored before
catalog 20. Catalog 20 then needs objects that catalogs 8 to 19 lack. The controller lists each such catalog
in `BucketRecord.revivals`, and expiry reads these catalogs too. It also reads each catalog that may never
have been committed: see `lineage.without_successor`.
"""

from collections.abc import Container, Iterable, Sequence
from typing import Final, NamedTuple

from logstore.invariants import violated
from metadata.records import BucketRecord
from replication.backups.names import CatalogName, data_number
from replication.backups.signs import sign_period_ms, usual_patience_ms

PERIODS_PER_RETENTION: Final = 8
MIN_ROUNDS_PER_PERIOD: Final = 20
"""Expiry and repacking list the entire bucket, so neither runs after each round."""
PERIODS_TO_FORGET: Final = 3
"""A removed record may wait one period each for a compacted log's renewal, for repacking, and for expiry."""


def upkeep_period_ms(retention_ms: int, interval_ms: int) -> int:
    """The longest time for which expiry, repacking or the renewal of a compacted log is put off."""
    return max(retention_ms // PERIODS_PER_RETENTION, MIN_ROUNDS_PER_PERIOD * interval_ms)


def undisturbed_forgetting_ms(retention_ms: int, interval_ms: int) -> int:
    """The time after which a removed record is only in kept points, apart from the work's own time."""
    return retention_ms + PERIODS_TO_FORGET * upkeep_period_ms(retention_ms, interval_ms)


def deletion_wait_ms(retention_ms: int, interval_ms: int) -> int:
    """The time for which a new coordinator deletes nothing; see `signs`."""
    return usual_patience_ms(sign_period_ms(interval_ms, retention_ms))


def forgetting_bound_ms(retention_ms: int, interval_ms: int) -> int:
    """The bound that the status shows. It allows for a change of the coordinator just before the deletion."""
    return undisturbed_forgetting_ms(retention_ms, interval_ms) + deletion_wait_ms(retention_ms, interval_ms)


class ExpiryPlan(NamedTuple):
    """`oldest` is the number from which all catalogs stay."""

    oldest: int
    expired: tuple[CatalogName, ...]
    roots: tuple[str, ...]
    """The catalogs that reach all needed objects up to that number, apart from those of kept points."""

    def is_garbage(self, name: str, reached: Container[str]) -> bool:
        """Whether a data object goes. Objects with foreign names stay."""
        number = data_number(name)
        return number is not None and number <= self.oldest and name not in reached


def plan_expiry(
    names: Sequence[CatalogName], bucket: BucketRecord, kept_from_ms: int, partial_from_ms: int | None = None
) -> ExpiryPlan | None:
    """Keep a catalog for each time from `kept_from_ms` on. None if no catalog is that old.

    The oldest catalog that stays is usually whole. But no whole catalog comes while a partition is offline,
    or while a full bucket keeps the upload behind. So a partial catalog up to `partial_from_ms` also lets its
    predecessors expire. The newest whole catalog then stays by itself, however old it is.
    """

    def is_old(name: CatalogName) -> bool:
        limit_ms = kept_from_ms if name.is_whole else partial_from_ms
        is_committed = bucket.expired_below <= name.number < bucket.next_number
        return is_committed and limit_ms is not None and name.time_ms <= limit_ms

    oldest = max((name.number for name in names if is_old(name)), default=None)
    if oldest is None:
        return None
    earlier = [name for name in names if name.number < oldest]
    roots = [str(name) for name in names if name.number == oldest]
    roots += (str(name) for name in names if name.number > oldest and str(name) in bucket.revivals)
    # The newest catalogs guard tiered topics even if a catalog was deleted, or the metadata went back.
    roots += bucket.restore_point, bucket.catalog, str(max(names))
    expired = tuple(name for name in earlier if str(name) != bucket.restore_point)
    return ExpiryPlan(oldest, expired, tuple(dict.fromkeys(filter(None, roots))))


def kept_revivals(bucket: BucketRecord, oldest: int) -> tuple[str, ...]:
    """The revivals that still count when the catalogs below `oldest` have expired."""
    names = filter(None, map(CatalogName.parse, bucket.revivals))
    return tuple(str(name) for name in names if name.number > oldest)


def check_deletion(names: Iterable[str], bucket: BucketRecord, in_use: Container[str]) -> None:
    """Stop the node before expiry deletes an object that must stay.

    `bucket` is from an image with the plan's commit. `in_use` has objects that the newest catalog is known to
    need. The checks do not use the plan, so they also catch a wrong plan.
    """
    for name in names:
        catalog = CatalogName.parse(name)
        if catalog is not None:
            if name == bucket.catalog or not bucket.has_expired(name, catalog.number):
                violated(
                    "expiry deletes only catalogs that the controller has expired", name=name, bucket=bucket
                )
            continue
        number = data_number(name)
        if number is None or number > bucket.expired_below:
            violated("expiry deletes only data objects up to the oldest catalog", name=name, bucket=bucket)
        if name in in_use:
            violated("expiry deletes no object of the newest catalog", name=name, bucket=bucket)
