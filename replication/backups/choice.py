"""Chooses the catalog of a restore from a listing."""

import re
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

from logstore.remote.extents import BucketError
from metadata.records import BucketRecord
from replication.backups.lineage import successor_mark
from replication.backups.names import CatalogName

_LAST_MS: Final = 253_402_300_799_999
"""The end of the year 9999."""


def number_in(text: str) -> int | None:
    """The catalog's number in the text of `--at`. None for a time: ten digits are seconds since 1970."""
    return int(text) if re.fullmatch("0{0,11}[0-9]{1,9}", text.strip()) else None


def means_newest(text: str) -> bool:
    """Whether the text of `--at` asks for the newest point, however wrong the local clock may be."""
    return text.strip().lower() in ("", "now")


def time_of(name: CatalogName) -> str:
    """The catalog's time in ISO 8601, which chooses that catalog as the text of `--at`."""
    moment = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=min(name.time_ms, _LAST_MS))
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def choose_catalog(
    url: str, names: Sequence[CatalogName], *, at_ms: int | None = None, number: int | None = None
) -> CatalogName:
    """The catalog `number`, or else the newest whole catalog up to `at_ms`. Raises BucketError.

    A kept point's name stands for its number. So a number chooses the kept copy, whose objects differ from
    those of the original. Otherwise the last whole attempt at that number counts.
    """
    if not names:
        raise _no_backup(url)
    if number is not None:
        attempts = [name for name in names if name.number == number]
        if not attempts:
            raise BucketError(
                f"{url} has no restore point {number}: choose from {min(names).number} to {max(names).number}"
            )
        return max(attempts, key=lambda name: (bool(name.kept_as), name.is_whole, name))
    whole = [name for name in names if name.is_whole]
    if not whole:
        raise BucketError(
            f"{url} has only partial restore points: choose one by its number, as in --at {max(names).number}"
        )
    return newest_up_to(url, whole, at_ms)


def newest_up_to(url: str, names: Sequence[CatalogName], at_ms: int | None) -> CatalogName:
    """The newest catalog up to `at_ms`, whole or partial, and rather an original than its kept copy.

    Raises BucketError.
    """
    if not names:
        raise _no_backup(url)
    early_enough = [name for name in names if at_ms is None or name.time_ms <= at_ms]
    if not early_enough:
        oldest = min(names)
        raise BucketError(
            f"{url} has no restore point that old: "
            f"the oldest restore point is {oldest.number}, from {time_of(oldest)}"
        )
    return max(early_enough, key=lambda name: (name.number, name.time_ms, not name.kept_as, name))


def attempts_at(names: Sequence[CatalogName], number: int) -> list[CatalogName]:
    """The catalogs with this number: a kept copy first, and then the committed one if a successor shows it.

    A coordinator that fails between its put and its commit leaves a catalog, and the number is used again.
    """
    successors = [name.token for name in names if name.number == number + 1]

    def has_successor(name: CatalogName) -> bool:
        mark = successor_mark(BucketRecord(catalog=str(name)))
        return any(token.startswith(mark) for token in successors)

    attempts = [name for name in names if name.number == number]
    return sorted(attempts, key=lambda name: (bool(name.kept_as), has_successor(name), name), reverse=True)


def _no_backup(url: str) -> BucketError:
    return BucketError(f"{url} has no backup: check the bucket and the prefix")
