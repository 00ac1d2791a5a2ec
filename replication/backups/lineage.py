"""Tells from a listing whether two copies of a cluster write to one prefix, as cloned machines do.

A catalog's token begins with a checksum of its predecessor's name. All attempts of one cluster at a number
have the same predecessor. Two copies differ from their second catalog on.

A copy that was idle may use numbers that the other copy has expired. Then the times show the two copies,
since a cluster's times never go back.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from crc32c import crc32c

from metadata.records import BucketRecord
from replication.backups.names import CatalogName

_DIGITS: Final = 8


def successor_mark(bucket: BucketRecord) -> str:
    """The beginning of the next catalog's token."""
    return _mark(bucket.catalog)


def _mark(predecessor: str) -> str:
    return f"{crc32c(predecessor.encode()):0{_DIGITS}x}"


def has_fork(names: Sequence[CatalogName], since_ms: int) -> bool:
    """Whether a catalog after `since_ms` shows a second copy. `names` must be sorted."""
    for first, second in pairwise(names):
        if max(first.time_ms, second.time_ms) <= since_ms:
            continue
        if first.number == second.number:
            have_different_predecessors = first.token[:_DIGITS] != second.token[:_DIGITS]
            if have_different_predecessors:
                return True
        elif _is_left_behind(first, second, names):
            return True
    return False


def after_gaps(names: Sequence[CatalogName], oldest: int) -> list[CatalogName]:
    """The catalogs beyond the number `oldest` whose predecessor is not among the `names` that stay.

    Expiry usually skips a catalog, because the predecessor accounts for its old objects. That fails if the
    predecessor is lost or missing from the listing, so expiry must read these catalogs too.
    """
    marks = {_mark(str(name)) for name in names if name.number >= oldest}
    return [name for name in names if name.number > oldest and name.token[:_DIGITS] not in marks]


def without_successor(names: Sequence[CatalogName]) -> list[CatalogName]:
    """The catalogs, apart from kept copies, that the listing does not show to have been committed.

    The controller learns of a revival from its commit. A failed attempt may be a revival too, and a restore
    may choose it, so expiry must read these catalogs.
    """
    originals = [name for name in names if not name.kept_as]
    marks = {name.token[:_DIGITS] for name in originals}
    return [name for name in originals if _mark(str(name)) not in marks]


def is_overtaken(names: Sequence[CatalogName], bucket: BucketRecord) -> bool:
    """Whether the catalogs beyond the committed catalog are another copy's. `names` has them, sorted."""
    if (committed := CatalogName.parse(bucket.catalog)) is None:
        return False
    marks = {name.token[:_DIGITS] for name in names if name.number == bucket.next_number}
    if marks:
        return successor_mark(bucket) not in marks
    return _is_left_behind(committed, names[0], [committed])


def _is_left_behind(lower: CatalogName, higher: CatalogName, names: Sequence[CatalogName]) -> bool:
    """Whether `lower` was written after `higher`, which is a restore point whose predecessor has expired.

    Any other catalog proves nothing: it may replace a lost catalog, or follow an attempt with a wrong clock.
    """
    if lower.time_ms <= higher.time_ms or not higher.is_whole:
        return False
    return higher.token[:_DIGITS] not in map(_mark, ("", *map(str, names)))
