"""Counts the data that a restore point lacks and later catalogs have, and words the result.

Records are counted by offsets. So transaction markers and compacted records count too.
"""

from typing import Final

from kafkawire.private.backups import NewerData, RestorePoint
from replication.backups.catalog import CatalogTopic
from replication.backups.names import CatalogName

_UNITS: Final = (("days", 86_400_000), ("hours", 3_600_000), ("minutes", 60_000))


def point_of(name: CatalogName) -> RestorePoint:
    """A catalog, as commands show it."""
    return RestorePoint(name.number, name.time_ms, name.is_whole)


def records_beyond(chosen: CatalogTopic | None, later: CatalogTopic) -> int:
    """The records of `later` beyond the ends of `chosen`. Both are the same topic, in two catalogs."""
    chosen_logs = () if chosen is None else chosen.partitions
    records = 0
    for index, log in enumerate(later.partitions):
        chosen_end = chosen_logs[index].end_offset if index < len(chosen_logs) else log.start_offset
        records += max(0, log.end_offset - chosen_end)
    return records


def newer_data_line(chosen: RestorePoint, newer: NewerData) -> str:
    """The line for an operator who has chosen a restore point."""
    records = f"{newer.records:,} record{'' if newer.records == 1 else 's'}"
    if newer.is_lower_bound:
        records = f"at least {records}"
    time = _duration(max(0, newer.newest.time_ms - chosen.time_ms))
    kind = "newest point" if newer.newest.is_whole else "partial point, which may split transactions"
    return (
        f"restore point {chosen.number} leaves out {records} and {time} that the bucket has. "
        f"--at {newer.catalog or newer.newest.number} takes the {kind}"
    )


def _duration(milliseconds: int) -> str:
    for unit, size in _UNITS:
        if milliseconds >= 2 * size:
            return f"{round(milliseconds / size)} {unit}"
    return f"{milliseconds / 1000:.1f} seconds"
