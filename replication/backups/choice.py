"""Chooses the catalog of a restore from a listing."""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

from logstore.remote.extents import BucketError
from replication.backups.names import CatalogName

_LAST_MS: Final = 253_402_300_799_999
"""The end of the year 9999."""


def number_in(text: str) -> int | None:
    """The catalog's number in the text of `--at`. None for a time: ten digits are seconds since 1970."""
    return int(text) if re.fullmatch("0{0,11}[0-9]{1,9}", text.strip()) else None


def time_of(name: CatalogName) -> str:
    """The catalog's time in ISO 8601, which chooses that catalog as the text of `--at`."""
    moment = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=min(name.time_ms, _LAST_MS))
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def choose_catalog(
    url: str, names: Sequence[CatalogName], *, at_ms: int | None = None, number: int | None = None
) -> CatalogName:
    """The catalog `number`, or else the newest whole catalog up to `at_ms`. Raises BucketError.

    Of several attempts at one number, the last whole attempt counts.
    """
    if not names:
        raise BucketError(f"{url} has no backup: check the bucket and the prefix")
    if number is not None:
        if attempts := [each for each in names if each.number == number]:
            return max(attempts, key=lambda each: (each.is_whole, each))
        raise BucketError(
            f"{url} has no restore point {number}: choose from {min(names).number} to {max(names).number}"
        )
    whole = [each for each in names if each.is_whole]
    if not whole:
        raise BucketError(
            f"{url} has only partial restore points: choose one by its number, as in --at {max(names).number}"
        )
    if earlier := [each for each in whole if at_ms is None or each.time_ms <= at_ms]:
        return max(earlier)
    oldest = min(whole)
    raise BucketError(
        f"{url} does not reach back so far: the oldest restore point is {oldest.number}, of {time_of(oldest)}"
    )
