"""What an upsert table remembers about its source between commits. Times are in microseconds.

Some differences between a table and its source cannot be repaired from the topic. Each of them is recorded
with the time of the last affected event, and is reported until the table has no row of that age left. A new
snapshot of the source replaces all rows, and so ends the warnings.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

DELETIONS_MICROSECONDS: Final = 3_600_000_000
"""The time for which a table remembers a deletion."""
_MAX_LAYOUTS: Final = 8
_RESEND: Final = "Take a new snapshot of the source table"

NO_SCHEMA: Final = (
    "change events have no schema, so decimals and bytes are base64 text, and dates are numbers. "
    f"Set value.converter.schemas.enable=true in the connector. {_RESEND} afterwards"
)
NO_KEY: Final = (
    "change events have no key, so updates and deletions cannot be applied. Give the source table a primary "
    "key, or set message.key.columns in the connector, and capture the table into a new topic"
)
LACKING: Final = (
    "some rows have Debezium's placeholder instead of a large unchanged value; see their `_error`. "
    f"Set REPLICA IDENTITY FULL in PostgreSQL. {_RESEND} afterwards"
)
UNORDERED: Final = (
    "changes in different partitions could not be put in order, so some rows may be outdated, missing or "
    "already deleted. Use a topic with one partition, or rebuild the table with `kraft iceberg drop`"
)
OLD_TYPES: Final = (
    "rows that were written before kraft-node 0.14 may have bytes as base64 text, and intervals, maps and "
    f"plain NUMERIC in Debezium's encoding, unlike newer rows. {_RESEND}"
)
UNWRAPPED: Final = (
    "some records are plain rows instead of change events, so the table misses each TRUNCATE, and deletions "
    "that the connector drops. Remove ExtractNewRecordState from the connector, and use a new topic"
)
SWITCHED: Final = (
    "iceberg.debezium.enable was changed, and the older rows were not decoded again, so they have other "
    "columns and may be outdated. `kraft iceberg drop` rebuilds the table from the topic's remaining records"
)
_NOT_OPENED: Final = (
    "the columns `schema` and `payload` look like Kafka Connect's JSON. "
    "If the records are from Debezium, set iceberg.debezium.enable=true on the topic"
)
SPREAD_KEYS: Final = (
    "some keys occur in several partitions, for example because partitions were added. "
    "Like compaction, the table keeps the latest row of such a key in each partition"
)
MISPLACED_KEYS: Final = (
    "some keys are not in the partitions that the default partitioners choose. If partitions were added, a "
    "key that was deleted in its new partition keeps its old row until the old partition gets a tombstone "
    "too. Otherwise ignore this warning"
)


def looks_like_connect_json(column_names: Container[str]) -> bool:
    """Whether a table has the two fields in which Kafka Connect's JSON converter wraps a value."""
    return "schema" in column_names and "payload" in column_names


class Layout(NamedTuple):
    """The columns of the source table. `filled` are the columns that have a default or are NOT NULL."""

    columns: tuple[str, ...]
    filled: tuple[str, ...] = ()
    key: tuple[str, ...] = ()


class Truncation(NamedTuple):
    """The event of a TRUNCATE."""

    offset: int
    time: int


class Deletions(NamedTuple):
    """The file of recent deletions, and the times of the newest deletions in it and no longer in it."""

    file: str = ""
    newest: int = 0
    forgotten: int = 0
    salt: str = ""
    """The salt of the keys' digests in the file. It stays the same when a restore changes the folder."""

    def all_forgotten(self) -> Deletions:
        """The state without the file."""
        return Deletions(forgotten=max(self.newest, self.forgotten))


class Source(msgspec.Struct, frozen=True, omit_defaults=True):
    """A part of a snapshot's `Progress`."""

    has_decoded_keys: bool = False
    """Whether all rows have been compared by their decoded keys. Releases before 0.14 compared bytes."""
    truncations: Mapping[int, Truncation] = {}
    """The latest TRUNCATE in each partition."""
    deletions: Deletions = Deletions()
    lacks_values: bool = False
    """Whether some row has a placeholder that no earlier version could fill."""
    borrowed: int = 0
    """The time of the newest row that took an unchanged value from a row of another partition."""
    layouts: tuple[tuple[int, Layout], ...] = ()
    """Each layout that rows may still have, with the time of its last event. Oldest first."""
    doubts: Mapping[str, int] = {}
    """Warnings, each with the time of the last event that it concerns."""

    def with_doubt(self, warning: str, time: int) -> Source:
        """The state with a warning about the rows up to a time."""
        return replace(self, doubts={**self.doubts, warning: max(time, self.doubts.get(warning, time))})

    def with_layout(self, layout: Layout, time: int) -> Source:
        """The state after an event with these columns. Of equal times, the later call counts as newer."""
        times = {known: last for last, known in self.layouts}
        times[layout] = max(time, times.pop(layout, time))
        layouts = [(times[known], known) for known in sorted(times, key=times.__getitem__)]
        if len(layouts) > _MAX_LAYOUTS:  # the rows of the second layout then count as rows of the first
            layouts[:2] = [(layouts[1][0], layouts[0][1])]
        return replace(self, layouts=tuple(layouts))

    def with_truncation(self, partition: int, truncation: Truncation) -> Source:
        """The state after a TRUNCATE."""
        latest = max(truncation, self.truncations.get(partition, truncation))
        return replace(self, truncations={**self.truncations, partition: latest})

    def before_second_reading(self) -> Source:
        """The state without the events that the log may have lost. A second reading gets the others."""
        return replace(self, truncations={}, deletions=Deletions(), borrowed=0)

    def aged(self, now: int) -> Source:
        """The state without a file of deletions that are all old, so that an idle table forgets them too."""
        is_recent = abs(now - self.deletions.newest) < DELETIONS_MICROSECONDS
        return self if is_recent else replace(self, deletions=self.deletions.all_forgotten())

    def since(self, oldest_row: int) -> Source:
        """The state without whatever concerns only rows before this time."""
        earlier = [(time, layout) for time, layout in self.layouts[:-1] if time >= oldest_row]
        doubts = {warning: time for warning, time in self.doubts.items() if time >= oldest_row}
        return replace(self, layouts=(*earlier, *self.layouts[-1:]), doubts=doubts)

    def warnings(self, column_names: Container[str] = ()) -> list[str]:
        """The known reasons why a table with these columns may differ from its source."""
        found = [*self.doubts, *self._schema_changes()]
        if self.lacks_values:
            found.append(LACKING)
        if looks_like_connect_json(column_names) and not self.has_decoded_keys:
            found.append(_NOT_OPENED)
        return found

    def _schema_changes(self) -> Iterator[str]:
        """ALTER TABLE changes the existing rows of the source without an event for each row."""
        if not self.layouts:
            return
        *earlier, current = (layout for _, layout in self.layouts)
        added = {name for old in earlier for name in set(current.filled).difference(old.columns)}
        removed = {name for old in earlier for name in set(old.columns).difference(current.columns)}
        if added:
            yield f"older rows lack the source's default for {', '.join(sorted(added))}. {_RESEND}"
        if removed:
            names = ", ".join(sorted(removed))
            yield f"the source has dropped or renamed {names}, which older rows still have. {_RESEND}"
        if any(old.key != current.key for old in earlier):
            yield (
                "the source's key has changed to other columns, so updates and deletions may miss older "
                "rows. Capture the table into a new topic"
            )
