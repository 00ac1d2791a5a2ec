"""Tells from a listing whether two copies of a cluster write to one prefix, as cloned machines do.

A catalog's token begins with a checksum of its predecessor's name. All attempts of one cluster at a number
have the same predecessor. Two copies differ from their second catalog on.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from crc32c import crc32c

from metadata.records import BucketRecord
from replication.backups.names import CatalogName

_DIGITS: Final = 8


def successor_mark(bucket: BucketRecord) -> str:
    """The beginning of the next catalog's token."""
    return f"{crc32c(bucket.catalog.encode()):0{_DIGITS}x}"


def has_fork(names: Sequence[CatalogName], since_ms: int) -> bool:
    """Whether a catalog after `since_ms` shares its number with another copy's. `names` must be sorted."""
    return any(
        first.number == second.number and first.token[:_DIGITS] != second.token[:_DIGITS]
        for first, second in pairwise(names)
        if second.time_ms > since_ms
    )


def is_overtaken(names: Sequence[CatalogName], bucket: BucketRecord) -> bool:
    """Whether the catalogs beyond the committed catalog are those of another copy."""
    marks = {each.token[:_DIGITS] for each in names if each.number == bucket.next_number}
    return bool(bucket.catalog and marks) and successor_mark(bucket) not in marks
